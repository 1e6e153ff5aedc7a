/**
 * Runs slow tasks one after another, such as a listing of a million jobs. Callers that wait for the same task share its
 * result.
 *
 * @module
 */
import { runForAll } from "./fair_share.ts";
import { Semaphore } from "./semaphore.ts";

/** Serializes tasks, and coalesces pending ones with the same key. */
export class SingleFlight {
  /** Resolves when all tasks so far have ended. */
  #lastTask: Promise<unknown> = Promise.resolve();
  /** Tasks that have yet to begin. Callers that come until then share them. */
  readonly #pendingByKey = new Map<string, { result?: Promise<unknown> }>();

  /**
   * Returns the result of a task that begins after this call.
   *
   * @param key names the task; each key belongs to one type of result
   * @param task the task to run, unless one with this key is already waiting
   */
  runShared<Result>(key: string, task: () => Promise<Result>): Promise<Result> {
    const pending = this.#pendingByKey.get(key) ?? {};
    this.#pendingByKey.set(key, pending);
    // Each caller queues, since the first one need not have the first turn.
    return this.runExclusive(() => {
      if (pending.result === undefined) this.#pendingByKey.delete(key);
      // Each key belongs to one type.
      return (pending.result ??= task()) as Promise<Result>;
    });
  }

  /** Runs a task that no caller shares, after all earlier ones. */
  runExclusive<Result>(task: () => Promise<Result>): Promise<Result> {
    const done = this.#lastTask.then(task);
    this.#lastTask = done.catch(() => {});
    return done;
  }
}

/** A {@linkcode SingleFlight} for the clients of a server. Their accounts take turns, and none holds up a task. */
export class FairSingleFlight extends SingleFlight {
  readonly #mutex = new Semaphore(1);

  override runExclusive<Result>(task: () => Promise<Result>): Promise<Result> {
    return this.#mutex.run(() => runForAll(task));
  }
}
