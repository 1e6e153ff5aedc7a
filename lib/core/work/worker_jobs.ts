/**
 * The jobs of one worker, as its caller reads them.
 *
 * @module
 */
import { type Log, logToConsole } from "../../platform/runtime/callbacks.ts";
import { realTime } from "../../platform/time/clock.ts";
import type { PendingRead } from "../bus/subscription/subscription.ts";
import { isExpired } from "../event/headers.ts";
import { isLost, type RawJob } from "./job.ts";
import type { Jobs, RawWorkOptions } from "./work.ts";

/** Maximum time to release the jobs of a worker that leaves, in milliseconds. Then it counts as dead. */
export const LEAVE_TIMEOUT_MS = 5000;

/** The answer to a job that the caller has left unanswered. Its code may still run, so `retry` would not do. */
const UNANSWERED = { type: "abandon", reason: "the loop over the jobs ended before it acknowledged this job" } as const;

const DONE = { done: true, value: undefined } as const;

/** The methods of a group that {@linkcode WorkerJobs} needs. */
export interface JobSource {
  /** Adds the worker to the group. It is called after the constructor has returned. */
  join(): Promise<void>;
  /** Called when the number of jobs that the worker waits for has changed. */
  onDemand(): void;
  /** Releases the jobs of the worker and removes it from the group. */
  leave(): Promise<void>;
}

/** Hands jobs to the calls of `next()`, in the order of the calls. */
export class WorkerJobs implements Jobs {
  readonly ready: Promise<void>;
  countSpareCapacity: (() => number) | undefined;
  notice: string | undefined;
  onIdle: (() => void) | undefined;
  readonly #source: JobSource;
  /** The jobs that the caller has received, unless it is a proxy. Some of them may have ended. */
  #handedOut: RawJob[] | undefined;
  /** The length of that list at which those are removed. It doubles, since a batch may have thousands of jobs. */
  #sweepLength = 0;
  #isIdle = false;
  #isBlocked = false;
  readonly #prefetched: RawJob[] = [];
  readonly #pendingReads: PendingRead<RawJob>[] = [];
  readonly #cancelled = new AbortController();
  /** Aborted when the worker is cancelled or has failed. */
  readonly signal = this.#cancelled.signal;
  readonly #callerSignal: AbortSignal | undefined;
  /** Cancels the worker. A failure to release its jobs has no caller that could handle it. */
  readonly #cancel = (): void => void this.return().catch(() => {});
  #failure: { readonly error: unknown } | undefined;
  #leaving: Promise<void> | undefined;

  constructor(source: JobSource, { signal, proxy }: RawWorkOptions) {
    if (!proxy) this.#handedOut = [];
    this.#source = source;
    this.ready = Promise.resolve().then(() => source.join());
    // A failure reaches next(), too.
    this.ready.catch((error) => this.fail(error));
    this.#callerSignal = signal;
    // Defer the cancellation: the caller has yet to finish constructing the source.
    if (signal?.aborted) realTime.queueMicrotask(this.#cancel);
    else signal?.addEventListener("abort", this.#cancel, { once: true });
  }

  get demand(): number {
    return this.#pendingReads.length;
  }

  get isIdle(): boolean {
    return this.#isIdle;
  }

  get isBlocked(): boolean {
    return this.#isIdle && this.#isBlocked;
  }

  /** Records that the group has no further job ready. */
  markIdle(isBlocked = false): void {
    if (this.#isIdle && this.#isBlocked === isBlocked) return;
    this.#isIdle = true;
    this.#isBlocked = isBlocked;
    if (this.demand > 0) this.onIdle?.();
  }

  withdrawDemand(): void {
    for (const pendingRead of this.#pendingReads.splice(0)) pendingRead.resolve(DONE);
    this.#source.onDemand();
  }

  get hasPrefetched(): boolean {
    return this.#prefetched.length > 0;
  }

  /** Logs and keeps the {@linkcode notice} of a join, if there is one. */
  reportNotice(notice: string | undefined, log: Log = logToConsole): void {
    this.notice = notice;
    if (notice !== undefined) log(notice);
  }

  /** Keeps a job for a later `next()`. Call it in the same task as the `deliver` that has met the demand. */
  addPrefetched(job: RawJob): void {
    if (!this.signal.aborted) this.#prefetched.push(job);
  }

  /** Hands a job to the oldest pending `next()`. Without one, or if the job has expired, it releases the job. */
  deliver(job: RawJob): void {
    // The group releases the jobs of a worker that leaves.
    if (this.signal.aborted) return;
    const pendingRead = isExpired(job) ? undefined : this.#pendingReads.shift();
    if (pendingRead !== undefined) pendingRead.resolve(this.#handOut(job));
    else job.release().catch((error) => this.fail(error));
  }

  #handOut(job: RawJob): IteratorResult<RawJob, undefined> {
    this.#isIdle = false;
    if (this.#handedOut !== undefined && this.#handedOut.push(job) > this.#sweepLength) {
      this.#handedOut = this.#handedOut.filter((other) => other.answer === undefined && !isLost(other));
      this.#sweepLength = 2 * this.#handedOut.length;
    }
    return { done: false, value: job };
  }

  /** Ends the worker with an error. No job has caused that, so the attempts do not count. */
  fail(error: unknown): void {
    if (this.#leaving !== undefined || this.#failure !== undefined) return;
    const pendingRead = this.#pendingReads.shift();
    if (pendingRead === undefined) this.#failure = { error };
    else pendingRead.reject(error);
    this.#handedOut = undefined;
    this.#cancel();
  }

  next(): Promise<IteratorResult<RawJob, undefined>> {
    if (this.#failure !== undefined) {
      const { error } = this.#failure;
      this.#failure = undefined;
      return Promise.reject(error);
    }
    if (this.#leaving !== undefined) return Promise.resolve(DONE);
    for (let job; (job = this.#prefetched.shift()) !== undefined;) {
      if (!isExpired(job)) return Promise.resolve(this.#handOut(job));
      // The group's next claim ends the job.
      job.release().catch((error) => this.fail(error));
    }
    return new Promise((resolve, reject) => {
      this.#pendingReads.push({ resolve, reject });
      this.#source.onDemand();
      if (this.#isIdle) this.onIdle?.();
    });
  }

  async return(): Promise<IteratorResult<RawJob, undefined>> {
    this.#leaving ??= this.#leave();
    await this.#leaving;
    return DONE;
  }

  async #leave(): Promise<void> {
    this.#callerSignal?.removeEventListener("abort", this.#cancel);
    for (const pendingRead of this.#pendingReads.splice(0)) pendingRead.resolve(DONE);
    this.#prefetched.length = 0;
    this.#cancelled.abort();
    // The group records these answers before the worker leaves. If it cannot, it treats the jobs as all others.
    for (const job of this.#handedOut ?? []) if (job.answer === undefined) job.perform(UNANSWERED).catch(() => {});
    await this.#source.leave();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}
