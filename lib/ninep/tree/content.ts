/**
 * Answers the reads of files whose content has an end: a fixed text, a stored event, or the reply to a write.
 *
 * @module
 */
import { Errno, NinepError } from "../protocol/error.ts";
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
    const { offset, count } = request;
    const start = offset > this.#content.length ? this.#content.length : Number(offset);
    request.answer(this.#content.subarray(start, start + count));
  }

  /** Every read is answered at once. */
  flush(): void {}

  /** The file holds no resources. */
  close(): void {}
}

/**
 * Answers the reads of a file whose content may take time, such as a stored event. A thousand reads may wait for the
 * same content, so each also waits until the connection has room for its answer.
 */
export class ContentReads {
  readonly #waiting = new Set<ReadRequest>();

  /** Number of unanswered reads. */
  get size(): number {
    return this.#waiting.size;
  }

  /**
   * Answers a read.
   *
   * @param request the read
   * @param content returns the answer, or a promise after which to call this function again
   */
  async answer(request: ReadRequest, content: () => Uint8Array | Promise<unknown>): Promise<void> {
    this.#waiting.add(request);
    try {
      while (this.#waiting.has(request)) {
        const data = request.room() ?? content();
        if (data instanceof Promise) await data;
        else if (this.#waiting.delete(request)) request.answer(data);
      }
    } catch (error) {
      if (this.#waiting.delete(request)) request.fail(error);
    }
  }

  /** Drops a read. */
  flush(request: ReadRequest): void {
    this.#waiting.delete(request);
  }

  /** Answers the waiting reads with an error. */
  close(): void {
    for (const request of this.#waiting) request.fail(new NinepError("the file was closed", Errno.EBADF));
    this.#waiting.clear();
  }
}

/**
 * The content of a file in `work`, which each answer replaces. In a mount, reads and writes move
 * the same offset. So the offset of the first read stands for the start of the content. From there on, a client reads
 * it as an ordinary file, in any pieces and more than once.
 */
export class ReplyContent {
  readonly #bytes: Uint8Array;
  #start: bigint | undefined;

  /**
   * @param bytes the whole content
   * @param start the offset of its start `@default the offset of the first read`
   */
  constructor(bytes: Uint8Array, start?: bigint) {
    this.#bytes = bytes;
    this.#start = start;
  }

  /** The offset that stands for the start; `undefined` until the first read. */
  get start(): bigint | undefined {
    return this.#start;
  }

  /** Length of the content in bytes. */
  get bytes(): number {
    return this.#bytes.length;
  }

  /**
   * Returns the bytes that a read asks for; none at the end. A client that seeks back to before the start reads from
   * the start.
   */
  at({ offset, count }: Pick<ReadRequest, "offset" | "count">): Uint8Array {
    if (this.#start === undefined || offset < this.#start) this.#start = offset;
    const begin = Number(offset - this.#start);
    return this.#bytes.subarray(begin, begin + count);
  }
}
