/**
 * An incomplete WebSocket message. Its fragments are kept up to a limit and then only counted, so that a client that
 * never ends a message cannot fill the memory.
 *
 * @module
 */
import { IncompleteBytes, type MemoryBudget } from "../internal/memory.ts";
import { CloseCode, decodeText, FrameError, Opcode } from "./frame.ts";

/**
 * Number of bytes to keep from the end of a message that is too large. They may contain a `ref`, which the hub repeats
 * in its answer.
 */
const TAIL_BYTES = 100;

/** Maximum bytes of a message that exceeds the limit. A longer one closes the connection. */
const MAX_COUNTED_BYTES = 64 * 1024 * 1024;

/** The reason in the close frame for a client whose message was dropped because others need the memory. */
export const TOO_MUCH = "too much is being received at once: send it again later";

const lenient = new TextDecoder("utf-8", { ignoreBOM: true });

/** Collects one message after another. */
export class MessageBuffer {
  readonly #maxBytes: number;
  /** The message so far. One that is too large has one byte more than allowed. */
  readonly #kept: IncompleteBytes;
  #opcode: number = Opcode.continuation;
  #size = 0;

  /**
   * @param maxBytes maximum length of a message, in bytes
   * @param memory the memory that it shares with other messages
   * @param onDrop is called when a message is dropped because others need the memory
   */
  constructor(maxBytes: number, memory: MemoryBudget, onDrop?: () => void) {
    this.#maxBytes = maxBytes;
    this.#kept = new IncompleteBytes(maxBytes + 1, memory, onDrop);
  }

  /** Whether a message has begun that has not ended. */
  get isOpen(): boolean {
    return this.#opcode !== Opcode.continuation;
  }

  /**
   * Begins a frame of a message.
   *
   * @param opcode the frame's
   * @param length of its payload, in bytes
   * @throws {FrameError} If it cannot follow the last frame, or the message is longer than 64 MiB and the limit.
   */
  begin(opcode: number, length: number): void {
    if (this.isOpen !== (opcode === Opcode.continuation)) {
      throw new FrameError(CloseCode.protocolError, "a message begins within another or continues after its end");
    }
    if (this.#size + length > Math.max(MAX_COUNTED_BYTES, this.#maxBytes)) {
      throw new FrameError(CloseCode.tooLarge, `this message is too large: ${this.#maxBytes} bytes are allowed`);
    }
    if (!this.isOpen) this.#opcode = opcode;
  }

  /**
   * Adds a part of the frame's payload.
   *
   * @param piece unmasked; it is copied
   * @throws {FrameError} If there is no memory for it.
   */
  add(piece: Uint8Array): void {
    this.#size += piece.length;
    const room = this.#maxBytes + 1 - this.#kept.size;
    if (!this.#kept.add(piece.subarray(0, room))) throw new FrameError(CloseCode.tryLater, TOO_MUCH);
    if (piece.length <= room) return;
    // Of a message that is too large, the kept tail is always the newest part.
    const rest = piece.subarray(room);
    const tail = this.#kept.bytes.subarray(-TAIL_BYTES);
    const pushed = rest.subarray(-tail.length);
    tail.copyWithin(0, pushed.length);
    tail.set(pushed, tail.length - pushed.length);
  }

  /**
   * Ends the message.
   *
   * @returns its text, or the bytes of a binary message. Of one that is too large, a part before the last bytes is
   * missing. The rest is still longer than allowed, so that the receiver refuses it
   * @throws {FrameError} If it is a text message and not UTF-8.
   */
  end(): string | ArrayBuffer {
    const { bytes } = this.#kept;
    const isText = this.#opcode === Opcode.text;
    const isCut = bytes.length > this.#maxBytes;
    try {
      if (isCut) return isText ? lenient.decode(bytes) : bytes.slice().buffer;
      return isText ? decodeText(bytes) : bytes.slice().buffer;
    } finally {
      this.clear();
    }
  }

  /** Drops the message. */
  clear(): void {
    this.#kept.clear();
    this.#opcode = Opcode.continuation;
    this.#size = 0;
  }
}
