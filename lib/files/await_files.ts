/**
 * Waits for file descriptors. The clients of a server, or the commands of a worker, may take all of them for a moment.
 *
 * @module
 */
import { isOutOfFiles } from "../runtime/errors.ts";

/** Time until another attempt, in milliseconds. */
const RETRY_MS = 100;

/** Maximum time that a client of a server waits for a descriptor, in milliseconds. */
const MAX_MS = 5000;

/**
 * Runs an operation, and retries it while it fails with `EMFILE` or `ENFILE`.
 *
 * @param step the operation
 * @param isWanted whether to try again `@default {for five seconds}`
 * @returns the result of the operation
 * @throws what the operation throws, if it fails for another reason or the retries have ended
 */
export async function awaitFiles<Result>(step: () => Promise<Result>, isWanted = forSeconds()): Promise<Result> {
  for (;;) {
    try {
      return await step();
    } catch (error) {
      if (!isOutOfFiles(error) || !isWanted()) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/** Returns a predicate that is true until the timeout expires. */
function forSeconds(): () => boolean {
  const end = performance.now() + MAX_MS;
  return () => performance.now() < end;
}
