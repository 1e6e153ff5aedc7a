/**
 * Collects the jobs of a worker into batches. The group hands out each job by its usual rules. So a batch has only jobs
 * that may run at the same time, and each of them has its own lease.
 *
 * A batch that fills at once begins at once. The jobs of any other are held, so that they obey a pause or a cancellation.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { MAX_TIMER_MS, programTime, realTime } from "../../platform/time/clock.ts";
import { MAX_PAYLOAD_BYTES } from "../event/limits.ts";
import type { RawJob } from "./job.ts";
import { type Jobs, MAX_WORKER_JOBS, type WorkerSettings } from "./work.ts";

/** Default time for which the first job of a batch waits for others, in milliseconds. */
const DEFAULT_BATCH_WAIT_MS = 1000;

/** Bytes of payloads at which a batch is full. */
const MAX_BATCH_BYTES = MAX_PAYLOAD_BYTES;

/** Maximum number of jobs that are asked for at once. Their sizes are unknown until they arrive. */
const MAX_REQUESTED_JOBS = 128;

/** The limits of a worker's batches. */
export interface BatchLimits {
  /** Maximum number of jobs in a batch. */
  readonly size: number;
  /** Maximum time for which a job waits for others, in milliseconds. `@default {1000}` */
  readonly waitMs?: number | undefined;
}

/** The worker of a {@linkcode BatchCollector}. */
export interface BatchReceiver {
  /** Aborted when the worker begins to close. It then receives each job at once, so that it can release it. */
  readonly closing: AbortSignal;
  onBatch(jobs: readonly RawJob[]): void;
  /** Takes a job that must run alone, while no slot is free. */
  onSurplus(job: RawJob): void;
  /** Called when the worker was cancelled. */
  onEnd(): void;
  onError(error: unknown): void;
}

/** @throws {BusError} If a worker would hold more jobs than a hub allows. */
export function checkBatchLimits(group: string, { size }: BatchLimits, concurrency = 1): void {
  if (size * concurrency <= MAX_WORKER_JOBS) return;
  throw new BusError(
    "invalid",
    `cannot work on the group ${group} with ${concurrency} × ${size} jobs at once: a worker holds ` +
      `${MAX_WORKER_JOBS} at most; use smaller batches, or several workers`,
  );
}

/**
 * Returns the settings with which a worker of batches joins its group. A kill costs each job of a batch an attempt,
 * also the good ones. So the group must allow a second attempt, which runs alone. The worker still applies the
 * user's `retries` to the failures that it sees.
 */
export function toBatchSettings<Settings extends WorkerSettings>(settings: Settings): Settings {
  return settings.retries === 0 ? { ...settings, retries: 1 } : settings;
}

/** Passes a batch to its worker for each call of {@linkcode addSlot}. */
export class BatchCollector {
  readonly #jobs: Jobs;
  readonly #limits: BatchLimits;
  readonly #receiver: BatchReceiver;
  readonly #collected: RawJob[] = [];
  #collectedBytes = 0;
  /** The largest payload since the last batch began; `undefined` before the first job. */
  #largestBytes: number | undefined;
  #freeSlots = 0;
  #requestedCount = 0;
  /** Number of jobs that may be asked for at once. It grows while they can join a batch. */
  #window = 1;
  #withdrawalCount = 0;
  #drainCount = 0;
  #cancelWait: (() => void) | undefined;
  #hasWaited = false;
  #isUpdateScheduled = false;

