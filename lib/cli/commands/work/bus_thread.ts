/**
 * The part of `ollie work` that has the bus: a thread that may use nothing else, and cannot start a program. It reads
 * the events of publishers, and passes jobs to the thread that runs the commands.
 *
 * @module
 */
import { DirectoryBus } from "../../../backends/directory/directory_bus.ts";
import type { Bus } from "../../../core/bus/bus.ts";
import { deriveIdentity } from "../../../core/bus/identity.ts";
import { reply } from "../../../core/bus/request.ts";
import type { EventParts } from "../../../core/event/event.ts";
import { isAnswer, type Job, type JobAction, type JobAnswer } from "../../../core/work/job.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { throttleLog } from "../../../platform/network/accept.ts";
import { JobSession, type TakenJob } from "../../../servers/shared/job_session.ts";
import { logLine } from "../../output/failure.ts";
import { serveSandboxed } from "../../sandbox/worker.ts";
import { beginDrain, type CountDeadJobs } from "./drain.ts";
import type { Handler } from "./handler.ts";

/** First and longest time between two checks whether a group is drained, in milliseconds. */
const DRAIN_POLL_RANGE_MS = [10, 500] as const;

/** Time for which a job waits if the bus has not reported its identity, in milliseconds. */
const IDENTITY_RETRY_DELAY_MS = 1000;

/** A job for the main thread. */
export interface ReceivedJob {
  readonly type: "job";
  /** Identifies this attempt. */
  readonly name: string;
  /** Identifies the job among those of all buses and groups, at whichever address a worker reaches its bus. */
  readonly key: string;
  readonly attempt: number;
  readonly event: EventParts;
}

/** The answer to a request, or the reason why there is none. */
type Reply = { readonly payload: Uint8Array | string; readonly error?: string };

/** A handled job. */
export interface HandlerResult {
  readonly answer: JobAnswer;
  readonly reply?: Reply;
}

/** A message from the main thread: a new worker, with a port of its own. */
export interface StartWorkerMessage {
  readonly settings: Pick<Handler, "group" | "filters" | "concurrency" | "options" | "drains">;
  readonly port: MessagePort;
}

/** A message from the main thread to a worker: a request to take no more jobs, or an action on a job. */
export type WorkerMessage = "stop" | { readonly name: string; readonly action: JobAction; readonly reply?: Reply };

/** The end of a worker: with an error, or with the number of jobs that have died if it has drained its group. */
export type WorkerExit = { readonly type: "ended"; readonly error?: string; readonly died?: number };

/** A message of a worker to the main thread. */
export type WorkerReport =
  /** The group exists. */
  | { readonly type: "ready" }
  | ReceivedJob
  /** A job is cancelled, or is not this worker's any more. The worker still waits for its result. */
  | { readonly type: "aborted"; readonly name: string }
  | WorkerExit;

const warn = throttleLog((message) => logLine("ollie work", message, { level: "warning" }));

/**
 * Passes jobs to the main thread, and their results back, until the worker is stopped or has drained its group.
 *
 * @returns the number of jobs that have died, if it has drained its group
 * @throws {BusError} If the worker cannot continue.
 */
