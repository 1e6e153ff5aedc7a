/**
 * Runs the handler of a program for one attempt: with its timeouts, and with a record and a report of its error.
 *
 * @module
 */
import { toPrintable } from "../../platform/encoding/printable.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { runGuarded } from "../../platform/runtime/callbacks.ts";
import { errorMessage, warn } from "../../platform/runtime/errors.ts";
import { MAX_TIMER_MS, programTime } from "../../platform/time/clock.ts";
import { createBatchLog, type JobAnswer, type RawJob, shortenReason } from "../work/job.ts";
import type { JobResult } from "../work/job_worker.ts";
import type { WorkOptions } from "./bus.ts";
import { type Job, TypedJob } from "./event.ts";
import { formatReason, formatStacks } from "./thrown.ts";

/** Time that a handler gets to end once its worker has aborted it, in milliseconds. */
const STOP_TIMEOUT_MS = 1000;

/** How a handler has ended. */
type Outcome = { readonly value: unknown } | { readonly error: unknown };

/**
 * Calls a handler, and returns the answer to its job. An answer that the handler gives itself stands.
 *
 * @param closing aborted when the worker begins to close
 */
export async function runHandler(
  raw: RawJob,
  handler: (job: Job) => unknown,
  options: WorkOptions,
  closing: AbortSignal,
): Promise<JobResult> {
  const deadline = Deadline.start(raw.signal, options, closing);
  const job = new TypedJob(raw, deadline?.signal);
  const handled = callHandler(handler, job);
  const outcome = await (deadline === undefined ? handled : deadline.race(handled));
  if (outcome instanceof BusError) {
    // A function cannot be killed. It may also return early, with its work unfinished, so its result does not count.
    await waitForStop(handled);
    if (raw.answer !== undefined) return { answer: raw.answer };
    if (outcome.code === "closed") return { answer: { type: "release", reason: outcome.message } };
    reportError(outcome, job, options);
    return { answer: { type: "retry", reason: outcome.message } };
  }
  if ("value" in outcome) return { answer: raw.answer ?? { type: "done" }, value: outcome.value };

  const { error } = outcome;
  raw.log(`${formatStacks(error)}\n`);
  if (raw.answer === undefined && raw.signal.aborted) return { answer: { type: "release" } };
  reportError(error, job, options);
  // The causes and the stack are for the operator. A requester gets only the message.
  const failure = { reason: shortenReason(formatReason(error)), publicReason: errorMessage(error) };
  return toFailedResult(raw, failure);
}

/**
 * Calls a handler for several jobs, and returns the answer to those that it has not answered itself.
 *
 * @param closing aborted when the worker begins to close
 */
export async function runBatchHandler(
  raws: readonly RawJob[],
  handler: (jobs: Job[]) => unknown,
  options: WorkOptions,
  closing: AbortSignal,
): Promise<JobAnswer> {
  // A job that is cancelled or lost does not stop the others.
  const deadline = Deadline.start(new AbortController().signal, options, closing);
  const signals = deadline && followDeadline(raws, deadline.signal);
  const jobs = raws.map((raw, index) => new TypedJob(raw, signals?.[index]));
  const handled = callHandler(handler, jobs);
  const outcome = await (deadline === undefined ? handled : deadline.race(handled));
  if (outcome instanceof BusError) await waitForStop(handled);
  else if ("value" in outcome) return { type: "done" };
  if (outcome instanceof BusError && outcome.code === "closed") return { type: "release", reason: outcome.message };
  const error = outcome instanceof BusError ? outcome : outcome.error;
  const unanswered = raws.filter(({ answer }) => answer === undefined);
  if (unanswered.length > 0) createBatchLog(unanswered)({ text: `${formatStacks(error)}\n`, skipped: 0 });
  // No attempt has failed, so `onError` is not called. But if each half succeeds, only this shows the cause.
  const failure = `a batch of ${raws.length} jobs failed, so its halves run next: ${errorMessage(error)}`;
  warn({ message: toPrintable(`ollie: ${raws[0].group}: ${failure}`) });
  return { type: "retry" };
}