  constructor(jobs: Jobs, limits: BatchLimits, receiver: BatchReceiver) {
    this.#jobs = jobs;
    this.#limits = limits;
    this.#receiver = receiver;
    jobs.onIdle = this.#scheduleUpdate;
    receiver.closing.addEventListener("abort", () => this.#update());
  }

  /** Whether jobs wait for their batch. */
  get hasJobs(): boolean {
    return this.#collected.length > 0;
  }

  /** Asks for one more batch. */
  addSlot(): void {
    this.#freeSlots++;
    this.#update();
  }

  /** Begins each batch as soon as no further job is ready, until the result is called. */
  beginDrain(): () => void {
    this.#drainCount++;
    this.#scheduleUpdate();
    return () => void this.#drainCount--;
  }

  /** Updates once for all jobs that have arrived together. */
  readonly #scheduleUpdate = (): void => {
    if (this.#isUpdateScheduled) return;
    this.#isUpdateScheduled = true;
    realTime.queueMicrotask(() => {
      this.#isUpdateScheduled = false;
      this.#update();
    });
  };

  #update(): void {
    const { closing } = this.#receiver;
    while (closing.aborted ? this.hasJobs : this.#freeSlots > 0 && this.#isFull) this.#begin(this.#takeBatch());
    if (this.hasJobs && (this.#freeSlots === 0 || this.#hasWaited || this.#isIdle)) {
      for (const job of this.#collected) if (!job.isHeld) job.hold();
      if (this.#freeSlots > 0 && !this.#mayGrow) this.#begin(this.#takeBatch());
    }
    if (this.#freeSlots > 0 && !closing.aborted) this.#requestJobs();
    else this.#withdrawRequests();
  }

  #begin(jobs: readonly RawJob[]): void {
    this.#freeSlots--;
    this.#receiver.onBatch(jobs);
  }

  get #isFull(): boolean {
    return this.#collected.length >= this.#limits.size || this.#collectedBytes >= MAX_BATCH_BYTES;
  }

  get #isIdle(): boolean {
    // Until the counts are equal, some jobs are on their way from the source to this collector.
    return this.#jobs.isIdle === true && this.#jobs.demand === this.#requestedCount;
  }

  /** Whether to wait for further jobs, while the group has none ready. */
  get #mayGrow(): boolean {
    return !this.#hasWaited && this.#drainCount === 0 && !this.#jobs.isBlocked;
  }

  #takeBatch(): RawJob[] {
    let count = 0;
    let bytes = 0;
    this.#largestBytes = 0;
    for (const { payload } of this.#collected) {
      if (count === this.#limits.size || bytes >= MAX_BATCH_BYTES) break;
      count++;
      bytes += payload.length;
      this.#largestBytes = Math.max(this.#largestBytes, payload.length);
    }
    this.#collectedBytes -= bytes;
    const batch = this.#collected.splice(0, count);
    // The jobs that remain keep the time of their wait.
    if (this.#collected.length === 0) this.#endWait();
    return batch;
  }

  #endWait(): void {
    this.#cancelWait?.();
    this.#cancelWait = undefined;
    this.#hasWaited = false;
  }

  /** Asks for as many jobs as the next batch probably has room for. */
  #requestJobs(): void {
    const roomInBytes = MAX_BATCH_BYTES - this.#collectedBytes;
    const count = Math.min(
      this.#limits.size - this.#collected.length,
      Math.ceil(roomInBytes / (this.#largestBytes ?? roomInBytes)),
      this.#window,
    );
    const withdrawals = this.#withdrawalCount;
    for (; this.#requestedCount < count; this.#requestedCount++) {
      this.#jobs.next().then(({ value: job }) => {
        if (job !== undefined) this.#add(job);
        else if (withdrawals === this.#withdrawalCount) this.#receiver.onEnd();
      }, this.#receiver.onError);
    }
  }

  /** Leaves further jobs to other workers, while this one cannot begin them. */
  #withdrawRequests(): void {
    if (!this.#jobs.demand || this.#jobs.withdrawDemand === undefined) return;
    this.#withdrawalCount++;
    this.#requestedCount -= this.#jobs.demand;
    this.#jobs.withdrawDemand();
  }

  #add(job: RawJob): void {
    this.#requestedCount--;
    this.#largestBytes = Math.max(this.#largestBytes ?? 0, job.payload.length);
    if (job.attempt > 1) {
      // A job that has failed runs alone, since it would probably fail a batch or kill its worker. It must not wait
      // here, where no other worker can take it.
      this.#window = 1;
      if (this.#freeSlots > 0) this.#begin([job]);
      else this.#receiver.onSurplus(job);
    } else {
      this.#window = Math.min(this.#window + 1, MAX_REQUESTED_JOBS);
      this.#collected.push(job);
      this.#collectedBytes += job.payload.length;
      this.#cancelWait ??= programTime.startTimeout(() => {
        this.#hasWaited = true;
        this.#update();
      }, Math.min(this.#limits.waitMs ?? DEFAULT_BATCH_WAIT_MS, MAX_TIMER_MS));
    }
    // A worker that closes must have the job before it leaves its group, or the attempt would count.
    if (this.#receiver.closing.aborted) this.#update();
    else this.#scheduleUpdate();
  }
}
