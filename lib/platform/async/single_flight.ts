/**
 * Runs slow tasks one after another, such as a listing of a million jobs. Callers that wait for the same task share its
 * result.
 *
 * @module
 */
import { runForAll } from "./fair_share.ts";

/** Serializes tasks, and coalesces pending ones with the same key. */
export class SingleFlight {
  /** Resolves when all tasks so far have ended. */
  #lastTask: Promise<unknown> = Promise.resolve();
  /** Tasks that have yet to begin. Callers that come until then share them. */
  readonly #pendingByKey = new Map<string, Promise<unknown>>();

  /**
   * Returns the result of a task that begins after this call.
   *
   * @param key names the task; each key belongs to one type of result
   * @param task runs unless another one with this key waits
   */
  runShared<Result>(key: string, task: () => Promise<Result>): Promise<Result> {
    const pending = this.#pendingByKey.get(key);
    // Each key belongs to one type.
    if (pending !== undefined) return pending as Promise<Result>;
    const result = this.runExclusive(() => {
      this.#pendingByKey.delete(key);
      return task();
    });
    this.#pendingByKey.set(key, result);
    return result;
  }

  /** Runs a task that no caller shares, after all earlier ones. */
  runExclusive<Result>(task: () => Promise<Result>): Promise<Result> {
    const done = runForAll(() => this.#lastTask.then(task));
    this.#lastTask = done.catch(() => {});
    return done;
  }
}
