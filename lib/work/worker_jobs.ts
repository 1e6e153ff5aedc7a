/**
 * The jobs of one worker, as its caller reads them.
 *
 * @module
 */
import type { Job } from "./job.ts";
import type { Jobs } from "./work.ts";

/** Maximum time to release the jobs of a worker that leaves, in milliseconds. Then it counts as dead. */
export const LEAVE_MS = 5000;

const DONE = { done: true, value: undefined } as const;

/** A call of `next()` that waits for a job. */
interface Reader {
  resolve(result: IteratorResult<Job, undefined>): void;
  reject(error: unknown): void;
}

/** The methods of a group that {@linkcode WorkerJobs} needs. */
export interface JobSource {
  /** Adds the worker to the group. It is called after the constructor has returned. */
  join(): Promise<void>;
  /** Is called when the worker waits for one more job. */
  wanted(): void;
  /** Releases the jobs of the worker and removes it from the group. */
  leave(): Promise<void>;
}

/** Hands jobs to the calls of `next()`, in the order of the calls. */
export class WorkerJobs implements Jobs {
  readonly ready: Promise<void>;
  readonly #source: JobSource;
  readonly #readers: Reader[] = [];
  readonly #cancelled = new AbortController();
  /** Aborted when the worker has no jobs any more. */
  readonly signal = this.#cancelled.signal;
  readonly #signal: AbortSignal | undefined;
  /** Cancels the worker. A failure to release its jobs has no caller that could handle it. */
  readonly #cancel = (): void => void this.return().catch(() => {});
  #failure: { readonly error: unknown } | undefined;
  #left: Promise<void> | undefined;

  /**
   * @param source the group
   * @param signal cancels the worker
   */
  constructor(source: JobSource, signal: AbortSignal | undefined) {
    this.#source = source;
    this.ready = Promise.resolve().then(() => source.join());
    // A failure reaches next(), too.
    this.ready.catch((error) => this.fail(error));
    this.#signal = signal;
    // The caller has yet to finish constructing the source.
    if (signal?.aborted) queueMicrotask(this.#cancel);
    else signal?.addEventListener("abort", this.#cancel, { once: true });
  }

  /** Number of jobs that the worker waits for. */
  get wanted(): number {
    return this.#readers.length;
  }

  /** Hands a job to the oldest pending `next()`. Without one, it releases the job. */
  deliver(job: Job): void {
    // The group releases the jobs of a worker that leaves.
    if (this.signal.aborted) return;
    const reader = this.#readers.shift();
    if (reader !== undefined) reader.resolve({ done: false, value: job });
    else job.release().catch((error) => this.fail(error));
  }

  /** Ends the worker with an error. */
  fail(error: unknown): void {
    if (this.#left !== undefined || this.#failure !== undefined) return;
    const reader = this.#readers.shift();
    if (reader === undefined) this.#failure = { error };
    else reader.reject(error);
    this.#cancel();
  }

  next(): Promise<IteratorResult<Job, undefined>> {
    if (this.#failure !== undefined) {
      const { error } = this.#failure;
      this.#failure = undefined;
      return Promise.reject(error);
    }
    if (this.#left !== undefined) return Promise.resolve(DONE);
    return new Promise((resolve, reject) => {
      this.#readers.push({ resolve, reject });
      this.#source.wanted();
    });
  }

  async return(): Promise<IteratorResult<Job, undefined>> {
    this.#left ??= this.#leave();
    await this.#left;
    return DONE;
  }

  async #leave(): Promise<void> {
    this.#signal?.removeEventListener("abort", this.#cancel);
    for (const reader of this.#readers.splice(0)) reader.resolve(DONE);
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
