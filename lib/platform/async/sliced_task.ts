/**
 * Runs the long synchronous work of a client in its turns. A generator costs less for each step than an `await` does.
 *
 * @module
 */
import { isTurnOver, waitForTurn } from "./fair_share.ts";

/** A task that yields after each step of a few microseconds, so that it can be suspended. */
export type SlicedTask<Result = void> = Generator<undefined, Result>;

/** Number of steps between two deadline checks. */
const STEPS_PER_CLOCK_CHECK = 32;

/** Suspends the task if its turn is over. Use it before a step that takes a millisecond. */
export function* endExpiredTurn(): SlicedTask {
  if (!isTurnOver()) return;
  // Empty steps force the next deadline check of `runInTurn`.
  for (let steps = 0; steps < STEPS_PER_CLOCK_CHECK; steps++) yield;
}

/**
 * Runs a new or suspended task until its turn is over. A task of a few steps finishes in any case.
 *
 * @param shouldSuspend called after every few steps
 * @returns whether the task has finished
 */
export function runInTurn(task: SlicedTask, shouldSuspend = isTurnOver): boolean {
  for (let steps = 1; !task.next().done; steps++) {
    if (steps % STEPS_PER_CLOCK_CHECK === 0 && shouldSuspend()) return false;
  }
  return true;
}

/**
 * Yields, then runs a new or suspended task to completion in turns.
 *
 * @param shouldContinue called before each turn; returning `false` cancels the task
 */
export async function finishSlicedTask(task: SlicedTask, shouldContinue: () => boolean): Promise<void> {
  do await waitForTurn(); while (shouldContinue() && !runInTurn(task));
}
