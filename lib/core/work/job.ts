/**
 * A job: an event that one worker of a group handles, and the answers that the worker can give.
 *
 * @module
 */
import { copyString } from "../../platform/encoding/bytes.ts";
import { BusError, createPublicError, markPublic } from "../../platform/errors/bus_error.ts";
import { realTime, type Timer } from "../../platform/time/clock.ts";
import { type EventParts, RawEvent } from "../event/event.ts";

/** A worker's answer to a job, after which the worker does not have the job any more. */
export type JobAnswer =
  /** The worker has handled the event. `result` is JSON of at most 65,536 characters, which the job's record keeps. */
  | { readonly type: "done"; readonly result?: string | undefined }
  /** The attempt has failed. Another one follows, unless this was the last that the worker allows. */
  | { readonly type: "retry"; readonly delayMs?: number | undefined; readonly reason?: string | undefined }
  /** No attempt can succeed. The job is dead at once. */
  | { readonly type: "fail"; readonly reason?: string | undefined }
  /** The worker has not tried, or could not. The attempt does not count. */
  | { readonly type: "release"; readonly delayMs?: number | undefined; readonly reason?: string | undefined }
  /**
   * The attempt has failed, as with `retry`, but its code may still run. So the job also waits for the worker's
   * `graceMs`. A bus or a server sets `lost` if the worker has vanished without an answer, as the job may have killed it.
   */
  | { readonly type: "abandon"; readonly reason?: string | undefined; readonly lost?: boolean | undefined }
  /**
   * The attempt continues under a {@linkcode JobLease}, which the bus stores. The lease outlives this worker and its
   * process. If it expires, the attempt is abandoned.
   */
  | { readonly type: "lease"; readonly secret: string; readonly leaseMs: number };

/** An answer that ends the attempt. */
export type JobOutcome = Exclude<JobAnswer, { readonly type: "lease" }>;

/** A lease on a running job. It belongs to no process, so any holder of its secret can act on the job. */
export interface JobLease {
  /** Id of the job's event. */
  readonly id: string;
  /** Topic of the job's event. */
  readonly topic: string;
  /** The random secret from the answer `lease`. */
  readonly secret: string;
}

/** Output of an attempt. */
export interface JobOutput {
  /** The text. */
  readonly text: string;
  /** Number of characters that came before the text, and were left out. */
  readonly skipped: number;
  /**
   * The random name of a batch whose jobs share this output. With an empty text, the job only joins the batch. It shows
   * the output of the first batch that it joins. Its erasure removes the output of each.
   */
  readonly batch?: string | undefined;
}

/** An action on a job: an answer, a request for more time, or more output. */
export type JobAction =
  | JobAnswer
  /**
   * Restarts the acknowledgement timeout. `leaseMs` changes the length of a lease. `held` is `true` for
   * {@linkcode RawJob.hold}, and `false` for {@linkcode RawJob.start}.
   */
  | { readonly type: "extend"; readonly leaseMs?: number | undefined; readonly held?: boolean | undefined }
  | ({ readonly type: "log" } & JobOutput);

/** An action of the holder of a lease. */
export type LeaseAction = Exclude<JobAction, { readonly type: "abandon" | "lease" }>;

/**
 * The result of an action. After `cancelled`, the worker still holds the job, and should stop it and then answer. After
 * `lost`, it no longer does, and the action has had no effect.
 */
export type SettleResult = "ok" | "cancelled" | "lost";

/** Whether an action takes the job from its worker. */
export function isAnswer<Action extends JobAction>(action: Action): action is Action & JobAnswer {
  return action.type !== "extend" && action.type !== "log";
}

/** Maximum characters of output that an attempt keeps; earlier output is dropped. */
export const MAX_OUTPUT_LENGTH = 65_536;

/** Maximum characters of the JSON of a result. Unlike output, it cannot be cut. */
export const MAX_RESULT_LENGTH = 65_536;

/** Time for which a job collects output before it passes it to its group, in milliseconds. */
const LOG_FLUSH_DELAY_MS = 100;

/** Joins two pieces of output, and keeps a contiguous tail. */
export function joinOutput(first: JobOutput, second: JobOutput): JobOutput {
  const combined = second.skipped > 0 ? second.text : first.text + second.text;
  const text = truncateStart(combined, MAX_OUTPUT_LENGTH);
  const total = first.skipped + first.text.length + second.skipped + second.text.length;
  // A client chooses `skipped`, and a database could not return a larger number.
  return { text, skipped: Math.min(total - text.length, Number.MAX_SAFE_INTEGER) };
}

