/**
 * Runs the long synchronous work of a client in its turns. `steps.ts` defines such work.
 *
 * @module
 */
import { isTurnOver, waitForTurn } from "./fair_share.ts";
import { endLongStep, SHORT_STEPS_PER_LONG, type Steps } from "./steps.ts";

/** Suspends the task if its turn is over. Use it before a step that takes a millisecond. */
export function* endExpiredTurn(): Steps {
  // A long step includes the next deadline check of `runInTurn`.
  if (isTurnOver()) yield* endLongStep();
}

/**
 * Runs a new or suspended task until its turn is over. A task of a few steps finishes in any case.
 *
 * @param shouldSuspend called after every few steps
 * @returns whether the task has finished
 */
export function runInTurn(task: Steps, shouldSuspend = isTurnOver): boolean {
  for (let steps = 1; !task.next().done; steps++) {
    if (steps % SHORT_STEPS_PER_LONG === 0 && shouldSuspend()) return false;
  }
  return true;
}

/**
 * Yields, then runs a new or suspended task to completion in turns.
 *
 * @param shouldContinue called before each turn; returning `false` cancels the task
 */
export async function finishInTurns(task: Steps, shouldContinue: () => boolean): Promise<void> {
  do await waitForTurn(); while (shouldContinue() && !runInTurn(task));
}
