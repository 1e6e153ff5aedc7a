/**
 * The pipe through which `ollie work` reads the standard output or the standard error of a command.
 *
 * @module
 */
import { waitAtMost } from "../../../platform/async/timers.ts";
import { errorReason } from "../../../platform/runtime/errors.ts";
import { logLine } from "../../output/failure.ts";
import type { ChildProcesses } from "./children.ts";
import { BLOCKED_AFTER_MS, type WriteStream } from "./standard_streams.ts";
import { type Descriptor, type EnvironmentEntry, openPipe } from "./system.ts";

/**
 * Time to read the remaining output once the command has ended, in milliseconds. A program that the command has left in
 * the background may keep the pipe open for ever.
 */
const DRAIN_TIMEOUT_MS = 1000;

/** A script that discards its input, from the moment when the pipe with the descriptor 3 is closed. */
const DISCARD_OUTPUT_SCRIPT = "cd /; exec >/dev/null 2>&1; read -r _ <&3; exec cat";

/** Returns a function that logs bytes, and writes them to a stream. */
export function createTee(write: WriteStream, log: (text: string) => void): WriteStream {
  let utf8: TextDecoder | undefined;
  return (bytes, signal) => {
    log((utf8 ??= new TextDecoder()).decode(bytes, { stream: true }));
    return write(bytes, signal);
  };
}

/** A pipe for output. It is not a file, which would grow without a limit, and which `>/dev/stderr` would truncate. */
export class OutputPipe implements Disposable {
  /** The write end, for the command. Disposing of the pipe closes only this end. */
  readonly writer: Descriptor;
  readonly #children: ChildProcesses;
  readonly #reader: Descriptor;
  readonly #reading: Promise<void>;
  readonly #stopCopying = new AbortController();
  #pendingWrite: void | Promise<void> = undefined;
  #onNextChunk: (() => void) | undefined;

  constructor(children: ChildProcesses, onChunk: (bytes: Uint8Array, signal: AbortSignal) => void | Promise<void>) {
    const [reader, writer] = openPipe();
    this.writer = writer;
    this.#children = children;
    this.#reader = reader;
    this.#reading = children.read(reader, (bytes) => {
      this.#onNextChunk?.();
      return this.#pendingWrite = onChunk(bytes, this.#stopCopying.signal);
    });
  }

  /** Waits until the bytes that are in the pipe now have been received. One read takes them all. */
  catchUp(): Promise<void> | undefined {
    if (!this.#reader.isOpen || this.#reader.countUnreadBytes() === 0) return undefined;
    return new Promise((resolve) => this.#onNextChunk = resolve);
  }

  /**
   * Waits for the output of a command that has exited.
   *
   * @param interrupted limits the wait for the reader of this process's output
   * @returns whether all output has been passed on
   */
  async drain(interrupted: Promise<unknown>): Promise<boolean> {
    const waitForWrite = async () => {
      const write = Promise.resolve(this.#pendingWrite).then(() => true);
      const limit = interrupted.then(() => waitAtMost(BLOCKED_AFTER_MS, write));
      if (!await Promise.race([write, limit])) this.#stopCopying.abort();
    };
    // Exclude the wait for a slow reader from the drain timeout. One more read empties the pipe.
    await waitForWrite();
    await waitAtMost(DRAIN_TIMEOUT_MS, this.#reading);
    await waitForWrite();
    return !this.#stopCopying.signal.aborted;
  }

  /** Starts a reader that takes over when this process exits. Otherwise SIGPIPE would kill a daemon of the command. */
  keepOpen(environment: readonly EnvironmentEntry[]): void {
    if (!this.#reader.isOpen) return;
    try {
      const [reader, writer] = openPipe();
      this.#reading.finally(() => writer[Symbol.dispose]());
      using exitPipe = reader;
      this.#children.start(["/bin/sh", "-c", DISCARD_OUTPUT_SCRIPT], environment, { 0: this.#reader, 3: exitPipe });
    } catch (error) {
      // Only warn: throwing would retry a job that has succeeded.
      logLine("ollie work", `cannot keep the output pipe open for a job's background process: ${errorReason(error)}`, {
        level: "warning",
      });
    }
  }

  [Symbol.dispose](): void {
    this.writer[Symbol.dispose]();
  }
}