/** Returns the last characters of a text, without the half of a surrogate pair that the cut has split. */
function truncateStart(text: string, characters: number): string {
  return text.length <= characters ? text : text.slice(-characters).replace(/^[\udc00-\udfff]/, "");
}

/** The output of an attempt that has logged nothing. */
export const NO_OUTPUT: JobOutput = { text: "", skipped: 0 };

/** The reason with which the `signal` of a job is aborted when an operator cancels or restarts the job. */
export class JobCancelledError extends BusError {
  /** Name of the class. */
  override name = "JobCancelledError";

  /**
   * Creates the abort reason for a cancelled job.
   *
   * @param id id of the job's event
   */
  constructor(id: string) {
    super("closed", markPublic(`the job ${JSON.stringify(id)} was cancelled`));
  }
}

/** Whether a worker has lost a job. It keeps a cancelled job until it answers. */
export function isLost({ signal }: Pick<RawJob, "signal">): boolean {
  return signal.aborted && !(signal.reason instanceof JobCancelledError);
}

/** Maximum characters of the reason in an answer. A longer one keeps its end, which usually has the error. */
const MAX_REASON_LENGTH = 4000;

const EMPTY_PAYLOAD = new Uint8Array();

/** The job that holds unsent output of a batch, by the batch's name. */
const batchWriters = new Map<string, RawJob>();

/** Options of the methods `retry` and `release` of a job. */
export interface RetryOptions {
  /**
   * Time until a worker may have the job again, in milliseconds.
   *
   * @default the worker's `backoffMs` for `retry`, and 0 for `release`
   */
  readonly delayMs?: number | undefined;
  /** Why the attempt ended. The operator sees the last 4000 characters. */
  readonly reason?: string | undefined;
}

/** The backend's side of a job, which records its answers and output. */
export interface JobOwner {
  /** Name of the group. */
  readonly group: string;
  /** Number of this attempt, from 1 on. */
  readonly attempt: number;
  /** Whether a worker has had the job before. `@default {attempt > 1}` */
  readonly isRedelivered?: boolean | undefined;
  /** Aborted when the job is cancelled, or is not this worker's any more. */
  readonly signal: AbortSignal;
  /** Records an answer. Rejects if the group could not record it. */
  answer(answer: JobAnswer): Promise<void>;
  /**
   * Restarts the acknowledgement timeout, on a backend that has one, or holds or starts the job.
   *
   * @param held `true` to hold the job, and `false` to start it. If the group takes the job back instead, this aborts
   *   `signal` and rejects
   */
  extend(held?: boolean): Promise<void>;
  /**
   * Records more output. Calls of this and of `answer` take effect in their order, although the caller does not wait
   * between them. A bus that keeps no output lacks this method.
   */
  log?(output: JobOutput): Promise<void>;
}

/**
 * An event that this worker handles for its group. No other worker of the group has it until this one has answered. A
 * worker that vanishes gives its jobs back.
 *
 * Each job takes one answer: {@linkcode RawJob.ack}, {@linkcode RawJob.retry}, {@linkcode RawJob.fail} or
 * {@linkcode RawJob.release}.
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * await using bus = new MemoryBus();
 * await using jobs = bus.work("resize", "image.>");
 * await bus.publish("image.new", "cat.png");
 * for await (const job of jobs) {
 *   assert.deepEqual([job.text(), job.attempt], ["cat.png", 1]);
 *   await job.ack();
 *   break;
 * }
 * ```
 */
export class RawJob extends RawEvent {
  readonly #owner: JobOwner;
  #answered: { readonly answer: JobAnswer; readonly recorded: Promise<void> } | undefined;
  /** Log output not yet sent to the group. */
  #pendingOutput = NO_OUTPUT;
  #batch: string | undefined;
  /** Set while a log flush is scheduled or in flight. */
  #logTimer: Timer | undefined;
  #mayRetry = true;
  #isHeld = false;

  /** Creates a job. A custom backend calls this to deliver one. */
  constructor(event: EventParts, owner: JobOwner) {
    super(event);
    this.#owner = owner;
  }

