/**
 * Waits for file descriptors. The clients of a server, or the commands of a worker, may take all of them for a moment.
 *
 * @module
 */
import { isOutOfFiles } from "../runtime/errors.ts";

/** Time until another attempt, in milliseconds. */
const RETRY_MS = 100;

/** Maximum time that a client of a server waits for them, in milliseconds. */
const MAX_MS = 5000;

/**
 * Does a step, and does it again while this process has too many open files.
 *
 * @param step the step
 * @param isWanted whether to try again `@default {for five seconds}`
 * @returns the result of the step
 * @throws what the step throws, if it fails for another reason or no other attempt is wanted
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

/** Returns a function that returns whether the next five seconds have yet to pass. */
function forSeconds(): () => boolean {
  const end = performance.now() + MAX_MS;
  return () => performance.now() < end;
}
