/**
 * WebSocket frames: encoding those of a server, and parsing those of either side.
 *
 * @see https://www.rfc-editor.org/rfc/rfc6455#section-5
 * @module
 */
import { concatenated } from "../internal/bytes.ts";

/** The types of frames. */
export const Opcode = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;

/** Status codes of close frames. */
export const CloseCode = {
  /** The peer has broken the protocol. */
  protocolError: 1002,
  /** A text frame is not UTF-8. */
  badData: 1007,
  /** A message is too large. */
  tooLarge: 1009,
  /** The server lacks memory at the moment. */
  tryLater: 1013,
} as const;

/** Maximum length of a control frame's payload, in bytes. */
const MAX_CONTROL_BYTES = 125;

/** The peer has broken the protocol or a limit. */
export class FrameError extends Error {
  /** The code to close the connection with. */
  readonly code: number;

  /**
   * @param code to close the connection with
   * @param message the reason for the close frame
   */
  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

const utf8 = new TextEncoder();

/**
 * Encodes a payload as one frame.
 *
 * @param opcode of {@linkcode Opcode}
 * @param payload its bytes
 */
export function encodeFrame(opcode: number, payload: Uint8Array): Uint8Array {
  const head = headBytes(payload.length);
  const frame = new Uint8Array(head + payload.length);
  writeHead(frame, opcode, payload.length);
  frame.set(payload, head);
  return frame;
}

function headBytes(length: number): number {
  return length <= MAX_CONTROL_BYTES ? 2 : length < 65_536 ? 4 : 10;
}

function writeHead(frame: Uint8Array, opcode: number, length: number): void {
  frame[0] = 0x80 | opcode;
  if (length <= MAX_CONTROL_BYTES) {
    frame[1] = length;
  } else if (length < 65_536) {
    frame[1] = 126;
    frame[2] = length >> 8;
    frame[3] = length & 255;
  } else {
    frame[1] = 127;
    new DataView(frame.buffer, frame.byteOffset).setBigUint64(2, BigInt(length));
  }
}

/** Maximum bytes of the remembered frames of short texts. */
const REMEMBERED_BYTES = 1024 * 1024;

/**
 * Maximum characters of a short text. The frame of a longer text is remembered as long as its message exists.
 * Otherwise, an event of a megabyte would need a frame of its own for each of 10,000 clients.
 */
const SHORT_CHARACTERS = 64 * 1024;

/** A text to send as one frame. */
export interface TextMessage {
  /** The text. */
  readonly text: string;
}

/** Encodes texts as frames. A text that goes to many connections at about the same time is encoded once. */
export class TextFrames {
  readonly #frames = new Map<string, Uint8Array>();
  #bytes = 0;
  readonly #long = new WeakMap<TextMessage, Uint8Array>();
  /** The messages of the last {@linkcode run}, and their frames. */
  #messages: readonly TextMessage[] = [];
  #run: Uint8Array | undefined;

  /**
   * Returns the frames of several messages as one piece, if the last call had the same ones. The first call joins
   * nothing: if no other connection gets these frames, that would only cost memory.
   *
   * @param messages at least one; the caller must not change the list, nor the result
   * @returns `undefined` if the last call had other ones
   */
  run(messages: readonly TextMessage[]): Uint8Array | undefined {
    const last = this.#messages;
    if (last !== messages && (last.length !== messages.length || last.some((one, at) => one !== messages[at]))) {
      this.#messages = messages;
      this.#run = undefined;
      return undefined;
    }
    return this.#run ??= concatenated(messages.map((message) => this.frame(message)));
  }

