/**
 * Workers that call a function for each job. Buses, the `Spoke` and `ollie work` share them.
 *
 * @module
 */
import { waitForAbort } from "../../platform/async/timers.ts";
import { RefusedEventError } from "../../platform/errors/bus_error.ts";
import { errorMessage, errorStack, warn } from "../../platform/runtime/errors.ts";
import type { RawBus } from "../bus/bus.ts";
import { reply, REPLY_TO } from "../bus/request.ts";
import { isLost, type JobAnswer, type RawJob, shortenReason } from "./job.ts";
import { computeJobBackoffMs, type JobHandler, type Jobs, type JobWorker, type JobWorkerOptions } from "./work.ts";

/** Publishes the answer to a request: a value, or the reason why there is none. */
type SendReply = (job: RawJob, value: unknown, error?: string) => unknown;

/** The end of an attempt: the answer to the job, and the value for its requester. */
export type JobResult = { readonly answer: JobAnswer; readonly value?: unknown };

const RELEASE = { type: "release" } as const;

/** Returns the function that answers requests on a bus: with text and bytes as they are, and other values as JSON. */
export function createReplier(bus: RawBus): SendReply {
  return (job, value = "", error) =>
    reply(bus, job, typeof value === "string" || value instanceof Uint8Array ? value : JSON.stringify(value), error);
}

/** The workers of one bus or one `Spoke`. */
export class JobWorkers {
  readonly #workers = new Set<JobWorker>();
  readonly #sendReply: SendReply;

  constructor(sendReply: SendReply) {
    this.#sendReply = sendReply;
  }

  /** Implements both forms of `work`. The signal of a handler's worker must not cancel its running jobs. */
  work(join: (options: JobWorkerOptions) => Jobs, handler: JobHandler | JobWorkerOptions, options?: JobWorkerOptions) {
    if (typeof handler !== "function") return join(handler);
    return this.start(join({ ...options, signal: undefined }), (job) => runHandler(job, handler), options ?? {});
  }

  /** Starts a worker that owns the jobs. It fails if `handle` throws, or the group cannot record an answer. */
  start(jobs: Jobs, handle: (job: RawJob) => Promise<JobResult>, options: JobWorkerOptions): JobWorker {
    /** The handlers that run, and the answers that the group has yet to record. */
    const running = new Set<Promise<void>>();
    const errors: unknown[] = [];
    const stopping = new AbortController();
    const stop = () => stopping.abort();
    const fail = (error: unknown) => {
      errors.push(error);
      stop();
    };
    const takeJob = () => {
      if (!stopping.signal.aborted) jobs.next().then(({ value }) => value ? run(value) : stop(), fail);
    };
    const run = (job: RawJob) => {
      const answered = answerJob(job).catch(fail).finally(() => running.delete(answered));
      running.add(answered);
    };
    const answerJob = async (job: RawJob) => {
      // A call of `next()` cannot be cancelled, so a job may still arrive while the worker closes.
      const result = stopping.signal.aborted || job.signal.aborted ? { answer: RELEASE } : await handle(job);
      // Any publisher can add the header, so it alone must not make a worker disclose its results.
      const sendsReply = options.reply === true && REPLY_TO in (job.headers ?? {});
      const answer = sendsReply ? await this.#answerRequest(job, result, options) : result.answer;
      // Ask before answering: the claim of the next job then shares the answer's commit, or its message to a hub.
      takeJob();
      // The group gives a lost job to another worker.
      if (!isLost(job)) await job.perform(job.answer ?? answer).catch((error) => job.signal.aborted || fail(error));
    };
    const left = waitForAbort(stopping.signal).then(async () => {
      while (running.size > 0) await Promise.all(running);
      await jobs.return().catch(fail);
      options.signal?.removeEventListener("abort", stop);
      this.#workers.delete(worker);
    });
    const closed = left.then(() => errors.length > 0 ? Promise.reject(errors[0]) : undefined);
    const close = () => {
      stop();
      // A failure from before the call is not one of closing.
      return errors.length > 0 ? left : closed;
    };
    const worker: JobWorker = {
      get ready() {
        // A caller that learns of a failure here need not handle it in `closed`, too.
        return jobs.ready.catch((error) => {
          closed.catch(() => {});
          throw error;
        });
      },
      closed,
      close,
      [Symbol.asyncDispose]: close,
    };
    this.#workers.add(worker);
    options.signal?.addEventListener("abort", stop);
    if (options.signal?.aborted) stop();
    for (let slot = 0; slot < (options.concurrency ?? 1); slot++) takeJob();
    return worker;
  }

  /**
   * Closes the workers, and then their bus or `Spoke`, which running jobs still need. Without workers, that begins
   * before this method returns.
   */
  async close(closeHost: () => Promise<unknown>[]): Promise<void> {
    const closing = Array.from(this.#workers, (worker) => worker.close());
    if (closing.length > 0) await Promise.allSettled(closing);
    await Promise.all(closeHost());
    await Promise.all(closing);
  }

  /**
   * Answers the request of a job that is done or dead. In any other state, a later attempt may still answer it.
   *
   * @returns the answer to the job, which has failed if the bus did not take its value
   */
  async #answerRequest(job: RawJob, { answer, value }: JobResult, options: JobWorkerOptions): Promise<JobAnswer> {
    const isLast = computeJobBackoffMs(job.attempt, options) === undefined;
    const isDead = answer.type === "fail" || (answer.type === "retry" && isLast);
    if (isLost(job) || !(isDead || answer.type === "done")) return answer;
    try {
      const sent = this.#sendReply(job, value, isDead ? answer.reason || "the job is dead" : undefined);
      // A publisher waits for as long as its hub is away. The job is lost by then, and must not keep its worker open.
      await Promise.race([sent, waitForAbort(job.signal)]);
      return answer;
    } catch (error) {
      // The bus would refuse the value of another attempt, too, for example because it is too long.
      const type = error instanceof RefusedEventError && error.code === "refused" ? "fail" : "retry";
      return isDead ? answer : this.#answerRequest(job, { answer: { type, reason: errorMessage(error) } }, options);
    }
  }
}

/** Calls the handler of a program. An answer that it gives to the job itself stands. */
async function runHandler(job: RawJob, handler: JobHandler): Promise<JobResult> {
  try {
    const value = await handler(job);
    return { answer: job.answer ?? { type: "done" }, value };
  } catch (error) {
    // The stack is for the operator. A requester gets only the reason.
    job.log(`${errorStack(error)}\n`);
    const reason = shortenReason(errorMessage(error));
    if (job.answer === undefined) return { answer: job.signal.aborted ? RELEASE : { type: "retry", reason } };
    warn({ message: `the handler of the group ${job.group} has thrown after it answered its job: ${reason}` });
    // No attempt follows an acknowledged one, so a requester gets the error now.
    return { answer: job.answer.type === "done" ? { type: "fail", reason } : job.answer };
  }
}
