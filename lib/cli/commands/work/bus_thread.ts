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
import type { Job, JobOutcome, JobOutput } from "../../../bus/job.ts";
import { reply } from "../../../bus/request.ts";
import { TopicError } from "../../../bus/event/topic.ts";
import { oncePerMinute } from "../../../internal/network/accept.ts";
import { JobSession, type TakenJob } from "../../../serving/job_session.ts";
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
  readonly name: string;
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
  readonly answer: JobOutcome;
  /** The answer to a request, or the reason why there is none. */
  readonly reply?: { readonly payload: Uint8Array | string; readonly error?: string };
}

/** A message of the other thread: a new worker, with a port of its own. */
export interface NewWorker {
  readonly settings: WorkerSettings;
  readonly port: MessagePort;
}

/** A message of the other thread to a worker: a request to take no more jobs, or the output or result of a job. */
export type WorkerMessage = "stop" | ({ readonly name: string } & (Handled | { readonly output: JobOutput }));

/** A message of a worker to the other thread. */
export type WorkerReport =
  /** The group exists. */
  | { readonly type: "ready" }
  | { readonly type: "job"; readonly job: ReceivedJob }
  /** A job is cancelled, or is not this worker's any more. The worker still waits for its result. */
  | { readonly type: "aborted"; readonly name: string }
  /** The worker has ended: with an error, or with the number of jobs that have died if it has drained its group. */
  | { readonly type: "ended"; readonly error?: string; readonly died?: number };

/** Passes the jobs of one session to the other thread, and their results back. */
class JobRelay {
  readonly #bus: Bus;
  readonly #port: MessagePort;
  readonly #session: JobSession;
  /** Aborted when the worker should take no more jobs. */
  readonly #stopping = new AbortController();
  /** Receives the result of each job that the other thread has, by name. */
  readonly #pending = new Map<string, (handled: Handled) => void>();
  readonly #warn = oncePerMinute((message) => logLine("ollie work", message, { level: "warning" }));
  /** Number of jobs so far. */
  #taken = 0;

  constructor(bus: Bus, { settings, port }: NewWorker) {
    this.#bus = bus;
    this.#port = port;
    this.#session = new JobSession(bus, settings);
    port.onmessage = ({ data }: MessageEvent<WorkerMessage>) => this.#receive(data);
  }

  /**
   * Relays jobs until the worker is stopped, or has drained its group.
   *
   * @returns the number of jobs that have died, if it has drained its group
   * @throws {BusError} If the worker cannot continue.
   */
  async run(concurrency: number, drain: Drain | undefined): Promise<number | undefined> {
    try {
      this.#session.ready.then(() => report(this.#port, { type: "ready" }), () => {
        // A failure reaches take(), too.
      });
      const loops = Array.from({ length: concurrency }, () => this.#relayJobs());
      const [died] = await Promise.all([drain && this.#stopWhenDrained(drain), ...loops]);
      return died;
    } finally {
      this.#stopping.abort();
      await this.#session.close();
    }
  }

  #receive(message: WorkerMessage): void {
    if (message === "stop") this.#stopping.abort();
    else if ("output" in message) this.#session.settle(message.name, { type: "log", ...message.output });
    else this.#pending.get(message.name)?.(message);
  }

  /** Asks the group only while this worker is idle, since counting its jobs takes a while. */
  async #stopWhenDrained(drain: Drain): Promise<number | undefined> {
    await this.#session.ready;
    const [firstMs, longestMs] = DRAIN_MS;
    for (let delayMs: number = firstMs; !this.#stopping.signal.aborted;) {
      const taken = this.#taken;
      await new Promise((resolve) => setTimeout(resolve, delayMs));
      const isIdle = () => this.#taken === taken && this.#session.size === 0;
      const died = isIdle() ? await drain.result() : undefined;
      // A job that has arrived meanwhile is not a part of the result.
      if (died !== undefined && isIdle()) {
        this.#stopping.abort();
        return died;
      }
      delayMs = this.#taken === taken ? Math.min(2 * delayMs, longestMs) : firstMs;
    }
  }

  /** Relays one job after another. */
  async #relayJobs(): Promise<void> {
    for (let taken; (taken = await this.#session.take(this.#stopping.signal)) !== undefined;) {
      this.#taken++;
      await this.#session.settle(taken.name, await this.#relay(taken));
    }
  }

  /** Lets the other thread handle a job, and returns the answer. */
  async #relay({ name, job }: TakenJob): Promise<JobOutcome> {
    const { group, id, topic, attempt, headers, signal } = job;
    let key;
    try {
      // A server may have restarted with another bus, so ask each time.
      key = await identityOf(`${await this.#bus.identity()} ${group} ${id}`);
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      this.#warn("identity", `cannot run the jobs of the group ${group}: ${error.message}; trying again`);
      return { type: "release", delayMs: IDENTITY_MS, reason: error.message };
    }
    if (signal.aborted) return { type: "release" };
    signal.addEventListener("abort", () => report(this.#port, { type: "aborted", name }));
    // The bus may still need its own copy.
    const payload = job.payload.slice();
    report(this.#port, { type: "job", job: { name, key, id, topic, attempt, payload, headers } }, payload.buffer);
    const handled = await new Promise<Handled>((resolve) => this.#pending.set(name, resolve));
    this.#pending.delete(name);
    return this.#session.has(name) ? await this.#reply(job, handled) : handled.answer;
  }

  /** Answers a request. If the bus does not take the answer, the job has failed. */
  async #reply(job: Job, { answer, reply: answered }: Handled): Promise<JobOutcome> {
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

function report(port: MessagePort, message: WorkerReport, ...transferred: Transferable[]): void {
  port.postMessage(message, transferred);
}

/** Runs a worker, and reports its end. */
async function runWorker(bus: Bus, worker: NewWorker): Promise<void> {
  const { port, settings: { drains, group, concurrency } } = worker;
  try {
    // Each job needs the identity. A server may be back in a moment, but a directory stays as it is.
    if (bus instanceof DirectoryBus) await bus.identity();
    const drain = drains ? await Drain.begin(bus, group) : undefined;
    report(port, { type: "ended", died: await new JobRelay(bus, worker).run(concurrency, drain) });
  } catch (error) {
    if (!(error instanceof BusError)) throw error;
    report(port, { type: "ended", error: error.message });
  }
  port.close();
}

serveSandboxed<MessagePort>(async (port, supervisor) => {
  const bus = await Promise.race([supervisor.openBus(), supervisor.stopped]);
  if (bus === undefined) return;
  port.onmessage = ({ data }: MessageEvent<NewWorker>) => runWorker(bus, data);
  supervisor.ready();
  await supervisor.stopped;
  port.close();
});
