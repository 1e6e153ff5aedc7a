/**
 * Reads and writes 9P messages on a stream of bytes, for server and client.
 *
 * @module
 */
import { type ByteStream, ReadBuffer } from "../../platform/network/byte_stream.ts";
import { realTime } from "../../platform/time/clock.ts";
import { Encoder } from "./codec.ts";
import { FrameError, HEADER_BYTES, type Message } from "./message.ts";

/** Splits a stream into frames. */
export class FrameReader extends ReadBuffer {
  /** Maximum bytes of a frame. */
  maxFrameBytes: number;

  constructor(stream: ByteStream, maxFrameBytes: number) {
    super(stream);
    this.maxFrameBytes = maxFrameBytes;
  }

  /**
   * Takes the next frame, if it is complete.
   *
   * @returns the frame, valid until the next {@linkcode fill}
   * @throws {FrameError} If the frame's size is invalid.
   */
  take(): Uint8Array | undefined {
    const { bytes } = this;
    if (bytes.length < 4) return undefined;
    const size = (bytes[0] | bytes[1] << 8 | bytes[2] << 16 | bytes[3] << 24) >>> 0;
    if (size < HEADER_BYTES) throw new FrameError(`a frame says that it has ${size} bytes: it needs ${HEADER_BYTES}`);
    if (size > this.maxFrameBytes) {
      const other = detectOtherProtocol(bytes.subarray(0, 4));
      if (other !== undefined) throw new FrameError(`the peer speaks ${other}, not 9P`);
      throw new FrameError(`a frame says that it has ${size} bytes: ${this.maxFrameBytes} are allowed`);
    }
    if (bytes.length < size) return undefined;
    this.consume(size);
    return bytes.subarray(0, size);
  }
}

/** Bytes of queued output above which `backpressure` makes the sender wait. */
const HIGH_WATER_BYTES = 32 * 1024;

/** Bytes of a buffer that short writes share. To allocate one takes longer than to encode a message. */
const BUFFER_BYTES = 2048;

/** Recognizes another protocol by its first bytes. Its client is most often at the wrong port. */
function detectOtherProtocol(start: Uint8Array): string | undefined {
  if (/^(GET |HEAD|POST|PUT |OPTI|HTTP)/.test(String.fromCharCode(...start))) return "HTTP";
  // The header of a handshake, RFC 8446 section 5.1.
  return start[0] === 0x16 && start[1] === 3 ? "TLS" : undefined;
}

/** Writes messages to a stream. It batches those that are sent synchronously, or during a write. */
export class FrameWriter extends Encoder {
  readonly #stream: ByteStream;
  readonly #onFailure: (error: unknown) => void;
  readonly #onBuffered: ((bytes: number) => void) | undefined;
  #writing: Promise<void> | undefined;
  #writingBytes = 0;
  #isFlushScheduled = false;
  #drained: PromiseWithResolvers<void> | undefined;
  #failed = false;

  /**
   * @param onFailure called once, when a write fails
   * @param onBuffered receives the bytes in memory whenever a message is queued, or the peer has read some
   */
  constructor(stream: ByteStream, onFailure: (error: unknown) => void, onBuffered?: (bytes: number) => void) {
    super("9P2000", BUFFER_BYTES);
    this.#stream = stream;
    this.#onFailure = onFailure;
    this.#onBuffered = onBuffered;
  }

  /** Resolves when the output has drained; `undefined` without backpressure. */
  get backpressure(): Promise<void> | undefined {
    return this.#drained?.promise;
  }

  /** Queues a message. A microtask writes the queue. */
  send(message: Message): void {
    if (this.#failed) return;
    this.add(message);
    this.#onBuffered?.(this.#writingBytes + this.size);
    if (this.size > HIGH_WATER_BYTES) {
      this.#drained ??= Promise.withResolvers();
      this.#write();
    }
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    realTime.queueMicrotask(() => {
      this.#isFlushScheduled = false;
      this.#write();
    });
  }

  /** Resolves when all queued messages have been written or dropped. */
  async flush(): Promise<void> {
    this.#write();
    await this.#writing;
  }

  #write(): void {
    if (this.size > 0 && !this.#failed) this.#writing ??= this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    try {
      while (this.size > 0) {
        const bytes = this.take();
        this.#writingBytes = bytes.length;
        for (let written = 0; written < bytes.length;) {
          written += await this.#stream.write(bytes.subarray(written));
          if (written === bytes.length) this.#writingBytes = 0;
          this.#onBuffered?.(this.#writingBytes + this.size);
        }
        if (this.size <= HIGH_WATER_BYTES) this.#releaseBackpressure();
      }
    } catch (error) {
      if (this.#failed) return;
      this.close();
      this.#onFailure(error);
    } finally {
      this.#writing = undefined;
    }
  }

  /** Drops the queued messages and all later ones. */
  close(): void {
    this.#failed = true;
    this.take();
    this.#releaseBackpressure();
  }

  #releaseBackpressure(): void {
    this.#drained?.resolve();
    this.#drained = undefined;
  }
}
