/**
 * The part of `ollie work` that has the bus: a thread that may use nothing else, and cannot start a program. It reads
 * the events of publishers, and passes jobs to the thread that runs the commands.
 *
 * @module
 */
import { DirectoryBus } from "../../../backends/directory/directory_bus.ts";
import type { Bus } from "../../../bus/bus.ts";
import { BusError } from "../../../bus/errors.ts";
import type { EventHeaders } from "../../../bus/event/event.ts";
import { identityOf } from "../../../bus/identity.ts";
import { answerJob, isLost, type Job, type JobAnswer, type JobOutput } from "../../../bus/job.ts";
import { reply } from "../../../bus/request.ts";
import { TopicError } from "../../../bus/event/topic.ts";
import type { Jobs } from "../../../bus/work.ts";
import { oncePerMinute } from "../../../internal/network/accept.ts";
import { logLine } from "../../output/failure.ts";
import { serveSandboxed } from "../../sandbox/worker.ts";
import { Drain } from "./drain.ts";
import type { WorkerSettings } from "./handler.ts";

/** First and longest time between two checks whether a group is drained, in milliseconds. */
const DRAIN_MS = [10, 500] as const;

/** Time for which a job waits if the bus has not reported its identity, in milliseconds. */
const IDENTITY_MS = 1000;

/** A job for the other thread. */
export interface ReceivedJob {
  /** Identifies this attempt. */
  readonly number: number;
  /** Identifies the job among those of all buses and groups, at whichever address a worker reaches its bus. */
  readonly key: string;
  readonly id: string;
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly attempt: number;
  readonly headers: EventHeaders | undefined;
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

/** A message of the other thread to a worker: a request to take no more jobs, or the output or result of a job. */
export type WorkerMessage = "stop" | ({ readonly number: number } & (Handled | { readonly output: JobOutput }));

/** A message of a worker to the other thread. */
export type WorkerReport =
  /** The group exists. */
  | { readonly type: "ready" }
  | { readonly type: "job"; readonly job: ReceivedJob }
  /** A job is cancelled, or is not this worker's any more. The worker still waits for its result. */
  | { readonly type: "aborted"; readonly number: number }
  /** The worker has ended: with an error, or with the number of jobs that have died if it has drained its group. */
  | { readonly type: "ended"; readonly error?: string; readonly died?: number };

/** A worker whose jobs the other thread handles. */
class RemoteWorker {
  readonly #bus: Bus;
  readonly #port: MessagePort;
  readonly #jobs: Jobs;
  /** The jobs that the other thread has, by their numbers. */
  readonly #handling = new Map<number, { readonly job: Job; readonly resolve: (handled: Handled) => void }>();
  readonly #warn = oncePerMinute((message) => logLine("ollie work", message, { level: "warning" }));
  #count = 0;
  #isStopping = false;
  #died: number | undefined;

  constructor(bus: Bus, { settings, port }: NewWorker, drain: Drain | undefined) {
    const { group, filters, options, concurrency } = settings;
    this.#bus = bus;
    this.#port = port;
    this.#jobs = bus.work(group, filters, options);
    port.onmessage = ({ data }: MessageEvent<WorkerMessage>) => this.#receive(data);
    this.#jobs.ready.then(async () => {
      this.#report({ type: "ready" });
      if (drain !== undefined) await this.#stopWhenDrained(drain);
    }, () => {
      // A failure reaches the calls of next().
    });
    this.#run(concurrency);
  }

  #receive(message: WorkerMessage): void {
    if (message === "stop") return this.#stop();
    const handling = this.#handling.get(message.number);
    if (handling === undefined) return;
    if ("output" in message) answerJob(handling.job, { type: "log", ...message.output });
    else handling.resolve(message);
  }

  /** Asks the group only while this worker is idle, since counting its jobs takes a while. */
  async #stopWhenDrained(drain: Drain): Promise<void> {
    const [firstMs, longestMs] = DRAIN_MS;
    for (let looks = 0; !this.#isStopping;) {
      const count = this.#count;
      await new Promise((resolve) => setTimeout(resolve, Math.min(longestMs, firstMs * 2 ** looks++)));
      if (this.#count !== count) looks = 0;
      if (this.#count !== count || this.#handling.size > 0) continue;
      const died = await drain.result();
      // A job that has arrived meanwhile is not a part of the result.
      if (died === undefined || this.#count !== count) continue;
      this.#died = died;
      this.#stop();
    }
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
    this.#isStopping = true;
    await this.#jobs.return().catch(fail);
    this.#report({ type: "ended", error, died: this.#died });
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
    const { promise, resolve } = Promise.withResolvers<Handled>();
    const abort = () => this.#report({ type: "aborted", number });
    job.signal.addEventListener("abort", abort);
    this.#handling.set(number, { job, resolve });
    try {
      const key = await this.#keyOf(job);
      if (key instanceof BusError) {
        this.#warn("identity", `cannot run the jobs of the group ${job.group}: ${key.message}; trying again`);
        return await job.release(IDENTITY_MS, key.message);
      }
      if (job.signal.aborted) return await job.release();
      // The bus may still need its own copy.
      const payload = job.payload.slice();
      const { id, topic, attempt, headers } = job;
      this.#report({ type: "job", job: { number, key, id, topic, attempt, payload, headers } }, payload.buffer);
      const handled = await promise;
      if (!isLost(job)) await answerJob(job, await this.#reply(job, handled));
    } catch (error) {
      // If another worker has the job now, this one need not answer it. A cancelled job can be lost, too.
      if (!job.signal.aborted) throw error;
    } finally {
      job.signal.removeEventListener("abort", abort);
      this.#handling.delete(number);
    }
  }

  /** Asks for the identity each time, since a server may have restarted with another bus. */
  async #keyOf({ group, id }: Job): Promise<string | BusError> {
    try {
      return await identityOf(`${await this.#bus.identity()} ${group} ${id}`);
    } catch (error) {
      if (error instanceof BusError) return error;
      throw error;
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
async function begin(bus: Bus, worker: NewWorker): Promise<void> {
  const { drains, group } = worker.settings;
  try {
    // Each job needs the identity. A server may be back in a moment, but a directory stays as it is.
    if (bus instanceof DirectoryBus) await bus.identity();
    new RemoteWorker(bus, worker, drains ? await Drain.begin(bus, group) : undefined);
  } catch (error) {
    if (!(error instanceof BusError)) throw error;
    const report: WorkerReport = { type: "ended", error: error.message };
    worker.port.postMessage(report);
    worker.port.close();
  }
}

serveSandboxed<MessagePort>(async (port, supervisor) => {
  const bus = await Promise.race([supervisor.openBus(), supervisor.stopped]);
  if (bus === undefined) return;
  port.onmessage = ({ data }: MessageEvent<NewWorker>) => begin(bus, data);
  supervisor.ready();
  await supervisor.stopped;
  port.close();
});
