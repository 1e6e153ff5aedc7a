/**
 * Waits for file descriptors. The clients of a server, or the commands of a worker, may take all of them for a moment.
 *
 * @module
 */
import { isOutOfDescriptors } from "../runtime/errors.ts";
import { realTime } from "../time/clock.ts";

/** Time until another attempt, in milliseconds. */
const RETRY_INTERVAL_MS = 100;

/** Maximum time that a client of a server waits for a descriptor, in milliseconds. */
const RETRY_TIMEOUT_MS = 5000;

/**
 * Runs an operation, and retries it while it fails with `EMFILE` or `ENFILE`.
 *
 * @param shouldRetry whether to try again `@default {for five seconds}`
 * @throws what the operation throws, if it fails for another reason or the retries have ended
 */
export async function retryWhileOutOfDescriptors<Result>(
  operation: () => Promise<Result>,
  shouldRetry = createDeadlineCheck(),
): Promise<Result> {
  for (;;) {
    try {
      return await operation();
    } catch (error) {
      if (!isOutOfDescriptors(error) || !shouldRetry()) throw error;
    }
    await new Promise<void>((resolve) => realTime.setTimeout(resolve, RETRY_INTERVAL_MS));
  }
}

/** Returns a predicate that is true until the timeout expires. */
function createDeadlineCheck(): () => boolean {
  const deadline = realTime.now() + RETRY_TIMEOUT_MS;
  return () => realTime.now() < deadline;
}