  /** Name of the group. */
  get group(): string {
    return this.#owner.group;
  }

  /** Number of this attempt, from 1 on. Attempts that were released do not count. */
  get attempt(): number {
    return this.#owner.attempt;
  }

  /** Whether a worker has had the job before, also in an attempt that has not counted, or before an operator's retry. */
  get isRedelivered(): boolean {
    return this.#owner.isRedelivered ?? this.attempt > 1;
  }

  /**
   * Aborted when the worker should stop. If the reason is a {@linkcode JobCancelledError}, an operator has cancelled
   * or restarted the job, and the worker answers once it has stopped. Otherwise, the job is not this worker's any more,
   * for example because its connection has closed.
   */
  get signal(): AbortSignal {
    return this.#owner.signal;
  }

  /** The answer that this worker has given, unless the group has failed to record it. */
  get answer(): JobAnswer | undefined {
    return this.#answered?.answer;
  }

  /** Whether the job must wait for {@linkcode RawJob.start}. */
  get isHeld(): boolean {
    return this.#isHeld;
  }

  /** The name of the batch whose output this job shares. */
  get batch(): string | undefined {
    return this.#batch;
  }

  /**
   * Records that the event has been handled. No worker of the group receives it again.
   *
   * @returns a promise that resolves once the group has recorded the acknowledgement
   * @throws {BusError} If the job has had another answer, or is not this worker's any more.
   */
  override ack(): Promise<void> {
    return this.#answer({ type: "done" });
  }

  /**
   * Records that this attempt has failed. The job waits, then a worker tries again. After the last attempt that the
   * worker's options allow, it is dead instead.
   *
   * @throws {BusError} as {@linkcode RawJob.ack} does
   */
  retry({ delayMs, reason }: RetryOptions = {}): Promise<void> {
    return this.#answer({ type: "retry", delayMs, reason: shortenReason(reason) });
  }

  /**
   * Records that no attempt can succeed. The job is dead: it waits for an operator, who can retry or drop it.
   *
   * @param reason an explanation for the operator, who sees its last 4000 characters
   * @throws {BusError} as {@linkcode RawJob.ack} does
   */
  fail(reason?: string): Promise<void> {
    return this.#answer({ type: "fail", reason: shortenReason(reason) });
  }

  /**
   * Gives the job back without counting the attempt, for example because the worker stops.
   *
   * @throws {BusError} as {@linkcode RawJob.ack} does
   */
  release({ delayMs, reason }: RetryOptions = {}): Promise<void> {
    return this.#answer({ type: "release", delayMs, reason: shortenReason(reason) });
  }

  /**
   * Adds text to the output of this attempt, which `ollie jobs logs` prints. The group keeps the last 65,536
   * characters. NATS keeps none, and no group keeps text that follows the answer.
   *
   * @param text the text to append; no newline is added
   */
  log(text: string): void {
    this.#addOutput({ text, skipped: 0 });
  }

