/**
 * The part of `ollie work` that has the bus: a thread that may use nothing else, and cannot start a program. It reads
 * the events of publishers, and passes jobs to the thread that runs the commands.
 *
 * @module
 */
import type { Bus } from "../../../bus/bus.ts";
import { BusError } from "../../../bus/errors.ts";
import { answerJob, type Job, type JobAnswer } from "../../../bus/job.ts";
import { reply } from "../../../bus/request.ts";
import { TopicError } from "../../../bus/event/topic.ts";
import type { Jobs } from "../../../bus/work.ts";
import { serveSandboxed } from "../../sandbox/worker.ts";
import type { WorkerSettings } from "./handler.ts";

/** A job for the other thread. */
export interface ReceivedJob {
  /** Identifies this attempt. */
  readonly number: number;
  readonly id: string;
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly attempt: number;
  /** The trace that the event belongs to, as its publisher has sent it. */
  readonly traceparent: string | undefined;
}

/** A handled job. */
export interface Handled {
  readonly answer: JobAnswer;
  /** The answer to a request, or the reason why there is none. */
  readonly reply?: { readonly payload: Uint8Array | string; readonly error?: string };
}

/** A message of the other thread: a new worker, with a port of its own. */
export interface NewWorker {
  readonly settings: WorkerSettings;
  readonly port: MessagePort;
}

/** A message of the other thread to a worker: a request to take no more jobs, or the result of a job. */
export type WorkerMessage = "stop" | ({ readonly number: number } & Handled);

/** A message of a worker to the other thread. */
export type WorkerReport =
  /** The group exists. */
  | { readonly type: "ready" }
  | { readonly type: "job"; readonly job: ReceivedJob }
  /** A job is not this worker's any more. */
  | { readonly type: "lost"; readonly number: number }
  /** The worker has ended, and why if it failed. */
  | { readonly type: "ended"; readonly error?: string };

/** A worker whose jobs the other thread handles. */
class RemoteWorker {
  readonly #bus: Bus;
  readonly #port: MessagePort;
  readonly #jobs: Jobs;
  /** The jobs that the other thread has, by their numbers. */
  readonly #handling = new Map<number, (handled: Handled | undefined) => void>();
  #count = 0;
  #isStopping = false;

  constructor(bus: Bus, { settings, port }: NewWorker) {
    const { group, filters, options, concurrency } = settings;
    this.#bus = bus;
    this.#port = port;
    this.#jobs = bus.work(group, filters, options);
    port.onmessage = ({ data }: MessageEvent<WorkerMessage>) => {
      if (data === "stop") this.#stop();
      else this.#handling.get(data.number)?.(data);
    };
    // A failure reaches the calls of next().
    this.#jobs.ready.then(() => this.#report({ type: "ready" }), () => {});
    this.#run(concurrency);
  }

  #report(report: WorkerReport, ...transferred: Transferable[]): void {
    this.#port.postMessage(report, transferred);
  }

  async #run(concurrency: number): Promise<void> {
    let error: string | undefined;
    const fail = (thrown: unknown) => {
      if (!(thrown instanceof BusError)) throw thrown;
      error ??= thrown.message;
    };
    await Promise.all(Array.from({ length: concurrency }, () => this.#handleJobs())).catch(fail);
    await this.#jobs.return().catch(fail);
    this.#report({ type: "ended", error });
    this.#port.close();
  }

  /** Handles one job after another. */
  async #handleJobs(): Promise<void> {
    while (!this.#isStopping) {
      const { value: job } = await this.#jobs.next();
      if (job === undefined) return;
      if (this.#isStopping) await job.release();
      else await this.#handle(job);
      if (this.#isStopping) this.#stop();
    }
  }

  /** Takes no more jobs, and leaves the group once there are none. */
  #stop(): void {
    this.#isStopping = true;
    // This ends the calls of next() that wait. A failure reaches #run(), too.
    if (this.#handling.size === 0) this.#jobs.return().catch(() => {});
  }

  async #handle(job: Job): Promise<void> {
    const number = ++this.#count;
    const { promise, resolve } = Promise.withResolvers<Handled | undefined>();
    const lose = () => {
      this.#report({ type: "lost", number });
      resolve(undefined);
    };
    job.signal.addEventListener("abort", lose);
    this.#handling.set(number, resolve);
    try {
      // The bus may still need its own copy.
      const payload = job.payload.slice();
      const { id, topic, attempt, headers } = job;
      const { traceparent } = headers ?? {};
      this.#report({ type: "job", job: { number, id, topic, attempt, payload, traceparent } }, payload.buffer);
      const handled = await promise;
      if (handled !== undefined) await answerJob(job, await this.#reply(job, handled));
    } catch (error) {
      // If another worker has the job now, this one need not answer it.
      if (!job.signal.aborted) throw error;
    } finally {
      job.signal.removeEventListener("abort", lose);
      this.#handling.delete(number);
    }
  }

  /** Answers a request. If the bus does not take the answer, the job has failed. */
  async #reply(job: Job, { answer, reply: answered }: Handled): Promise<JobAnswer> {
    if (answered === undefined) return answer;
    try {
      await reply(this.#bus, job, answered.payload, answered.error);
      return answer;
    } catch (error) {
      // A publisher can write any text as the topic of the answer.
      if (error instanceof TopicError) return answer;
      if (!(error instanceof BusError)) throw error;
      return { type: "retry", reason: error.message };
    }
  }
}

/** Begins a worker. If the bus refuses it, reports that it has ended. */
function begin(bus: Bus, worker: NewWorker): void {
  try {
    new RemoteWorker(bus, worker);
  } catch (error) {
    if (!(error instanceof BusError)) throw error;
    const report: WorkerReport = { type: "ended", error: error.message };
    worker.port.postMessage(report);
    worker.port.close();
  }
}

serveSandboxed<MessagePort>("ollie work", async (port, supervisor) => {
  const bus = await supervisor.openBus();
  port.onmessage = ({ data }: MessageEvent<NewWorker>) => begin(bus, data);
  supervisor.listening([]);
  await supervisor.stopped;
  port.close();
});
