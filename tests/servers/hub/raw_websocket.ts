/**
 * A WebSocket client that writes raw bytes, so that it can break the protocol. It can send partial or unmasked frames,
 * reserved bits and half a handshake, read nothing, or disconnect without a close frame.
 *
 * @see https://www.rfc-editor.org/rfc/rfc6455
 */
import assert from "node:assert/strict";
import { MessageAssembler } from "../../../lib/protocols/hub/framing.ts";
import { AGREEMENT, OFFER } from "../../../lib/protocols/hub/agreement.ts";
import { concatBytes } from "../../../lib/platform/encoding/bytes.ts";
import { within } from "../../support/deadline.ts";
import { BytesReader, writeAll } from "./bytes_reader.ts";

/** Opcodes, in the first byte of a frame. */
export const OPCODE = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;

/** A frame to send. The defaults follow the protocol. */
export interface SentFrame {
  readonly opcode: number;
  readonly payload?: Uint8Array | string;
  /** Whether it is the last frame of its message. */
  readonly fin?: boolean;
  /** The three reserved bits, as a number from 0 to 7. */
  readonly reserved?: number;
  /** Whether it is masked, as the protocol requires of clients. */
  readonly masked?: boolean;
  /** The length in its header, if that is to be wrong. */
  readonly length?: number;
}

/** A received frame. */
export interface ReceivedFrame {
  readonly opcode: number;
  readonly fin: boolean;
  readonly payload: Uint8Array;
}

/** A received envelope. */
// deno-lint-ignore no-explicit-any -- a test says what it expects by comparing
export type Heard = Record<string, any>;

/** Options of a handshake. */
export interface Handshake {
  /** The path of the request. */
  readonly path?: string;
  /** The subprotocols that the client offers. */
  readonly protocols?: readonly string[];
  /** Further headers. They replace those of the handshake that have the same names; `null` removes one. */
  readonly headers?: Readonly<Record<string, string | null>>;
}

const MASK = Uint8Array.of(0x12, 0x34, 0x56, 0x78);
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true });

/** Returns the bytes of a frame. */
export function encodeFrame(frame: SentFrame): Uint8Array {
  const { opcode, payload = "", fin = true, reserved = 0, masked = true } = frame;
  const content = typeof payload === "string" ? encoder.encode(payload) : payload;
  const length = frame.length ?? content.length;
  const head = [(fin ? 0x80 : 0) | reserved << 4 | opcode];
  const maskBit = masked ? 0x80 : 0;
  if (length < 126) {
    head.push(maskBit | length);
  } else if (length < 65_536) {
    head.push(maskBit | 126, length >> 8, length & 255);
  } else {
    const size = new DataView(new ArrayBuffer(8));
    size.setBigUint64(0, BigInt(length));
    head.push(maskBit | 127, ...new Uint8Array(size.buffer));
  }
  if (!masked) return concatBytes([Uint8Array.from(head), content]);
  return concatBytes([Uint8Array.from(head), MASK, content.map((byte, at) => byte ^ MASK[at % 4])]);
}

/** Returns a text frame with an envelope. */
export function envelopeFrame(envelope: unknown): SentFrame {
  return { opcode: OPCODE.text, payload: JSON.stringify(envelope) };
}

/** Returns the text of the request that begins a WebSocket. */
export function handshakeText(port: number, { path = "/", protocols = [], headers = {} }: Handshake = {}): string {
  const all: Record<string, string | null> = {
    "Host": `127.0.0.1:${port}`,
    "Upgrade": "websocket",
    "Connection": "Upgrade",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
    "Sec-WebSocket-Version": "13",
    ...protocols.length > 0 ? { "Sec-WebSocket-Protocol": protocols.join(", ") } : {},
    ...headers,
  };
  const lines = Object.entries(all).filter(([, value]) => value !== null).map(([name, value]) => `${name}: ${value}`);
  return [`GET ${path} HTTP/1.1`, ...lines, "", ""].join("\r\n");
}

/** The connection below a WebSocket. */
type Connection = Deno.TcpConn | Deno.TlsConn;

/** A WebSocket client. It reads only on request. Its connection closes at the end of the block. */
export class RawWebSocket implements Disposable {
  /** The connection, for bytes that no method of this class writes. */
  readonly connection: Connection;
  /** The subprotocol that the server has selected. */
  readonly protocol: string | undefined;
  /** The last position among the envelopes that have been read. */
  position: string | undefined;
  readonly #reader: BytesReader;

  private constructor(connection: Connection, reader: BytesReader, protocol: string | undefined) {
    this.connection = connection;
    this.protocol = protocol;
    this.#reader = reader;
  }

  /**
   * Connects.
   *
   * @param port A hub must listen there, on 127.0.0.1.
   * @param handshake its options
   * @throws {Error} If the server refuses the handshake; the message has the status line and the body.
   */
  static async connect(port: number, handshake?: Handshake): Promise<RawWebSocket> {
    const connection = await Deno.connect({ hostname: "127.0.0.1", port });
    // Without this, the end of a large frame can wait 40 ms for the server's delayed acknowledgement.
    connection.setNoDelay();
    return await RawWebSocket.over(connection, handshake);
  }

