/**
 * The part of `ollie work` that has the bus: a thread that may use nothing else, and cannot start a program. It reads
 * the events of publishers, and passes jobs to the thread that runs the commands.
 *
 * @module
 */
import type { RawBus, RawPublishOptions } from "../../../core/bus/bus.ts";
import { reply } from "../../../core/bus/request.ts";
import { type EventParts, jsonToPayload, markText } from "../../../core/event/event.ts";
import { encodeEventJson } from "../../../core/event/json.ts";
import { toBatchSettings } from "../../../core/work/batch_collector.ts";
import { type DrainStatus, listEarlierDeaths, readDrainStatus } from "../../../core/work/drain.ts";
import { createBatchLog, isAnswer, type JobAction, type RawJob } from "../../../core/work/job.ts";
import { type JobResult, JobWorker } from "../../../core/work/job_worker.ts";
import { NO_WORK_GROUPS } from "../../../core/work/rules.ts";
import { scheduleImmediate } from "../../../platform/async/event_loop.ts";
import { waitForAbort } from "../../../platform/async/timers.ts";
import { concatBytes } from "../../../platform/encoding/bytes.ts";
import { JsonText } from "../../../platform/encoding/json.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { loadBuiltinModule } from "../../../platform/runtime/node.ts";
import { throttleLog } from "../../../platform/runtime/throttle_log.ts";
import { logLine } from "../../output/failure.ts";
import { serveSandboxed } from "../../sandbox/worker.ts";
import type { Handler } from "./handler.ts";
import { createPortQueue, type PostMessage } from "./port_queue.ts";

/** Time for which a job waits if the bus has not reported its identity, in milliseconds. */
const IDENTITY_RETRY_DELAY_MS = 1000;

const NEWLINE = Uint8Array.of(10);
const utf8 = new TextEncoder();

/**
 * A job for the main thread. Its payload is the input of its command. A batch has the form of its first job, with a
 * line for each job.
 */
export interface ReceivedJob {
  readonly type: "job";
  /** Identifies this attempt. */
  readonly name: string;
  /** Identifies each job among those of all buses and groups, at whichever address a worker reaches its bus. */
  readonly keys: readonly string[];
  readonly attempt: number;
  /** Whether a worker has had one of the jobs before. */
  readonly isRedelivered: boolean;
  readonly event: EventParts;
}

/** A message from the main thread: a new worker, with a port of its own. */
export interface StartWorkerMessage {
  readonly settings: Pick<
    Handler,
    "group" | "filters" | "concurrency" | "isPersistent" | "batch" | "options" | "drains" | "sendsReplies"
  >;
  /** When the process started, in milliseconds since 1970. This thread starts later. */
  readonly startedAt: number;
  readonly port: MessagePort;
}

/** A message from the main thread to a worker: a request to take no more jobs, or an action on a job. */
export type WorkerMessage = "stop" | ({ readonly name: string; readonly action: JobAction } & ResultDetails);

/** The parts of an attempt's result beside its answer. */
export type ResultDetails = Omit<JobResult, "answer">;

/** The end of a worker: with an error, or with the number of jobs that have died if it has drained its group. */
export type WorkerExit = { readonly type: "ended"; readonly error?: string; readonly died?: number };

/** A message of a worker to the main thread. */
export type WorkerReport =
  /** The group exists. */
  | { readonly type: "ready" }
  | ReceivedJob
  /** A job is cancelled, or is not this worker's any more. The worker still waits for its result. */
  | { readonly type: "aborted"; readonly name: string }
  /** The group's decision on a held job that has asked to start. */
  | { readonly type: "start"; readonly name: string; readonly isAllowed: boolean }
  | WorkerExit;

const warn = throttleLog((message) => logLine("ollie work", message, { level: "warning" }));

/**
 * Passes jobs to the main thread, and their results back, until the worker is stopped or has drained its group.
 *
 * @returns the number of jobs that have died, if it has drained its group
 * @throws {BusError} If the worker cannot continue.
 */
