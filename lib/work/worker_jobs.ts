/**
 * The jobs of one worker, as its caller reads them.
 *
 * @module
 */
import type { Job } from "../bus/job.ts";
import type { Timer } from "../bus/event/time.ts";
import type { Jobs } from "../bus/work.ts";

/** Maximum time to give back the jobs of a worker that leaves, in milliseconds. Then it counts as vanished. */
export const LEAVE_MS = 5000;

/** Time for which a job waits for a call of `next()`, in milliseconds. */
const AHEAD_MS = 10;

/** A call of `next()` that waits for a job. */
interface Reader {
  resolve(result: IteratorResult<Job, undefined>): void;
  reject(error: unknown): void;
}

/** The methods of a group that {@linkcode WorkerJobs} needs. */
export interface JobSource {
  /** Resolves once the worker belongs to the group. */
  readonly joined: Promise<void>;
  /** Is called when the worker waits for one more job. */
  wanted(): void;
  /** Gives back the jobs of the worker and removes it from the group. */
  leave(): Promise<void>;
}

/** Hands jobs to the calls of `next()`, in the order of the calls. */
export class WorkerJobs implements Jobs {
  readonly ready: Promise<void>;
  readonly #source: JobSource;
  readonly #readers: Reader[] = [];
  readonly #cancelled = new AbortController();
  readonly #signal: AbortSignal | undefined;
  readonly #abort = (): void => this.#cancel();
  /** A job that came before the call of `next()` that takes it, and the timer that gives the job back. */
  #ahead: { readonly job: Job; readonly timer: Timer } | undefined;
  #failure: { readonly error: unknown } | undefined;
  #left: Promise<void> | undefined;

  /**
   * @param source the group
   * @param signal cancels the worker
   */
  constructor(source: JobSource, signal: AbortSignal | undefined) {
    this.#source = source;
    this.ready = source.joined;
    // A failure reaches next(), too.
    this.ready.catch((error) => this.fail(error));
    this.#signal = signal;
    // The source is complete only after this turn.
    if (signal?.aborted) queueMicrotask(this.#abort);
    else signal?.addEventListener("abort", this.#abort, { once: true });
  }

  /** Number of jobs that the worker waits for. */
  get wanted(): number {
    return this.#readers.length;
  }

  /** Aborted when the worker has no jobs any more. */
  get signal(): AbortSignal {
    return this.#cancelled.signal;
  }

  /** Hands a job to the first call that waits, or to the next one if that comes soon. */
  deliver(job: Job): void {
    // The group gives back the jobs of a worker that leaves.
    if (this.#left !== undefined) return;
    const reader = this.#readers.shift();
    if (reader !== undefined) return reader.resolve({ done: false, value: job });
    if (this.#ahead !== undefined) return this.#release(job);
    const timer = setTimeout(() => {
      this.#ahead = undefined;
      this.#release(job);
    }, AHEAD_MS);
    this.#ahead = { job, timer };
  }

  #release(job: Job): void {
    job.release().catch((error) => this.fail(error));
  }

  /** Ends the worker with an error. */
  fail(error: unknown): void {
    if (this.#left !== undefined || this.#failure !== undefined) return;
    const reader = this.#readers.shift();
    if (reader === undefined) this.#failure = { error };
    else reader.reject(error);
    this.#cancel();
  }

  /** Cancels the worker. A failure to give back its jobs has no caller that could handle it. */
  #cancel(): void {
    this.return().catch(() => {});
  }

  next(): Promise<IteratorResult<Job, undefined>> {
    if (this.#failure !== undefined) {
      const { error } = this.#failure;
      this.#failure = undefined;
      return Promise.reject(error);
    }
    if (this.#left !== undefined) return Promise.resolve({ done: true, value: undefined });
    if (this.#ahead !== undefined) {
      const { job, timer } = this.#ahead;
      clearTimeout(timer);
      this.#ahead = undefined;
      return Promise.resolve({ done: false, value: job });
    }
    return new Promise((resolve, reject) => {
      this.#readers.push({ resolve, reject });
      this.#source.wanted();
    });
  }

  async return(): Promise<IteratorResult<Job, undefined>> {
    this.#left ??= this.#leave();
    await this.#left;
    return { done: true, value: undefined };
  }

  async #leave(): Promise<void> {
    this.#signal?.removeEventListener("abort", this.#abort);
    for (let reader; (reader = this.#readers.shift()) !== undefined;) reader.resolve({ done: true, value: undefined });
    clearTimeout(this.#ahead?.timer);
    this.#ahead = undefined;
    this.#cancelled.abort();
    await this.#source.leave();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}
