/**
 * Runs slow tasks one after another, such as a listing of a million jobs. Callers that wait for the same task share its
 * result.
 *
 * @module
 */

/** Serializes tasks, and coalesces pending ones with the same key. */
export class SingleFlight {
  /** Resolves when all tasks so far have ended. */
  #ended: Promise<unknown> = Promise.resolve();
  /** Tasks that have yet to begin. Callers that come until then share them. */
  readonly #waiting = new Map<string, Promise<unknown>>();

  /**
   * Returns the result of a task that begins after this call.
   *
   * @param key names the task; each key belongs to one type of result
   * @param task runs unless another one with this key waits
   */
  get<Result>(key: string, task: () => Promise<Result>): Promise<Result> {
    const waiting = this.#waiting.get(key);
    // Each key belongs to one type.
    if (waiting !== undefined) return waiting as Promise<Result>;
    const result = this.inTurn(() => {
      this.#waiting.delete(key);
      return task();
    });
    this.#waiting.set(key, result);
    return result;
  }

  /** Runs a task that no caller shares, after all earlier ones. */
  inTurn<Result>(task: () => Promise<Result>): Promise<Result> {
    const done = this.#ended.then(task);
    this.#ended = done.catch(() => {});
    return done;
  }
}
