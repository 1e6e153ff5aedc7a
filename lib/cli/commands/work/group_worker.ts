/**
 * A member of a work group whose jobs this thread handles. Another thread has the bus (`bus_thread.ts`).
 *
 * @module
 */
import { type JobAction, RawJob } from "../../../core/work/job.ts";
import type { JobResult } from "../../../core/work/job_worker.ts";
import { CommandError } from "../../errors.ts";
import type {
  ReceivedJob,
  ResultDetails,
  StartWorkerMessage,
  WorkerExit,
  WorkerMessage,
  WorkerReport,
} from "./bus_thread.ts";
import type { Handler } from "./handler.ts";
import { createPortQueue } from "./port_queue.ts";

/** Options of {@linkcode runWorker}. */
export interface WorkerOptions {
  /** The port of the bus's thread. */
  readonly thread: MessagePort;
  /** Aborted when the worker should take no more jobs. It then ends once its jobs are handled. */
  readonly stopped: AbortSignal;
  /** Aborted when the worker should also abort its jobs, and release them. */
  readonly cancelled: AbortSignal;
  /** Called once the group exists. */
  onReady(): void;
  /** Handles a job, or a batch in the form of one. {@linkcode ReceivedJob} explains the keys. */
  handle(job: RawJob, keys: readonly string[]): Promise<JobResult>;
}

/**
 * Handles the jobs that a handler selects.
 *
 * @returns the number of jobs that have died, if the worker has drained its group
 * @throws {CommandError} If the worker cannot continue.
 */
export async function runWorker(
  { group, filters, concurrency, isPersistent, batch, options, drains, sendsReplies }: Handler,
  { thread, stopped, cancelled, onReady, handle }: WorkerOptions,
): Promise<number | undefined> {
  const { port1: port, port2 } = new MessageChannel();
  const send = createPortQueue<WorkerMessage>(port, isPersistent && batch !== undefined);
  const running = new Map<string, { readonly stop: AbortController; readonly answered: Promise<void> }>();
  /** The held jobs that have asked to start, by name. */
  const starting = new Map<string, (mayStart: boolean) => void>();
  let failure: unknown;

  async function extendJob(name: string, held: boolean | undefined): Promise<void> {
    send({ name, action: { type: "extend", held } });
    if (held !== false) return;
    const mayStart = await new Promise<boolean>((resolve) => starting.set(name, resolve));
    starting.delete(name);
    if (!mayStart) throw new CommandError("cannot start the job: its group has taken it back");
  }

  async function answerJob(received: ReceivedJob, signal: AbortSignal): Promise<void> {
    const { name, keys, attempt, isRedelivered, event } = received;
    let result: JobResult = { answer: { type: "release" } };
    const sendAction = (action: JobAction, details?: ResultDetails) =>
      Promise.resolve(send({ name, action, ...details }));
    const job = new RawJob(event, {
      group,
      attempt,
      isRedelivered,
      signal,
      answer: (answer) => {
        const { answer: _, ...details } = result;
        return sendAction(answer, details);
      },
      extend: (held) => extendJob(name, held),
      log: (output) => sendAction({ type: "log", ...output }),
    });
    try {
      // The job may have been in flight when the user cancelled the commands.
      if (!cancelled.aborted) result = await handle(job, keys);
    } catch (error) {
      // Stop the worker, since the next job would fail in the same way.
      failure ??= error;
      send("stop");
    }
    await job.perform(result.answer);
    running.delete(name);
  }

  const ended = new Promise<WorkerExit>((resolve) => {
    const receive = (data: WorkerReport) => {
      if (data.type === "ready") return onReady();
      if (data.type === "ended") return resolve(data);
      if (data.type === "aborted") return running.get(data.name)?.stop.abort();
      if (data.type === "start") return starting.get(data.name)?.(data.isAllowed);
      const stop = new AbortController();
      running.set(data.name, { stop, answered: answerJob(data, stop.signal) });
    };
    port.onmessage = ({ data }: MessageEvent<WorkerReport[]>) => data.forEach(receive);
  });
  const settings = { group, filters, concurrency, isPersistent, batch, options, drains, sendsReplies };
  const startedAt = Math.floor(performance.timeOrigin);
  thread.postMessage({ settings, startedAt, port: port2 } satisfies StartWorkerMessage, [port2]);
  const listeners = new AbortController();
  const { signal } = listeners;
  if (stopped.aborted) send("stop");
  stopped.addEventListener("abort", () => send("stop"), { signal });
  cancelled.addEventListener("abort", () => running.forEach(({ stop }) => stop.abort()), { signal });

  const { error, died } = await ended;
  // Wait for the commands of lost jobs, which are still being terminated.
  await Promise.all(Array.from(running.values(), ({ answered }) => answered));
  listeners.abort();
  port.close();
  if (failure !== undefined) throw failure;
  if (error !== undefined) throw new CommandError(error);
  return died;
}