  /**
   * Starts a WebSocket on an open connection.
   *
   * @param connection the connection, which the WebSocket closes
   * @param handshake its options
   * @throws {Error} As {@linkcode RawWebSocket.connect} does.
   */
  static async over(connection: Connection, handshake?: Handshake): Promise<RawWebSocket> {
    const { port } = connection.remoteAddr;
    try {
      await writeAll(connection, encoder.encode(handshakeText(port, handshake)));
      const reader = new BytesReader(connection);
      const head = await reader.takeUntil("\r\n\r\n") ?? "no answer";
      if (!head.startsWith("HTTP/1.1 101 ")) {
        const length = Number(/^content-length: (\d+)$/mi.exec(head)?.[1] ?? 0);
        const body = new TextDecoder().decode(await reader.take(length));
        throw new Error(`${head.split("\r\n")[0]}: ${body.trimEnd()}`);
      }
      return new RawWebSocket(connection, reader, /^sec-websocket-protocol: (.*?)\r?$/mi.exec(head)?.[1]);
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  /** Agrees on version 1, so that both sides may send batches and fragments. */
  async agree(): Promise<void> {
    await this.send({ opcode: OPCODE.text, payload: OFFER });
    assert.equal(await this.text(), AGREEMENT);
  }

  /** Returns the envelopes of the next batch, which may come in fragments. */
  async hearBatch(): Promise<Heard[]> {
    const assembler = new MessageAssembler(Infinity);
    for (;;) {
      const frame = await this.text();
      const text = assembler.isFragment(frame) ? assembler.add(frame, frame.length)?.text : frame;
      if (text !== undefined) return text.split("\n").map((line) => JSON.parse(line));
    }
  }

  /** Sends frames in one write. */
  async send(...frames: readonly SentFrame[]): Promise<void> {
    await writeAll(this.connection, concatBytes(frames.map(encodeFrame)));
  }

  /** Sends each envelope in a frame. */
  async say(...envelopes: readonly unknown[]): Promise<void> {
    await this.send(...envelopes.map(envelopeFrame));
  }

  /** Returns the next frame; `undefined` if the connection has closed. */
  async frame(): Promise<ReceivedFrame | undefined> {
    const head = await this.#reader.take(2);
    if (head === undefined) return undefined;
    let length = head[1] & 0x7f;
    if (length >= 126) {
      const size = await this.#reader.take(length === 126 ? 2 : 8);
      if (size === undefined) return undefined;
      length = size.reduce((sum, byte) => sum * 256 + byte, 0);
    }
    const payload = await this.#reader.take(length);
    return payload && { opcode: head[0] & 15, fin: (head[0] & 0x80) !== 0, payload };
  }

  /** Returns the text of the next frame, which must be a text frame. Answers pings. */
  text(): Promise<string> {
    // An idle hub sends pings for ever, so limit the wait for a text.
    return within(this.#text(), "a frame of text");
  }

  async #text(): Promise<string> {
    for (;;) {
      const frame = await this.frame();
      if (frame === undefined) throw new Error("the connection ended before another frame");
      if (frame.opcode === OPCODE.ping) {
        await this.send({ opcode: OPCODE.pong, payload: frame.payload });
      } else if (frame.opcode === OPCODE.text && frame.fin) {
        return decoder.decode(frame.payload);
      } else {
        throw new Error(
          `there came a frame with the opcode ${frame.opcode}: ${new TextDecoder().decode(frame.payload)}`,
        );
      }
    }
  }

  /** Returns the next envelope, which must be alone in its frame. Skips those that only report a position. */
  async hear(): Promise<Heard> {
    for (;;) {
      const heard: Heard = JSON.parse(await this.text());
      this.position = (heard.type.startsWith("__") ? heard.payload?.position : heard.position) ?? this.position;
      if (heard.type !== "__position" && heard.type !== "__live") return heard;
    }
  }

  /** Returns the next few envelopes. */
  async take(count: number): Promise<Heard[]> {
    const heard = [];
    for (let i = 0; i < count; i++) heard.push(await this.hear());
    return heard;
  }

  /** Waits until the hub has handled everything that was sent. Returns the envelopes that it sent before its answer. */
  async settled(): Promise<Heard[]> {
    const mark = crypto.randomUUID();
    await this.say({ type: "__ping", payload: mark });
    const heard = [];
    for (let envelope; (envelope = await this.hear()).payload !== mark;) heard.push(envelope);
    return heard;
  }

  /** Subscribes to each of these filters, and waits for the answers. */
  async subscribe(...filters: readonly string[]): Promise<void> {
    await this.say(...filters.map((topic) => ({ type: "__subscribe", payload: { topic } })));
    const [refused] = await this.settled();
    if (refused !== undefined) throw new Error(`before the subscription was in force, there came ${refused.type}`);
  }

  /** Returns the code and reason of the server's close frame; `undefined` if the connection closes without one. */
  async ending(): Promise<{ code: number; reason: string } | undefined> {
    for (let frame; (frame = await this.frame()) !== undefined;) {
      if (frame.opcode !== OPCODE.close) continue;
      const { payload } = frame;
      return { code: payload[0] << 8 | payload[1], reason: decoder.decode(payload.subarray(2)) };
    }
    return undefined;
  }

  /** Closes the connection without a close frame. */
  [Symbol.dispose](): void {
    try {
      this.connection.close();
    } catch {
      // The connection is closed already.
    }
  }
}