async function relayJobs(
  bus: RawBus,
  { settings, startedAt, port }: StartWorkerMessage,
  report: PostMessage<WorkerReport>,
): Promise<number | undefined> {
  const { group, filters, options, concurrency, isPersistent, batch, drains, sendsReplies } = settings;
  // Each job needs the identity. Fail early only for a bus in files, since a server's failure may be transient.
  const localIdentity = bus.catalog === undefined ? undefined : await bus.identity();
  const stopping = new AbortController();
  /** The jobs that the main thread has, by name. */
  const pending = new Map<string, { perform(action: JobAction): void; resolve(result: JobResult): void }>();
  let takenCount = 0;
  const receive = (data: WorkerMessage) => {
    if (data === "stop") stopping.abort();
    else if (isAnswer(data.action)) pending.get(data.name)?.resolve({ ...data, answer: data.action });
    else pending.get(data.name)?.perform(data.action);
  };
  port.onmessage = ({ data }: MessageEvent<WorkerMessage[]>) => data.forEach(receive);
  // The bus may wait for a server without a limit.
  const checkDrain = drains
    ? await Promise.race([beginDrain(bus, settings, startedAt), waitForAbort(stopping.signal)])
    : undefined;
  if (stopping.signal.aborted) return undefined;

  /** Lets the main thread run one command for some jobs. If one of them is aborted, it stops the command. */
  async function relayCommand(jobs: readonly RawJob[]): Promise<JobResult> {
    const name = `${++takenCount}`;
    const [job] = jobs;
    const { id, time, topic, attempt } = job;
    let keys;
    try {
      // A server may have restarted with another bus, so ask each time.
      const identity = localIdentity ?? await bus.identity();
      keys = jobs.map(({ id }) => deriveKey(`${identity} ${group} ${id}`));
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      warn(group, `cannot run the jobs of the group ${group}: ${error.message}; trying again`);
      return { answer: { type: "release", delayMs: IDENTITY_RETRY_DELAY_MS, reason: error.message } };
    }
    if (jobs.some(({ signal }) => signal.aborted)) return { answer: { type: "release" } };
    const reportAbort = () => report({ type: "aborted", name });
    for (const { signal } of jobs) signal.addEventListener("abort", reportAbort);
    const payload = formatInput(jobs, settings);
    const event = { id, time, topic, payload, headers: job.headers };
    const isRedelivered = jobs.some((job) => job.isRedelivered);
    report({ type: "job", name, keys, attempt, isRedelivered, event }, payload);
    const log = jobs.length > 1 ? createBatchLog(jobs) : undefined;
    const perform = async (action: JobAction) => {
      if (log && action.type === "log") return log(action);
      const isAllowed = await job.perform(action).then(() => true, () => false);
      if (action.type === "extend" && action.held === false) report({ type: "start", name, isAllowed });
    };
    const result = await new Promise<JobResult>((resolve) => pending.set(name, { perform, resolve }));
    pending.delete(name);
    return result;
  }

  function relayJob(job: RawJob): Promise<JobResult> {
    // See `toBatchSettings`.
    if (batch && options.retries === 0) job.forbidRetry();
    return relayCommand([job]);
  }

  const worker = new JobWorker(bus.work(group, filters, batch ? toBatchSettings(options) : options), {
    retries: options.retries,
    // A persistent command answers each job by itself, so its jobs need not be collected.
    concurrency: isPersistent ? concurrency * (batch?.size ?? 1) : concurrency,
    signal: stopping.signal,
    handle: relayJob,
    batch: batch && !isPersistent ? { ...batch, handle: async (jobs) => (await relayCommand(jobs)).answer } : undefined,
    sendReply: sendsReplies ? (job, value, reason) => sendReply(bus, job, value, reason) : undefined,
  });
  // A failure reaches `closed`, too.
  worker.ready.then(() => report({ type: "ready" }), () => {});
  const drained = checkDrain ? worker.drain(checkDrain).finally(() => stopping.abort()) : undefined;
  const [died] = await Promise.all([drained, worker.closed.finally(() => stopping.abort())]);
  return died;
}

/** Returns the input of a command in a buffer of its own. The bus may still use a payload. */
function formatInput(jobs: readonly RawJob[], { isPersistent, batch }: StartWorkerMessage["settings"]): Uint8Array {
  const [job] = jobs;
  if (isPersistent) {
    return concatBytes([encodeEventJson(job).subarray(0, -1), utf8.encode(`,"attempt":${job.attempt}}\n`)]);
  }
  return batch ? concatBytes(jobs.flatMap((job) => [encodeEventJson(job), NEWLINE])) : job.payload.slice();
}

/** Answers a request with the output of a command, or with the JSON of a result. A string is sent as its text. */
function sendReply(bus: RawBus, job: RawJob, value: unknown, reason: string | undefined): Promise<boolean> {
  if (typeof value !== "string") return reply(bus, job, value instanceof Uint8Array ? value : "", reason);
  const publish = (topic: string, result: unknown, options: Pick<RawPublishOptions, "headers">) => {
    const headers = markText(result, options.headers);
    return bus.publish(topic, jsonToPayload(result, headers), { headers });
  };
  return reply({ publish }, job, value.startsWith('"') ? JSON.parse(value) : new JsonText(value), reason);
}

/**
 * Counts the unfinished jobs of the worker's filters, or else those that have died in this run, with any worker.
 * Returns `undefined` while the bus is unreachable.
 */
type CheckDrain = () => Promise<DrainStatus | undefined>;

/**
 * Begins `--drain`, before the worker joins. The group need not exist.
 *
 * @throws {BusError} If the bus does not list its groups.
 */
async function beginDrain(
  { groups }: RawBus,
  { group, filters }: StartWorkerMessage["settings"],
  startedAt: number,
): Promise<CheckDrain> {
  if (groups === undefined) throw new BusError("unsupported", `cannot use --drain: ${NO_WORK_GROUPS}`);
  const drained = { groups, group, filters };
  const earlierDeaths = await listEarlierDeaths(drained, startedAt);
  return () =>
    readDrainStatus(drained, earlierDeaths).catch((error) =>
      error instanceof BusError ? undefined : Promise.reject(error)
    );
}

/** Returns 32 hexadecimal digits. The asynchronous hash of Web Crypto would cost a job in a batch a tenth more. */
function deriveKey(name: string): string {
  return loadBuiltinModule("node:crypto").hash("sha256", name, "hex").slice(0, 32);
}

/** Runs a worker, and reports its end. */
async function serveWorker(bus: RawBus, worker: StartWorkerMessage): Promise<void> {
  const { port, settings: { isPersistent, batch } } = worker;
  const report = createPortQueue<WorkerReport>(port, isPersistent && batch !== undefined);
  try {
    report({ type: "ended", died: await relayJobs(bus, worker, report) });
  } catch (error) {
    if (!(error instanceof BusError)) throw error;
    report({ type: "ended", error: error.message });
  }
  // The last report may still be queued.
  scheduleImmediate(() => port.close());
}

serveSandboxed<MessagePort>(async (port, supervisor) => {
  const bus = await Promise.race([supervisor.openBus(), supervisor.stopped]);
  if (bus === undefined) return;
  port.onmessage = ({ data }: MessageEvent<StartWorkerMessage>) => serveWorker(bus, data);
  supervisor.ready();
  await supervisor.stopped;
  port.close();
});