  /**
   * Encodes a text. Sockets share the frame, so the caller must not change it.
   *
   * @param message has the text. Pass the same object for each socket: a long text is then encoded only once
   */
  frame(message: TextMessage): Uint8Array {
    const { text } = message;
    const isLong = text.length > SHORT_CHARACTERS;
    const known = isLong ? this.#long.get(message) : this.#frames.get(text);
    if (known !== undefined) return known;
    const frame = encodeFrame(Opcode.text, utf8.encode(text));
    if (isLong) {
      this.#long.set(message, frame);
      return frame;
    }
    this.#bytes += frame.length;
    if (this.#bytes > REMEMBERED_BYTES) {
      this.#frames.clear();
      this.#bytes = frame.length;
    }
    this.#frames.set(text, frame);
    return frame;
  }
}

/** The content of a close frame. */
export interface Closing {
  /** The code; `undefined` if there is none. */
  readonly code: number | undefined;
  /** The reason, for a person. */
  readonly reason: string;
}

/**
 * Parses the payload of a close frame.
 *
 * @param payload its bytes
 * @throws {FrameError} If it breaks a rule.
 */
export function parseClosing(payload: Uint8Array): Closing {
  if (payload.length === 0) return { code: undefined, reason: "" };
  if (payload.length === 1) throw new FrameError(CloseCode.protocolError, "a close frame has one byte");
  const code = payload[0] << 8 | payload[1];
  if (!maySend(code)) throw new FrameError(CloseCode.protocolError, `a close frame may not have the code ${code}`);
  return { code, reason: decodeText(payload.subarray(2)) };
}

function maySend(code: number): boolean {
  return (code >= 1000 && code <= 1014 && code !== 1004 && code !== 1005 && code !== 1006) ||
    (code >= 3000 && code <= 4999);
}

const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Decodes text.
 *
 * @param bytes UTF-8
 * @throws {FrameError} If it is not UTF-8.
 */
export function decodeText(bytes: Uint8Array): string {
  try {
    return strict.decode(bytes);
  } catch {
    throw new FrameError(CloseCode.badData, "this is not UTF-8");
  }
}

/** Encodes the payload of a close frame. Cuts a reason that is too long. */
export function closingPayload({ code, reason }: Closing): Uint8Array {
  if (code === undefined) return new Uint8Array(0);
  const text = utf8.encode(reason).subarray(0, MAX_CONTROL_BYTES - 2);
  const payload = new Uint8Array(2 + text.length);
  payload[0] = code >> 8;
  payload[1] = code & 255;
  payload.set(text, 2);
  return payload;
}

/** The head of a frame. */
export interface FrameHead {
  /** One of {@linkcode Opcode}. */
  readonly opcode: number;
  /** Whether it is the last of its message. */
  readonly isLast: boolean;
  /** Length of the head in bytes. If a client has sent the frame, the last four are the mask. */
  readonly size: number;
  /** Length of the payload in bytes. */
  readonly length: number;
}

/**
 * Parses the head of a frame.
 *
 * @param bytes the frame, as far as it has arrived
 * @param sender the side that has sent it: a client masks its frames, and a server must not
 * @returns the head; `undefined` if it has not arrived whole
 * @throws {FrameError} If it breaks a rule.
 */
export function parseFrameHead(bytes: Uint8Array, sender: "client" | "server" = "client"): FrameHead | undefined {
  if (bytes.length < 2) return undefined;
  const [first, second] = bytes;
  const opcode = first & 15;
  const isLast = (first & 0x80) !== 0;
  const short = second & 0x7f;
  const isControl = opcode >= Opcode.close;
  if ((first & 0x70) !== 0) throw new FrameError(CloseCode.protocolError, "a reserved bit is set");
  if (isControl ? opcode > Opcode.pong : opcode > Opcode.binary) {
    throw new FrameError(CloseCode.protocolError, `the opcode ${opcode} is unknown`);
  }
  const isMasked = (second & 0x80) !== 0;
  if (isMasked !== (sender === "client")) {
    throw new FrameError(CloseCode.protocolError, `a frame of a ${sender} is ${isMasked ? "" : "not "}masked`);
  }
  if (isControl && (!isLast || short > MAX_CONTROL_BYTES)) {
    throw new FrameError(CloseCode.protocolError, "a control frame is fragmented or too long");
  }
  const size = (short === 127 ? 10 : short === 126 ? 4 : 2) + (isMasked ? 4 : 0);
  if (bytes.length < size) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  const length = short === 127 ? Number(view.getBigUint64(2)) : short === 126 ? view.getUint16(2) : short;
  return { opcode, isLast, size, length };
}

/**
 * Removes the mask from a payload, in place.
 *
 * @param payload a part of the payload
 * @param mask its four bytes
 * @param offset length of the parts before it, in bytes
 * @returns the payload
 */
export function unmasked(payload: Uint8Array, mask: Uint8Array, offset = 0): Uint8Array {
  for (let i = 0; i < payload.length; i++) payload[i] ^= mask[(offset + i) & 3];
  return payload;
}

const GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/**
 * Computes the `Sec-WebSocket-Accept` of a handshake.
 *
 * @param key the field `Sec-WebSocket-Key`
 */
export async function acceptKey(key: string): Promise<string> {
  const hash = await crypto.subtle.digest("SHA-1", utf8.encode(`${key}${GUID}`));
  return btoa(String.fromCharCode(...new Uint8Array(hash)));
}
