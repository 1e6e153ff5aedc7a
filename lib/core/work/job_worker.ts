/**
 * Workers that take the jobs of a group and pass each, or each batch, to a function. The typed bus and `ollie work` share them.
 *
 * @module
 */
import { computeBackoffMs, sleep, waitForAbort } from "../../platform/async/timers.ts";
import { BusError, RefusedEventError } from "../../platform/errors/bus_error.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { captureAsyncContext } from "../../platform/runtime/node.ts";
import { realTime } from "../../platform/time/clock.ts";
import { REPLY_TO } from "../bus/request.ts";
import { isExpired } from "../event/headers.ts";
import { BatchCollector, type BatchLimits } from "./batch_collector.ts";
import { BatchRun } from "./batch_run.ts";
import type { DrainStatus } from "./drain.ts";
import { runHandlerInTurn } from "./handler_turns.ts";
import { isLost, type JobAnswer, type RawJob } from "./job.ts";
import { computeJobBackoffMs, type Jobs, type WorkerSettings } from "./work.ts";

/** First and longest time between two checks whether a group is drained, in milliseconds. */
const DRAIN_POLL_RANGE_MS = [5, 500] as const;

/** Minimum time between two such checks, as a multiple of the time that one takes. Each counts the whole backlog. */
const DRAIN_PAUSE_FACTOR = 10;

const RELEASE = { type: "release" } as const;

/** The end of an attempt. */
export interface JobResult {
  readonly answer: JobAnswer;
  /** The result for a requester. */
  readonly value?: unknown;
  /** The reason for a requester, if it must not read the one in `answer`. */
  readonly publicReason?: string;
  /** Time for which the job's slot stays empty after the answer, in milliseconds. Other workers get the job meanwhile. */
  readonly restMs?: number | undefined;
}

/** The batches of a {@linkcode JobWorker}. */
export interface JobBatchOptions extends BatchLimits {
  /** Handles several jobs. `done` and `release` answer them all. After any other answer, each half runs again. */
  handle(jobs: readonly RawJob[], closing: AbortSignal): Promise<JobAnswer>;
}

/** Options of a {@linkcode JobWorker}. */
export interface JobWorkerOptions extends Pick<WorkerSettings, "retries"> {
  /** Maximum number of jobs, or of batches, at once. `@default {1}` */
  readonly concurrency?: number;
  /** Closes the worker when it is aborted. */
  readonly signal?: AbortSignal;
  /** Handles one job. `closing` is aborted when the worker begins to close. If it throws, the worker fails. */
  handle(job: RawJob, closing: AbortSignal): Promise<JobResult>;
  /** Collects the jobs into batches. `handle` then receives only the jobs that run alone. */
  readonly batch?: JobBatchOptions | undefined;
  /**
   * Publishes the answer to a request: a value, or the reason why there is none. Without it, the worker answers none.
   * Any publisher can ask for an answer, so that alone must not make a worker disclose its results.
   */
  readonly sendReply?: (job: RawJob, value: unknown, reason?: string) => Promise<unknown>;
}

/** A worker. It owns its jobs, and fails if the group cannot record an answer. */
export class JobWorker {
  /** Resolves once the worker has left its group. Rejects if it has failed. */
  readonly closed: Promise<void>;
  /** Resolves once the worker has left its group, for whichever reason. */
  readonly left: Promise<void>;
  readonly #jobs: Jobs;
  readonly #options: JobWorkerOptions;
  /** The handlers that run, and the answers that the group has yet to record. */
  readonly #running = new Set<Promise<void>>();
  readonly #errors: unknown[] = [];
  readonly #closing = new AbortController();
  readonly #stop = (): void => this.#closing.abort();
  readonly #runInContext = captureAsyncContext();
  readonly #batches: BatchCollector | undefined;
  #takenCount = 0;