/** Returns a signal for each job, which the deadline of their batch aborts, too. Old browsers lack `AbortSignal.any`. */
function followDeadline(raws: readonly RawJob[], deadline: AbortSignal): AbortSignal[] {
  const controllers = raws.map(({ signal }) => {
    const controller = new AbortController();
    signal.addEventListener("abort", () => controller.abort(signal.reason));
    return controller;
  });
  deadline.addEventListener("abort", () => controllers.forEach((controller) => controller.abort(deadline.reason)));
  return controllers.map(({ signal }) => signal);
}

async function callHandler<Input>(handler: (input: Input) => unknown, input: Input): Promise<Outcome> {
  try {
    return { value: await handler(input) };
  } catch (error) {
    return { error };
  }
}

/** Waits for a handler that has been aborted. Like its timeout, the wait follows the clock of a test. */
async function waitForStop(handled: Promise<Outcome>): Promise<void> {
  const { promise: abandoned, resolve } = Promise.withResolvers<void>();
  const cancel = programTime.startTimeout(resolve, STOP_TIMEOUT_MS);
  await Promise.race([handled, abandoned]);
  cancel();
}

function toFailedResult(raw: RawJob, { reason, publicReason }: { reason?: string; publicReason: string }): JobResult {
  if (raw.answer === undefined) return { answer: { type: "retry", reason }, publicReason };
  // No attempt follows an acknowledged one, so a requester gets the error now.
  return raw.answer.type === "done" ? { answer: { type: "fail", reason }, publicReason } : { answer: raw.answer };
}

/** Passes the error of an attempt to `onError`, whose own errors are printed. */
export function reportError(error: unknown, job: Job, { onError = printError }: WorkOptions): void {
  runGuarded((message) => warn({ message: `ollie: ${message}` }), () => onError(error, job), "onError failed");
}

function printError(error: unknown, { group, topic, id, attempt }: Job): void {
  warn({
    message: toPrintable(`ollie: ${group}: attempt ${attempt} of ${topic} ${id} failed: ${formatStacks(error)}`),
  });
}

/** The timers that end an attempt: `timeoutMs` from its start, and `closeTimeoutMs` from the close of its worker. */
class Deadline {
  readonly #controller = new AbortController();
  /** Aborted at the deadline, and with the job's own signal. */
  readonly signal = this.#controller.signal;
  readonly #passed = Promise.withResolvers<BusError>();
  readonly #cancellations: (() => void)[] = [];
  readonly #jobSignal: AbortSignal;
  readonly #closing: AbortSignal;
  readonly #onClose: () => void;

  /** Starts the timers. Returns `undefined` if the options set none. */
  static start(jobSignal: AbortSignal, options: WorkOptions, closing: AbortSignal): Deadline | undefined {
    return (options.timeoutMs ?? options.closeTimeoutMs) === undefined
      ? undefined
      : new Deadline(jobSignal, options, closing);
  }

  private constructor(jobSignal: AbortSignal, { timeoutMs, closeTimeoutMs }: WorkOptions, closing: AbortSignal) {
    this.#jobSignal = jobSignal;
    this.#closing = closing;
    this.#onClose = () => this.#startTimer(closeTimeoutMs, "closed", "the worker has closed");
    jobSignal.addEventListener("abort", () => this.#controller.abort(jobSignal.reason));
    closing.addEventListener("abort", this.#onClose);
    this.#startTimer(timeoutMs, "timeout", `the handler took more than ${timeoutMs} ms`);
  }

  /** Returns the outcome of the handler, or the reason with which it was aborted before. */
  async race(handled: Promise<Outcome>): Promise<Outcome | BusError> {
    const outcome = await Promise.race([this.#passed.promise, handled]);
    for (const cancel of this.#cancellations) cancel();
    this.#closing.removeEventListener("abort", this.#onClose);
    return outcome;
  }

  #startTimer(delayMs: number | undefined, code: "timeout" | "closed", reason: string): void {
    if (delayMs === undefined || delayMs > MAX_TIMER_MS) return;
    this.#cancellations.push(programTime.startTimeout(() => {
      // A job that was cancelled or lost has not failed.
      const error = new BusError(this.#jobSignal.aborted ? "closed" : code, reason);
      this.#passed.resolve(error);
      this.#controller.abort(error);
    }, delayMs));
  }
}
