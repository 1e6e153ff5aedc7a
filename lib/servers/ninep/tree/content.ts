/**
 * Answers the reads of files whose content has an end: a fixed text, a stored event, or a job.
 *
 * @module
 */
import { Errno, NinepError } from "../../../protocols/ninep/error.ts";
import type { OpenFile, ReadRequest } from "./file.ts";

/**
 * The content of a file that does not change while it is open: `stats`, `id` and `error`.
 */
export class FixedContent implements OpenFile {
  readonly #content: Uint8Array;

  /** @param content the whole content; a string is read as UTF-8 */
  constructor(content: Uint8Array | string) {
    this.#content = typeof content === "string" ? new TextEncoder().encode(content) : content;
  }

  read(request: ReadRequest): void {
    const start = Number(request.offset);
    request.answer(this.#content.subarray(start, start + request.count));
  }

  /** Does nothing, since every read is answered at once. */
  flush(): void {}

  /** Does nothing, since the file holds no resources. */
  close(): void {}
}

/**
 * Answers the reads of a file whose content may take time, such as a stored event. A thousand reads may wait for the
 * same content, so each also waits until the connection's output has drained.
 */
export class ContentReads {
  readonly #pendingReads = new Set<ReadRequest>();

  /** Number of unanswered reads. */
  get size(): number {
    return this.#pendingReads.size;
  }

  /**
   * Answers a read.
   *
   * @param content returns the answer, or a promise after which to call this function again
   */
  async answer(request: ReadRequest, content: () => Uint8Array | Promise<unknown>): Promise<void> {
    this.#pendingReads.add(request);
    try {
      while (this.#pendingReads.has(request)) {
        const data = request.backpressure() ?? content();
        if (data instanceof Promise) await data;
        else if (this.#pendingReads.delete(request)) request.answer(data);
      }
    } catch (error) {
      if (this.#pendingReads.delete(request)) request.fail(error);
    }
  }

  /** Drops a read. */
  flush(request: ReadRequest): void {
    this.#pendingReads.delete(request);
  }

  /** Answers the waiting reads with an error. */
  close(): void {
    for (const request of this.#pendingReads) request.fail(new NinepError("the file was closed", Errno.EBADF));
    this.#pendingReads.clear();
  }
}