  constructor(jobs: Jobs, options: JobWorkerOptions) {
    this.#jobs = jobs;
    this.#options = options;
    const { batch } = options;
    this.#batches = batch && new BatchCollector(jobs, batch, {
      closing: this.#closing.signal,
      onBatch: (jobs) => this.#track(jobs.length, this.#answerBatch(jobs, batch)),
      onSurplus: (job) => this.#track(0, this.#recordAnswer(job, RELEASE)),
      onEnd: this.#stop,
      onError: (error) => this.#fail(error),
    });
    this.left = this.#leaveWhenClosing();
    this.closed = this.left.then(() => this.#errors.length > 0 ? Promise.reject(this.#errors[0]) : undefined);
    options.signal?.addEventListener("abort", this.#stop);
    if (options.signal?.aborted) this.#stop();
    for (let slot = 0; slot < (options.concurrency ?? 1); slot++) this.#takeJob();
  }

  /** Resolves once the group exists. A caller that learns of a failure here need not handle it in `closed`, too. */
  get ready(): Promise<void> {
    return this.#jobs.ready.catch((error) => {
      this.closed.catch(() => {});
      throw error;
    });
  }

  /** Whether the worker takes no more jobs. */
  get isClosing(): boolean {
    return this.#closing.signal.aborted;
  }

  /** Takes no more jobs, and waits for the running ones. A failure from before the call is not one of closing. */
  close(): Promise<void> {
    this.#stop();
    return this.#errors.length > 0 ? this.left : this.closed;
  }

  /**
   * Waits until the group is drained. Asks only while the worker is idle, since counting jobs is slow.
   *
   * @param check returns `undefined` if it cannot count now
   * @returns the number of dead jobs; `undefined` if the worker closes first
   */
  async drain(check: () => Promise<DrainStatus | undefined>): Promise<number | undefined> {
    const endDrain = this.#batches?.beginDrain();
    return await this.#waitUntilDrained(check).finally(endDrain);
  }

  async #waitUntilDrained(check: () => Promise<DrainStatus | undefined>): Promise<number | undefined> {
    await this.ready;
    const { signal } = this.#closing;
    // The next check is due at a time, or once this worker has taken as many jobs as were left.
    let due = { at: 0, takenCount: 0 };
    let lastDurationMs = 0;
    for (let idlePolls = 0; !signal.aborted;) {
      await Promise.all(this.#running);
      const countBefore = this.#takenCount;
      const isIdle = () =>
        this.#takenCount === countBefore && this.#running.size === 0 && !this.#batches?.hasJobs && !signal.aborted;
      await sleep(computeBackoffMs(idlePolls, ...DRAIN_POLL_RANGE_MS), signal);
      const startedAt = realTime.now();
      if (isIdle() && (startedAt >= due.at || countBefore >= due.takenCount)) {
        const status = await check().catch(ignoreRetryable);
        // A job that has arrived meanwhile is not a part of the result.
        if (status && "dead" in status && isIdle()) return status.dead;
        const durationMs = realTime.now() - startedAt;
        // A single slow check may have waited for the end of an outage.
        const at = realTime.now() + DRAIN_PAUSE_FACTOR * Math.min(durationMs, lastDurationMs);
        due = { at, takenCount: countBefore + (status && "unfinished" in status ? status.unfinished : 0) };
        lastDurationMs = durationMs;
      }
      idlePolls = isIdle() ? idlePolls + 1 : 0;
    }
  }

  async #leaveWhenClosing(): Promise<void> {
    await waitForAbort(this.#closing.signal);
    while (this.#running.size > 0) await Promise.all(this.#running);
    await this.#jobs.return().catch((error) => this.#fail(error));
    this.#options.signal?.removeEventListener("abort", this.#stop);
  }

  #fail(error: unknown): void {
    this.#errors.push(error);
    this.#stop();
  }

  #takeJob(): void {
    if (this.#closing.signal.aborted) return;
    if (this.#batches !== undefined) return this.#batches.addSlot();
    this.#jobs.next().then(
      ({ value }) => value ? this.#track(1, this.#answerJob(value)) : this.#stop(),
      (error) => this.#fail(error),
    );
  }

  #track(jobCount: number, answering: Promise<void>): void {
    this.#takenCount += jobCount;
    const answered = answering.catch((error) => this.#fail(error)).finally(() => this.#running.delete(answered));
    this.#running.add(answered);
  }

  async #answerJob(job: RawJob): Promise<void> {
    const result = await this.#callHandler(job, this.#handleJob);
    const answer = REPLY_TO in (job.headers ?? {}) ? await this.#answerRequest(job, result) : result.answer;
    if (result.restMs !== undefined) {
      await this.#recordAnswer(job, answer);
      await sleep(result.restMs, this.#closing.signal);
      return this.#takeJob();
    }
    // Ask before answering: the claim of the next job then shares the answer's commit, or its message to a hub.
    this.#takeJob();
    await this.#recordAnswer(job, answer);
  }

  async #answerBatch(jobs: readonly RawJob[], batch: JobBatchOptions): Promise<void> {
    // See `toBatchSettings`.
    if (this.#options.retries === 0) jobs.forEach((job) => job.forbidRetry());
    const { signal } = this.#closing;
    const recorded: Promise<void>[] = [];
    await new BatchRun({
      inTurn: (task) => this.#callHandler(undefined, task),
      mayRun: (job) => this.#mayRun(job),
      handle: async (part) =>
        part.length > 1 ? await batch.handle(part, signal) : (await this.#options.handle(part[0], signal)).answer,
      answer: (job, answer) => recorded.push(this.#recordAnswer(job, answer)),
    }).run(jobs);
    this.#takeJob();
    await Promise.all(recorded);
  }

  #callHandler<Input, Result>(input: Input, handle: (input: Input) => Result | Promise<Result>): Promise<Result> {
    // The callback gets a copy of the context. So a handler's `enterWith` cannot change the captured one.
    return runHandlerInTurn(() => this.#runInContext(() => Promise.resolve(input).then(handle)));
  }

  readonly #handleJob = (job: RawJob): JobResult | Promise<JobResult> =>
    this.#mayRun(job) ? this.#options.handle(job, this.#closing.signal) : { answer: RELEASE };

  #mayRun(job: RawJob): boolean {
    // A call of `next()` cannot be cancelled, so a job may still arrive while the worker closes.
    return !(this.isClosing || job.signal.aborted || job.isHeld || isExpired(job)) && job.answer === undefined;
  }

  async #recordAnswer(job: RawJob, answer: JobAnswer): Promise<void> {
    // The group gives a lost job to another worker.
    if (!isLost(job)) await job.perform(job.answer ?? answer).catch((error) => job.signal.aborted || this.#fail(error));
  }

  /**
   * Answers the request of a job that is done or dead. In any other state, a later attempt may still answer it.
   *
   * @returns the answer to the job, which has failed if the bus did not take its value
   */
  async #answerRequest(job: RawJob, { answer, value, publicReason }: JobResult): Promise<JobAnswer> {
    const { sendReply } = this.#options;
    const isLast = computeJobBackoffMs(job.attempt, this.#options) === undefined;
    const isDead = answer.type === "fail" || (answer.type === "retry" && isLast);
    if (sendReply === undefined || !(isDead || answer.type === "done")) return answer;
    // A stopped attempt may have a partial result, and its job may run again. Without a reply, the job is not done.
    if (job.signal.aborted) return RELEASE;
    try {
      const sent = sendReply(job, value, isDead ? (publicReason ?? answer.reason) || "the job is dead" : undefined);
      // A publisher waits for as long as its hub is away. The job is lost by then, and must not keep its worker open.
      await Promise.race([sent, waitForAbort(job.signal)]);
      return answer;
    } catch (error) {
      // The bus would refuse the value of another attempt, too, for example because it is too long or has no JSON.
      const isRefused = error instanceof TypeError || (error instanceof RefusedEventError && error.code === "refused");
      const type = isRefused ? "fail" : "retry";
      return isDead ? answer : this.#answerRequest(job, { answer: { type, reason: errorMessage(error) } });
    }
  }
}

/** Lets a drain outlast an outage, as its worker does. */
function ignoreRetryable(error: unknown): undefined {
  if (!(error instanceof BusError && error.retryable)) throw error;
}
