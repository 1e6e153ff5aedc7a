/**
 * Splits a stream of bytes into lines.
 *
 * @module
 */
import { concatBytes } from "./bytes.ts";

const NEWLINE = 10;

/** Collects chunks, and returns the lines that they complete. */
export class LineSplitter {
  readonly #maxBytes: number;
  readonly #partialLine: Uint8Array[] = [];
  #partialBytes = 0;

  /** @param maxBytes a line is cut soon after it has more bytes, and its rest is skipped */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Returns the lines that end in a chunk, without their newline. They may share the chunk's buffer. */
  split(chunk: Uint8Array): Uint8Array[] {
    const lines: Uint8Array[] = [];
    let start = 0;
    for (let end; (end = chunk.indexOf(NEWLINE, start)) >= 0; start = end + 1) {
      const rest = chunk.subarray(start, end);
      if (!this.#isCut) {
        lines.push(this.#partialBytes === 0 ? rest : concatBytes([...this.#partialLine.splice(0), rest]));
      }
      this.#partialBytes = 0;
    }
    if (start < chunk.length && !this.#isCut) {
      this.#partialLine.push(chunk.slice(start));
      this.#partialBytes += chunk.length - start;
      if (this.#isCut) lines.push(...this.finish());
    }
    return lines;
  }

  /** Returns the last line, if it lacks a newline. */
  finish(): Uint8Array[] {
    return this.#partialLine.length === 0 ? [] : [concatBytes(this.#partialLine.splice(0))];
  }

  get #isCut(): boolean {
    return this.#partialBytes > this.#maxBytes;
  }
}