async function relayJobs(bus: Bus, { settings, port }: StartWorkerMessage): Promise<number | undefined> {
  // Each job needs the identity. Fail early only for a directory, since the failure of a server may be transient.
  if (bus instanceof DirectoryBus) await bus.identity();
  const countDeadJobs = settings.drains ? await beginDrain(bus, settings.group) : undefined;
  const session = new JobSession(bus, settings);
  const stopping = new AbortController();
  /** Receives the result of each job that the main thread has, by name. */
  const pending = new Map<string, (result: HandlerResult) => void>();
  port.onmessage = ({ data }: MessageEvent<WorkerMessage>) => {
    if (data === "stop") stopping.abort();
    else if (isAnswer(data.action)) pending.get(data.name)?.({ answer: data.action, reply: data.reply });
    else session.settle(data.name, data.action);
  };

  /** Lets the main thread handle a job, and returns the answer. */
  async function relayJob({ name, job }: TakenJob): Promise<JobAnswer> {
    const { group, id, time, topic, attempt, headers, signal } = job;
    let key;
    try {
      // A server may have restarted with another bus, so ask each time.
      key = await deriveIdentity(`${await bus.identity()} ${group} ${id}`);
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      warn(group, `cannot run the jobs of the group ${group}: ${error.message}; trying again`);
      return { type: "release", delayMs: IDENTITY_RETRY_DELAY_MS, reason: error.message };
    }
    if (signal.aborted) return { type: "release" };
    signal.addEventListener("abort", () => postReport(port, { type: "aborted", name }));
    // Transfer a copy of the payload, since the bus may still use the original.
    const payload = job.payload.slice();
    postReport(port, { type: "job", name, key, attempt, event: { id, time, topic, payload, headers } }, payload.buffer);
    const result = await new Promise<HandlerResult>((resolve) => pending.set(name, resolve));
    pending.delete(name);
    return session.has(name) ? await sendReply(bus, job, result) : result.answer;
  }

  const loops = Array.from({ length: settings.concurrency }, async () => {
    for (let taken; (taken = await session.take(stopping.signal)) !== undefined;) {
      await session.settle(taken.name, await relayJob(taken));
    }
  });
  // A failure reaches take(), too.
  session.ready.then(() => postReport(port, { type: "ready" }), () => {});
  try {
    const [died] = await Promise.all([countDeadJobs && stopWhenDrained(session, countDeadJobs, stopping), ...loops]);
    return died;
  } finally {
    stopping.abort();
    await session.close();
  }
}

/** Asks the group only while the worker is idle, since counting its jobs takes a while. */
async function stopWhenDrained(session: JobSession, countDeadJobs: CountDeadJobs, stopping: AbortController) {
  await session.ready;
  const [minDelayMs, maxDelayMs] = DRAIN_POLL_RANGE_MS;
  for (let delayMs: number = minDelayMs; !stopping.signal.aborted;) {
    const { takenCount } = session;
    await sleep(delayMs);
    const isIdle = () => session.takenCount === takenCount && session.size === 0;
    const died = isIdle() ? await countDeadJobs() : undefined;
    // A job that has arrived meanwhile is not a part of the result.
    if (died !== undefined && isIdle()) {
      stopping.abort();
      return died;
    }
    delayMs = session.takenCount === takenCount ? Math.min(2 * delayMs, maxDelayMs) : minDelayMs;
  }
}

/** Answers a request. If the bus does not take the answer, the job has failed. */
async function sendReply(bus: Bus, job: Job, { answer, reply: response }: HandlerResult): Promise<JobAnswer> {
  try {
    if (response !== undefined) await reply(bus, job, response.payload, response.error);
  } catch (error) {
    if (!(error instanceof BusError)) throw error;
    return { type: "retry", reason: error.message };
  }
  return answer;
}

function postReport(port: MessagePort, message: WorkerReport, ...transferred: Transferable[]): void {
  port.postMessage(message, transferred);
}

/** Runs a worker, and reports its end. */
async function serveWorker(bus: Bus, worker: StartWorkerMessage): Promise<void> {
  try {
    postReport(worker.port, { type: "ended", died: await relayJobs(bus, worker) });
  } catch (error) {
    if (!(error instanceof BusError)) throw error;
    postReport(worker.port, { type: "ended", error: error.message });
  }
  worker.port.close();
}

serveSandboxed<MessagePort>(async (port, supervisor) => {
  const { bus } = await Promise.race([supervisor.openBus(), supervisor.stopped]) ?? {};
  if (bus === undefined) return;
  port.onmessage = ({ data }: MessageEvent<StartWorkerMessage>) => serveWorker(bus, data);
  supervisor.ready();
  await supervisor.stopped;
  port.close();
});
