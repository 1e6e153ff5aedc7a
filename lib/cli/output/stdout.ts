/**
 * Standard output: events of a backlog are written together, live ones one by one.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { concatBytes } from "../../platform/encoding/bytes.ts";
import { errorReason, ignoreIf } from "../../platform/runtime/errors.ts";
import { CommandError } from "../errors.ts";

/** Buffer size that triggers a flush. */
const HIGH_WATER_BYTES = 64 * 1024;

/** Delay before another write to a full pipe, in milliseconds. */
const RETRY_DELAY_MS = 10;

/** Collects bytes, and writes them together. */
export class BufferedStdout {
  readonly #onFailure: () => void;
  #chunks: Uint8Array[] = [];
  #bufferedBytes = 0;
  #writing: Promise<void> | undefined;
  #failure: { readonly error: Error } | undefined;

  /**
   * @param onFailure called as soon as a write fails, so that the caller need not wait for the next event to detect it
   */
  constructor(onFailure: () => void) {
    this.#onFailure = onFailure;
  }

  /**
   * Buffers bytes, and flushes at the high-water mark.
   *
   * @param parts the bytes, which the caller must not change afterwards
   * @throws as {@linkcode flush} does
   */
  async add(...parts: readonly Uint8Array[]): Promise<void> {
    for (const part of parts) {
      this.#chunks.push(part);
      this.#bufferedBytes += part.length;
    }
    if (this.#bufferedBytes >= HIGH_WATER_BYTES) await this.flush();
  }

  /** Whether some bytes have yet to be written. */
  get hasUnwrittenBytes(): boolean {
    return this.#bufferedBytes > 0 || this.#writing !== undefined;
  }

  /** Begins to write all collected bytes. */
  startFlush(): void {
    if (this.#bufferedBytes > 0) this.#writing ??= this.#writeAll();
  }

  /**
   * Writes all collected bytes, and waits until that is done.
   *
   * @throws {Deno.errors.BrokenPipe} If the reader has closed the pipe.
   * @throws {CommandError} If standard output cannot be written.
   */
  async flush(): Promise<void> {
    this.startFlush();
    await this.#writing;
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  async #writeAll(): Promise<void> {
    try {
      while (this.#bufferedBytes > 0) {
        const chunk = concatBytes(this.#chunks);
        this.#chunks = [];
        this.#bufferedBytes = 0;
        await writeAll(Deno.stdout, chunk);
      }
    } catch (error) {
      const isBrokenPipe = error instanceof Deno.errors.BrokenPipe;
      this.#failure = {
        error: isBrokenPipe
          ? error
          : new CommandError(`cannot write to standard output: ${errorReason(error)}`, { cause: error }),
      };
      this.#onFailure();
    } finally {
      this.#writing = undefined;
    }
  }
}

/**
 * Writes to standard output at once.
 *
 * @param content bytes, or text that is written as UTF-8
 * @throws {Deno.errors.BrokenPipe} If the reader has closed the pipe.
 * @throws {CommandError} If standard output cannot be written.
 */
export async function print(content: Uint8Array | string): Promise<void> {
  const output = new BufferedStdout(() => {});
  await output.add(typeof content === "string" ? new TextEncoder().encode(content) : content);
  await output.flush();
}

/**
 * Writes a result to standard output, unbuffered. Ignores a broken pipe.
 *
 * @param content bytes, or text that is written as UTF-8
 * @throws {CommandError} If standard output cannot be written.
 */
export async function printResult(content: Uint8Array | string): Promise<void> {
  await print(content).catch(ignoreIf((error) => error instanceof Deno.errors.BrokenPipe));
}

/**
 * Writes all bytes to a standard stream. It waits while the stream is full: another process may have made the pipe
 * non-blocking.
 *
 * @throws {Error} If the bytes cannot be written.
 */
export async function writeAll(stream: Pick<typeof Deno.stdout, "write">, bytes: Uint8Array): Promise<void> {
  for (let written = 0; written < bytes.length;) {
    try {
      written += await stream.write(bytes.subarray(written));
    } catch (error) {
      if (!(error instanceof Deno.errors.WouldBlock)) throw error;
      await sleep(RETRY_DELAY_MS);
    }
  }
}