  /**
   * Performs an action that is given as a value, as a server receives it from its client.
   *
   * @returns a promise that resolves once the group has recorded the action; for `log`, at once
   * @throws {BusError} as {@linkcode RawJob.ack} does
   */
  perform(action: JobAction): Promise<void> {
    if (action.type === "log") return Promise.resolve(this.#addOutput(action));
    if (action.type !== "extend") return this.#answer(action);
    // The group drops the output of a job that it has taken back.
    if (action.held) this.#flushEarly();
    return this.#owner.extend(action.held);
  }

  /**
   * Records that the worker keeps this job without running it, as for a later batch. The job then counts as waiting: a
   * cancellation ends it at once, and the loss of its worker costs it no attempt.
   */
  hold(): void {
    this.#isHeld = true;
    // If the group has taken the job back, `start` fails, too.
    this.perform({ type: "extend", held: true }).catch(() => {});
  }

  /**
   * Asks the group whether a held job may run. A paused group refuses that, and takes the job back. The job stays
   * held unless the group has agreed.
   */
  async start(): Promise<void> {
    this.#isHeld = await this.#owner.extend(false).then(() => false, () => true);
  }

  /** Returns this job without its payload, to keep while a client handles it. Answer only one of the two. */
  withoutPayload(): RawJob {
    const { id, time, topic } = this;
    return new RawJob({ id, time, topic, payload: EMPTY_PAYLOAD }, this.#owner);
  }

  /** Makes this attempt the last one, whatever the group allows: the answer `retry` then counts as `fail`. */
  forbidRetry(): void {
    this.#mayRetry = false;
  }

  #addOutput(output: JobOutput): void {
    if (this.#owner.log === undefined || this.#answered !== undefined) return;
    if (output.batch !== this.#pendingOutput.batch) this.#flush();
    // The text of a batch must keep its order when another job takes over as its writer.
    const writer = output.batch !== undefined && output.text !== "" ? batchWriters.get(output.batch) : undefined;
    if (writer !== undefined && writer !== this) writer.#flush();
    this.#pendingOutput = { ...joinOutput(this.#pendingOutput, output), batch: output.batch };
    this.#batch ??= output.batch;
    if (output.batch !== undefined && output.text !== "") batchWriters.set(output.batch, this);
    this.#scheduleFlush();
  }

  #scheduleFlush(): void {
    this.#logTimer ??= realTime.setTimeout(() => this.#flushAndReschedule(), LOG_FLUSH_DELAY_MS);
  }

  /** Keeps one flush in flight at most, which bounds the memory on a slow bus. */
  async #flushAndReschedule(): Promise<void> {
    await this.#flush();
    this.#logTimer = undefined;
    if (this.#pendingOutput !== NO_OUTPUT && this.#answered === undefined) this.#scheduleFlush();
  }

  #flushEarly(): void {
    realTime.clearTimeout(this.#logTimer);
    this.#logTimer = undefined;
    this.#flush();
  }

  #flush(): Promise<void> | undefined {
    const output = this.#pendingOutput;
    this.#pendingOutput = NO_OUTPUT;
    if (output.batch !== undefined && batchWriters.get(output.batch) === this) batchWriters.delete(output.batch);
    // The group must have the batch's output before this job's own output or answer, or a follower would miss it. It
    // must also know a further batch that this job joins.
    for (const batch of [this.#batch, output.batch]) {
      const writer = batch === undefined ? undefined : batchWriters.get(batch);
      if (writer !== undefined) writer.#flush();
    }
    // A job must not fail because of its log. The answer reports the same error.
    return output.text === "" && output.batch === undefined ? undefined : this.#owner.log?.(output).catch(() => {});
  }

  /**
   * Restarts the job's acknowledgement timeout. NATS redelivers a job when its ack wait expires. A worker in a
   * directory or a SQLite bus keeps its jobs for as long as its process lives.
   *
   * @throws {BusError} If the job is not this worker's any more.
   */
  extend(): Promise<void> {
    return this.#owner.extend();
  }

  /** Gives one answer. Repeating it has no effect. If the group could not record it, the worker can answer again. */
  #answer(answer: JobAnswer): Promise<void> {
    if (answer.type === "retry" && !this.#mayRetry) answer = { type: "fail", reason: answer.reason };
    if (this.#answered !== undefined) {
      if (this.#answered.answer.type === answer.type) return this.#answered.recorded;
      const reason = `its answer was "${this.#answered.answer.type}"`;
      const id = JSON.stringify(this.id);
      return Promise.reject(
        createPublicError("conflict", `cannot answer the job ${id} with "${answer.type}": ${reason}`),
      );
    }
    this.#flushEarly();
    const recorded = this.#owner.answer(answer).catch((error) => {
      this.#answered = undefined;
      throw error;
    });
    this.#answered = { answer, recorded };
    return recorded;
  }
}

/**
 * Returns the function that adds output to all jobs of a batch. Their group stores it once. The parts of a failed batch
 * continue its output.
 */
export function createBatchLog([first, ...others]: readonly RawJob[]): (output: JobOutput) => void {
  let batch: string | undefined;
  return ({ text, skipped }) => {
    const isFirst = batch === undefined;
    batch ??= first.batch ?? crypto.randomUUID();
    first.perform({ type: "log", text, skipped, batch });
    if (isFirst) { for (const job of others) job.perform({ type: "log", ...NO_OUTPUT, batch }); }
  };
}

/**
 * Truncates a reason to its tail and copies the result. Groups store reasons for days, and a substring would keep the
 * client's whole request in memory.
 */
export function shortenReason(reason: string | undefined): string | undefined {
  return reason === undefined ? undefined : copyString(truncateStart(reason, MAX_REASON_LENGTH));
}
