/**
 * A worker that calls a function for each job. Buses and the `Spoke` share it.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { errorMessage, errorStack, warn } from "../../platform/runtime/errors.ts";
import { REPLY_TO } from "../bus/request.ts";
import { isLost, type Job, type JobAnswer, shortenReason } from "./job.ts";
import { computeJobBackoffMs, type JobHandler, type Jobs, type JobWorker, type JobWorkerOptions } from "./work.ts";

/** Publishes the answer to a request: a value, or the reason why there is none. */
export type SendReply = (job: Job, value: unknown, error?: string) => Promise<unknown>;

/** The bus or the `Spoke` of a worker. */
export interface WorkerHost<Taken extends Job> {
  /** The workers that the host waits for when it closes. A worker is a member until it has closed. */
  readonly workers: Set<JobWorker>;
  /** Joins the group. */
  join(options: JobWorkerOptions): Jobs<Taken>;
  readonly sendReply: SendReply;
}

/**
 * Starts a worker.
 *
 * @throws {BusError} If an option is invalid.
 */
export function startWorker<Taken extends Job>(
  { workers, join, sendReply }: WorkerHost<Taken>,
  group: string,
  handler: JobHandler<Taken>,
  { concurrency = 1, signal, ...options }: JobWorkerOptions = {},
): JobWorker {
  if (!Number.isSafeInteger(concurrency) || concurrency < 1) {
    const reason = `concurrency takes a whole number from 1 on, not ${concurrency}`;
    throw new BusError("invalid", `cannot work on the group ${group}: ${reason}`);
  }
  const jobs = join(options);
  /** The handlers that run, and the answers that the group has yet to record. */
  const running = new Set<Promise<void>>();
  const { promise: stopped, resolve } = Promise.withResolvers<void>();
  let isStopping = false;
  let failure: { readonly error: unknown } | undefined;

  function stop(): void {
    isStopping = true;
    resolve();
  }

  function fail(error: unknown): void {
    failure ??= { error };
    stop();
  }

  function takeJob(): void {
    if (isStopping) return;
    jobs.next().then(({ value: job }) => {
      if (job === undefined) return stop();
      const handled = handleJob(job).catch(fail).finally(() => running.delete(handled));
      running.add(handled);
    }, fail);
  }

  async function handleJob(job: Taken): Promise<void> {
    // A call of `next()` cannot be cancelled, so a job may still arrive while the worker closes.
    const answer = isStopping ? RELEASE : await runHandler(job, handler, sendReply, options);
    // Ask before answering: the claim of the next job then shares the answer's commit, or its message to a hub.
    takeJob();
    try {
      if (!isLost(job)) await job.perform(answer);
    } catch (error) {
      // The group gives a lost job to another worker.
      if (!job.signal.aborted) throw error;
    }
  }

  const left = stopped.then(async () => {
    while (running.size > 0) await Promise.all(running);
    await jobs.return().catch(fail);
    signal?.removeEventListener("abort", stop);
    workers.delete(worker);
  });
  const closed = left.then(() => failure && Promise.reject(failure.error));
  const close = () => (stop(), failure === undefined ? closed : left);
  const worker: JobWorker = {
    get ready() {
      // A caller that learns of a failure here need not handle it in `closed`, too.
      return jobs.ready.catch((error) => (closed.catch(() => {}), Promise.reject(error)));
    },
    closed,
    close,
    [Symbol.asyncDispose]: close,
  };
  workers.add(worker);
  signal?.addEventListener("abort", stop);
  if (signal?.aborted) stop();
  for (let slot = 0; slot < concurrency; slot++) takeJob();
  return worker;
}

/**
 * Closes the workers of a bus or a `Spoke`, and then the host, which their running jobs still need. A host without
 * workers begins to close before this function returns.
 */
export async function closeAfterWorkers(workers: Set<JobWorker>, closeHost: () => Promise<unknown>[]): Promise<void> {
  const closing = Array.from(workers, (worker) => worker.close());
  if (closing.length > 0) await Promise.allSettled(closing);
  await Promise.all(closeHost());
  await Promise.all(closing);
}

const RELEASE = { type: "release" } as const;

/** Calls a handler, answers the request if the job is one, and returns the answer to the job. */
async function runHandler<Taken extends Job>(
  job: Taken,
  handler: JobHandler<Taken>,
  sendReply: SendReply,
  options: JobWorkerOptions,
): Promise<JobAnswer> {
  let answer: JobAnswer = { type: "done" };
  let value: unknown;
  try {
    value = await handler(job);
  } catch (error) {
    // The stack is for the operator. A requester gets only the reason.
    job.log(`${errorStack(error)}\n`);
    const reason = shortenReason(errorMessage(error));
    answer = job.signal.aborted ? RELEASE : { type: "retry", reason };
    // The handler has ended the attempt itself, so the group cannot record the error.
    if (job.answer !== undefined) warn({ message: `the handler of the group ${job.group} has failed: ${reason}` });
    if (job.answer?.type === "done") answer = { type: "fail", reason };
  }
  if (job.answer !== undefined && job.answer.type !== "done") answer = job.answer;
  answer = await answerRequest(job, answer, value, sendReply, options);
  return job.answer ?? answer;
}

/**
 * Answers the request of a job that is done or dead. In any other state, a later attempt may still answer it.
 *
 * @param value the result of a job that is done
 * @returns the answer to the job, which has failed if the bus did not take its result
 */
export async function answerRequest(
  job: Job,
  answer: JobAnswer,
  value: unknown,
  sendReply: SendReply,
  options: JobWorkerOptions,
): Promise<JobAnswer> {
  if (job.headers?.[REPLY_TO] === undefined || isLost(job)) return answer;
  // A publisher waits for as long as its hub is away. The job is lost by then, and must not keep its worker open.
  const aborted = new Promise((resolve) => job.signal.addEventListener("abort", resolve));
  const isLastAttempt = computeJobBackoffMs(job.attempt, options) === undefined;
  try {
    if (answer.type === "done") await Promise.race([sendReply(job, value), aborted]);
    else if (answer.type === "fail" || (answer.type === "retry" && isLastAttempt)) {
      await Promise.race([sendReply(job, undefined, answer.reason || "the job is dead"), aborted]);
    }
    return answer;
  } catch (error) {
    if (answer.type !== "done") return answer;
    // Another attempt would return a result that is just as large.
    const type = error instanceof BusError && error.code === "refused" ? "fail" : "retry";
    return await answerRequest(job, { type, reason: errorMessage(error) }, undefined, sendReply, options);
  }
}
