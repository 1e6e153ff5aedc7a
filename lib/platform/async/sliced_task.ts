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
export function* endExpiredSlice(): SlicedTask {
  if (!isTurnOver()) return;
  // Empty steps force the runner's next deadline check.
  for (let steps = 0; steps < STEPS_PER_CLOCK_CHECK; steps++) yield;
}

/**
 * Runs a task until its turn is over.
 *
 * @param task a new or suspended task
 * @returns whether the task has finished
 */
export function runTimeSlice(task: SlicedTask): boolean {
  do {
    if (runFewSteps(task)) return true;
  } while (!isTurnOver());
  return false;
}

/**
 * Runs a few steps of a task without reading the clock. These suffice for most clients.
 *
 * @param task a new or suspended task
 * @returns whether the task has finished
 */
export function runFewSteps(task: SlicedTask): boolean {
  for (let steps = 0; steps < STEPS_PER_CLOCK_CHECK; steps++) {
    if (task.next().done) return true;
  }
  return false;
}

/**
 * Yields, then runs a task to completion in turns.
 *
 * @param task a new or suspended task
 * @param shouldContinue whether to continue
 */
export async function finishSlicedTask(task: SlicedTask, shouldContinue: () => boolean): Promise<void> {
  do await waitForTurn(); while (shouldContinue() && !runTimeSlice(task));
}

/**
 * Runs the sliced tasks of a server, and cancels them when the server closes.
 */
export class SlicedTaskRunner {
  readonly #unfinished = new Set<Promise<void>>();
  #closed = false;

  /**
   * Yields, then runs a task to completion in turns, unless the server closes.
   *
   * @param task a new or suspended task
   * @param shouldContinue whether to continue
   */
  async finish(task: SlicedTask, shouldContinue = () => true): Promise<void> {
    const finished = finishSlicedTask(task, () => !this.#closed && shouldContinue());
    this.#unfinished.add(finished);
    await finished;
    this.#unfinished.delete(finished);
  }

  /** Cancels the tasks. Resolves when all have stopped. */
  async close(): Promise<void> {
    this.#closed = true;
    await Promise.all(this.#unfinished);
  }
}
