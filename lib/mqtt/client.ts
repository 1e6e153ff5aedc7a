/**
 * A client of an MQTT server, from its first byte on. This byte shows whether the client speaks MQTT or opens a
 * WebSocket, so one port serves both.
 *
 * @module
 */
import { protocolsOf } from "../auth/credentials.ts";
import type { OriginPolicy } from "../auth/origin_policy.ts";
import { type ConnectionHost as HttpHost, HttpConnection, type Upgrade } from "../http/connection.ts";
import {
  CloseCode,
  closingPayload,
  encodeFrame,
  FrameError,
  type FrameHead,
  Opcode,
  parseFrameHead,
  unmasked,
} from "../http/frame.ts";
import { handshakeFault, wantsWebSocket } from "../http/handshake.ts";
import { textResponse } from "../http/response.ts";
import { isTurnOver, yieldToEventLoop } from "../internal/async/event_loop.ts";
import { type ByteStream, closeStream, type DuplexStream, type Input } from "../internal/network/input.ts";
import type { FilterOwner } from "../serving/filter_quota.ts";
import { type ConnectionHost, MqttConnection } from "./connection.ts";
import { PacketType } from "./protocol/packet.ts";

/** The server, as connections that begin with MQTT or with HTTP use it. */
export interface ProtocolHosts {
  /** The host of connections that speak MQTT. */
  readonly mqtt: ConnectionHost;
  /** The host of connections that speak HTTP. */
  readonly http: Omit<HttpHost, "handle">;
  /** Decides which web pages may connect. */
  readonly originPolicy: OriginPolicy;
}

/** Maximum time until the first byte has arrived, in milliseconds. */
const FIRST_BYTE_MS = 10_000;

/** The subprotocol of WebSocket that stands for MQTT. */
const PROTOCOL = "mqtt";

/** A connection whose first byte has been read. */
class PeekedStream implements DuplexStream {
  readonly #stream: DuplexStream;
  #first: number | undefined;

  constructor(stream: DuplexStream, first: number) {
    this.#stream = stream;
    this.#first = first;
  }

  async read(into: Uint8Array): Promise<number | null> {
    if (this.#first === undefined) return await this.#stream.read(into);
    into[0] = this.#first;
    this.#first = undefined;
    return 1;
  }

  write(bytes: Uint8Array): Promise<number> {
    return this.#stream.write(bytes);
  }

  closeWrite(): Promise<void> {
    return this.#stream.closeWrite();
  }

  close(): void {
    this.#stream.close();
  }
}

/** A client. */
export class MqttClient implements FilterOwner {
  readonly #stream: DuplexStream;
  readonly #host: ProtocolHosts;
  readonly #began = performance.now();
  /** Serves the client. It exists once the first byte has arrived. */
  #server: HttpConnection | MqttConnection | undefined;
  #mqtt: MqttConnection | undefined;

  /**
   * @param stream the connection, which this object closes
   * @param host the server
   */
  constructor(stream: DuplexStream, host: ProtocolHosts) {
    this.#stream = stream;
    this.#host = host;
  }

