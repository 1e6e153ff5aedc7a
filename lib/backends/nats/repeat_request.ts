/**
 * Repeats a request until a cluster answers. A cluster drops requests without a word while it elects a leader, and the
 * client's timeout is about as long as an election. So waiting for that timeout would double the stall.
 *
 * @module
 */
import { waitAtMost } from "../../platform/async/timers.ts";
import { realTime } from "../../platform/time/clock.ts";
import { NoLeaderError } from "./cluster.ts";
import { errors } from "./library.ts";

/** Time after which an unanswered request may be lost, and a refused one is sent again, in milliseconds. */
export const REPEAT_INTERVAL_MS = 500;

/** Options of {@linkcode repeatRequest}. */
export interface RepeatOptions {
  /** Maximum time for all attempts, in milliseconds. */
  readonly timeoutMs: number;
  /** Whether another attempt may succeed after an error. */
  readonly isTemporary: (error: unknown) => boolean;
  /**
   * Whether to repeat the last attempt although it has not failed. It is called after each interval without an answer,
   * and the next attempt waits for its result.
   */
  readonly isLost: () => boolean | Promise<boolean>;
  /** Whether the caller still needs the answer. `@default {() => true}` */
  readonly shouldRetry?: () => boolean;
}

/** The option of a request that costs the server less than finding out whether it is lost. */
export const CHEAP: Pick<RepeatOptions, "isLost"> = { isLost: () => true };

/**
 * Sends an idempotent request, and returns the first answer to any attempt.
 *
 * @throws {Error} The first error that is not temporary. At the end, the last refusal, or else a `NoLeaderError`.
 */
export async function repeatRequest<Result>(send: () => Promise<Result>, options: RepeatOptions): Promise<Result> {
  const { timeoutMs, isTemporary, isLost, shouldRetry = () => true } = options;
  const deadline = realTime.now() + timeoutMs;
  const answer = Promise.withResolvers<Result>();
  let isAnswered = false;
  const answered = Promise.allSettled([answer.promise]).then(() => isAnswered = true);
  let refusal: unknown;
  for (;;) {
    let needsRepeat = false;
    send().then(answer.resolve, (error) => {
      if (!isTemporary(error)) return answer.reject(error);
      needsRepeat = true;
      if (!(error instanceof errors.TimeoutError)) refusal = error;
    });
    const checkLoss = async () => {
      if (await isLost()) needsRepeat = true;
    };
    do {
      await waitAtMost(REPEAT_INTERVAL_MS, answered);
      if (!isAnswered) await waitAtMost(Math.max(0, deadline - realTime.now()), Promise.race([answered, checkLoss()]));
      if (isAnswered) return await answer.promise;
      if (realTime.now() >= deadline || !shouldRetry()) throw refusal ?? new NoLeaderError();
    } while (!needsRepeat);
  }
}
