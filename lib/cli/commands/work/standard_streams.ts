/**
 * The standard output and standard error of `ollie work`, which its commands and its log share. If no program reads
 * them, the worker must still end its commands and record their attempts.
 *
 * @module
 */
import { waitAtMost } from "../../../platform/async/timers.ts";
import { formatLogLine, setLogWriter } from "../../output/failure.ts";
import { writeAll } from "../../output/stdout.ts";

/** Time after which an unfinished write shows that a stream has no active reader, in milliseconds. */
export const BLOCKED_AFTER_MS = 1000;

/** Maximum number of writes that wait for a stream. Only the log can reach it, since each command waits for its own. */
const MAX_QUEUED_WRITES = 10_000;

/**
 * Writes to a standard stream. It ignores errors, since a job continues if the reader has closed the stream. The signal
 * ends the wait, and drops the bytes unless their write has begun.
 */
export type WriteStream = (bytes: Uint8Array, signal?: AbortSignal) => Promise<void>;

/** Performs one write at a time, since a write that Deno has begun cannot be cancelled. */
function queueWrites(stream: Pick<typeof Deno.stdout, "write">): WriteStream {
  const queue = new Map<() => void, Uint8Array>();
  let writing: Promise<void> | undefined;
  async function writeQueue(): Promise<void> {
    for (const [finish, bytes] of queue) await writeAll(stream, bytes).then(finish, finish);
    writing = undefined;
  }
  return (bytes, signal) =>
    new Promise((resolve) => {
      const finish = () => {
        signal?.removeEventListener("abort", finish);
        queue.delete(finish);
        resolve();
      };
      if (signal?.aborted || queue.size === MAX_QUEUED_WRITES) return resolve();
      signal?.addEventListener("abort", finish);
      queue.set(finish, bytes);
      writing ??= writeQueue();
    });
}

/** Writes to the standard output of this process. */
export const writeStdout = queueWrites(Deno.stdout);
/** Writes to the standard error of this process. */
export const writeStderr = queueWrites(Deno.stderr);

/** Queues the log of this thread until the result is disposed of. `console.error` would block it on a full pipe. */
export function logWithoutBlocking(): AsyncDisposable {
  let lastWrite = Promise.resolve();
  setLogWriter((...entry) => lastWrite = writeStderr(new TextEncoder().encode(`${formatLogLine(...entry)}\n`)));
  return { [Symbol.asyncDispose]: () => waitAtMost(BLOCKED_AFTER_MS, lastWrite).then(() => setLogWriter()) };
}