  /** Serves the client until the connection closes. Never rejects. */
  async run(): Promise<void> {
    const first = new Uint8Array(1);
    try {
      if (await this.#stream.read(first) === null) return this.close();
    } catch {
      return this.close();
    }
    const stream = new PeekedStream(this.#stream, first[0]);
    this.#server = first[0] >> 4 === PacketType.connect
      ? this.#mqtt = new MqttConnection(stream, this.#host.mqtt)
      : new HttpConnection(stream, { ...this.#host.http, handle: (request) => this.#upgrade(request) });
    await this.#server.run();
  }

  get filters(): number {
    return this.#mqtt?.filters ?? 0;
  }

  dropFilters(): void {
    this.#mqtt?.dropFilters();
  }

  /** Closes the connection at once. */
  close(): void {
    if (this.#server === undefined) closeStream(this.#stream);
    else this.#server.close();
  }

  /** Closes the connection because the server stops. A client of version 5 receives the reason first. */
  async shutDown(): Promise<void> {
    await this.#mqtt?.shutDown();
    this.close();
  }

  /**
   * Closes the connection if it has exceeded a time limit. The server calls it about once a second.
   *
   * @param now the value of `performance.now()`
   */
  check(now: number): void {
    if (this.#server !== undefined) this.#server.check(now);
    else if (now - this.#began > FIRST_BYTE_MS) this.close();
  }

  // deno-lint-ignore require-await -- a handler of HTTP returns a promise
  async #upgrade(request: Request): Promise<Response | Upgrade> {
    const { headers } = request;
    if (!wantsWebSocket(headers)) {
      return textResponse(426, "this is an MQTT server; connect by MQTT, or by MQTT over WebSocket", {
        upgrade: "websocket",
      });
    }
    const refusal = this.#host.originPolicy.refusal(request) ?? handshakeFault(headers);
    if (refusal !== undefined) {
      this.#host.mqtt.report(`refuses a WebSocket: ${refusal}`);
      return textResponse(403, refusal);
    }
    return {
      protocol: protocolsOf(request).includes(PROTOCOL) ? PROTOCOL : undefined,
      socket: {
        run: async (stream: DuplexStream, input: Input) => {
          this.#mqtt = new MqttConnection(new WebSocketStream(stream, input), this.#host.mqtt);
          await this.#mqtt.run();
        },
        check: (now: number) => this.#mqtt?.check(now),
        terminate: () => this.#mqtt?.close(),
      },
    };
  }
}

/** Maximum bytes of a message to the client. A packet may need several. */
const PIECE_BYTES = 64 * 1024;

/** The frame whose payload is being read. */
interface OpenFrame {
  readonly mask: Uint8Array;
  readonly length: number;
  taken: number;
}

/**
 * A WebSocket as a stream of bytes, since a packet of MQTT may begin anywhere in a message of the WebSocket. The stream
 * reads no more than its caller asks for, so a client that sends too fast has to wait.
 *
 * @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html#_Toc3901285
 */
export class WebSocketStream implements ByteStream {
  readonly #stream: ByteStream;
  readonly #input: Input;
  #frame: OpenFrame = { mask: new Uint8Array(4), length: 0, taken: 0 };
  /** Resolves when the frames so far are written. The parts of two frames must not mix. */
  #written = Promise.resolve();

  /**
   * @param stream the connection, whose handshake has been answered
   * @param input what the client has sent after the handshake
   */
  constructor(stream: ByteStream, input: Input) {
    this.#stream = stream;
    this.#input = input;
  }

  /**
   * Reads some bytes of the messages.
   *
   * @throws {FrameError} If the client breaks the protocol.
   */
  async read(into: Uint8Array): Promise<number | null> {
    for (;;) {
      const frame = this.#frame;
      const piece = this.#input.bytes.subarray(0, Math.min(frame.length - frame.taken, into.length));
      if (piece.length > 0) {
        into.set(unmasked(piece, frame.mask, frame.taken));
        frame.taken += piece.length;
        this.#input.consume(piece.length);
        return piece.length;
      }
      const head = frame.taken === frame.length ? parseFrameHead(this.#input.bytes) : undefined;
      // Wait for the whole of a control frame, since it is short.
      const isReady = head !== undefined &&
        (head.opcode < Opcode.close || this.#input.size >= head.size + head.length);
      if (!(isReady ? await this.#begin(head) : await this.#input.fill())) return null;
    }
  }

  /** Begins a frame, or answers a control frame. Returns whether there may be another. */
  async #begin({ opcode, size, length }: FrameHead): Promise<boolean> {
    // A client can send thousands of empty frames at once.
    if (isTurnOver()) await yieldToEventLoop();
    if (opcode === Opcode.text) {
      throw new FrameError(CloseCode.protocolError, "MQTT over WebSocket needs binary messages");
    }
    const mask = this.#input.bytes.slice(size - 4, size);
    this.#input.consume(size);
    if (opcode < Opcode.close) {
      this.#frame = { mask, length, taken: 0 };
      return true;
    }
    const payload = unmasked(this.#input.bytes.slice(0, length), mask);
    this.#input.consume(length);
    if (opcode === Opcode.ping) await this.#write(encodeFrame(Opcode.pong, payload));
    if (opcode !== Opcode.close) return true;
    await this.#write(encodeFrame(Opcode.close, closingPayload({ code: 1000, reason: "" })));
    return false;
  }

  /**
   * Writes some bytes as one message. The server closes the connection if a call takes a minute. So each call writes
   * only as much as a slow network can take in that time.
   */
  async write(bytes: Uint8Array): Promise<number> {
    const piece = bytes.subarray(0, PIECE_BYTES);
    await this.#write(encodeFrame(Opcode.binary, piece));
    return piece.length;
  }

  #write(frame: Uint8Array): Promise<void> {
    return this.#written = this.#written.then(async () => {
      for (let done = 0; done < frame.length;) done += await this.#stream.write(frame.subarray(done));
    });
  }

  close(): void {
    closeStream(this.#stream);
  }
}
