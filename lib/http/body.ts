/**
 * The body of an HTTP/1.1 request, as a stream. It takes no more from the connection than its reader asks for.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../internal/async/event_loop.ts";
import { HttpError } from "./head.ts";
import type { Input } from "../internal/network/input.ts";

/** Maximum length of the line with a chunk's size, and of the trailer, in bytes. */
const MAX_LINE_BYTES = 4096;

const LF = 10;
const latin1 = new TextDecoder("latin1");

/** A body that has yet to be read. */
export class RequestBody {
  /** The body. */
  readonly stream: ReadableStream<Uint8Array<ArrayBuffer>>;
  readonly #input: Input;
  readonly #fill: () => Promise<boolean>;
  readonly #inChunks: boolean;
  /** Bytes left of the body, or of the chunk. */
  #left: number;
  #first = true;
  /** Whether the last chunk, an empty one, has arrived. */
  #isLast = false;
  #ended = false;

  /**
   * @param input what the client has sent
   * @param length in bytes; `undefined` if the body is chunked
   * @param fill reads more from the connection, and returns whether there was any
   */
  constructor(input: Input, length: number | undefined, fill: () => Promise<boolean>) {
    this.#input = input;
    this.#fill = fill;
    this.#inChunks = length === undefined;
    this.#left = length ?? 0;
    this.#ended = length === 0;
    this.stream = new ReadableStream({
      pull: async (controller) => {
        const piece = await this.#next();
        if (piece === undefined) controller.close();
        else controller.enqueue(piece);
      },
    }, { highWaterMark: 0 });
  }

  /** Returns the whole body, if it has a length and has arrived. */
  whole(): Uint8Array<ArrayBuffer> | undefined {
    if (this.#inChunks || this.#input.size < this.#left) return undefined;
    const whole = this.#input.bytes.slice(0, this.#left);
    this.skip();
    return whole;
  }

  /** Drops the rest of the body, if that has arrived. Returns whether the next request follows. */
  skip(): boolean {
    if (this.#ended) return true;
    if (this.#inChunks || this.#input.size < this.#left) return false;
    this.#input.consume(this.#left);
    this.#left = 0;
    return this.#ended = true;
  }

  async #next(): Promise<Uint8Array<ArrayBuffer> | undefined> {
    if (isTurnOver()) await yieldToEventLoop();
    if (this.#inChunks && this.#left === 0 && !this.#ended) {
      while (!this.#isLast && !this.#beginChunk()) await this.#more();
      if (this.#isLast) await this.#skipTrailer();
    }
    if (this.#left === 0) this.#ended = true;
    if (this.#ended) return undefined;
    if (this.#input.size === 0) await this.#more();
    const piece = this.#inChunks ? this.#takeChunks() : this.#take();
    if (this.#left === 0 && !this.#inChunks) this.#ended = true;
    return piece;
  }

  /** Takes the part of the body, or of the chunk, that has arrived. */
  #take(): Uint8Array<ArrayBuffer> {
    const piece = this.#input.bytes.slice(0, this.#left);
    this.#input.consume(piece.length);
    this.#left -= piece.length;
    return piece;
  }

  /**
   * Takes the chunks that have arrived, in one piece. A piece of one byte would cost as much as one of 64 KB. But a
   * client can send a million chunks, so this ends with the turn.
   */
  #takeChunks(): Uint8Array<ArrayBuffer> {
    const piece = this.#take();
    if (this.#left > 0 || isTurnOver() || !this.#beginChunk()) return piece;
    const all = new Uint8Array(piece.length + this.#input.size);
    all.set(piece);
    let size = piece.length;
    do {
      const part = this.#input.bytes.subarray(0, this.#left);
      all.set(part, size);
      size += part.length;
      this.#input.consume(part.length);
      this.#left -= part.length;
    } while (this.#left === 0 && !this.#isLast && !isTurnOver() && this.#beginChunk());
    return all.subarray(0, size);
  }

  /** Begins the next chunk. Returns whether the line with its size has arrived. */
  #beginChunk(): boolean {
    const { bytes } = this.#input;
    const start = this.#first ? 0 : lineEnd(bytes, 0);
    if (start < 0) return false;
    if (start > 0 && lineIn(bytes, 0, start) !== "") throw new HttpError(400, "a chunk is longer than its size");
    const end = lineEnd(bytes, start);
    if (end < 0) return false;
    const [, size] = /^([\da-f]{1,8})[ \t]*(?:;.*)?$/i.exec(lineIn(bytes, start, end)) ?? [];
    if (size === undefined) throw new HttpError(400, "a chunk has no size");
    this.#input.consume(end);
    this.#first = false;
    this.#left = parseInt(size, 16);
    this.#isLast = this.#left === 0;
    return true;
  }

  /** Skips the header fields that may follow the last chunk. */
  async #skipTrailer(): Promise<void> {
    for (let bytes = 0, line; (line = await this.#line()) !== "";) bytes = limited(bytes + line.length);
  }

  /** Reads the next line, without its end. */
  async #line(): Promise<string> {
    for (;;) {
      const { bytes } = this.#input;
      const end = lineEnd(bytes, 0);
      if (end >= 0) {
        this.#input.consume(end);
        return lineIn(bytes, 0, end);
      }
      await this.#more();
    }
  }

  async #more(): Promise<void> {
    if (!await this.#fill()) throw new HttpError(400, "the connection closed before the end of the body");
  }
}

/** Finds the start of the next line; -1 if this one has not arrived whole. */
function lineEnd(bytes: Uint8Array, start: number): number {
  const end = bytes.indexOf(LF, start);
  if (end < 0) limited(bytes.length - start);
  return end < 0 ? -1 : end + 1;
}

/** Decodes a line, without its end. */
function lineIn(bytes: Uint8Array, start: number, end: number): string {
  return latin1.decode(bytes.subarray(start, end - 1)).replace(/\r$/, "");
}

function limited(bytes: number): number {
  if (bytes > MAX_LINE_BYTES) throw new HttpError(400, "a line within a body is too long");
  return bytes;
}
