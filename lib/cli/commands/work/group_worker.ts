/**
 * A member of a work group whose jobs this thread handles. Another thread has the bus (`bus_thread.ts`).
 *
 * @module
 */
import type { Timer } from "../../../bus/event/time.ts";
import { joinOutput, NO_OUTPUT } from "../../../bus/job.ts";
import { CommandError } from "../../errors.ts";
import type { Handled, NewWorker, ReceivedJob, WorkerMessage, WorkerReport } from "./bus_thread.ts";
import type { Handler } from "./handler.ts";

/** Time for which output is collected before it goes to the other thread, in milliseconds. This bounds its queue. */
const OUTPUT_MS = 50;

/** The connection of a running job to its worker. */
export interface JobContext {
  /** Aborted when the job is cancelled, is not this worker's any more, or must be given back. */
  readonly signal: AbortSignal;
  /** Adds text to the output of the attempt. */
  readonly log: (text: string) => void;
}

/** Handles a job. */
export type HandleJob = (job: ReceivedJob, context: JobContext) => Promise<Handled>;

/** One worker. */
export class GroupWorker {
  readonly #port: MessagePort;
  readonly #handle: HandleJob;
  readonly #cancelled: AbortSignal;
  /** The jobs that are handled now, by their names. */
  readonly #handling = new Map<string, { readonly controller: AbortController; readonly ended: Promise<void> }>();
  readonly #ready = Promise.withResolvers<void>();
  readonly #ended = Promise.withResolvers<number | undefined>();
  #failure: unknown;
  /** Resolves once the group exists. Stays pending if the worker fails before. */
  readonly ready: Promise<void> = this.#ready.promise;
  /**
   * Resolves once the worker has no jobs any more; if it has drained its group, with the number of jobs that have died.
   * Rejects with a {@linkcode CommandError} if it could not go on.
   */
  readonly ended: Promise<number | undefined> = this.#ended.promise;

  /**
   * Begins to take jobs.
   *
   * @param thread the port of the bus's thread
   * @param handler selects the jobs, and their number at a time
   * @param cancelled gives the jobs back
   * @param handle handles a job
   */
  constructor(thread: MessagePort, handler: Handler, cancelled: AbortSignal, handle: HandleJob) {
    const { port1, port2 } = new MessageChannel();
    this.#port = port1;
    this.#handle = handle;
    this.#cancelled = cancelled;
    cancelled.addEventListener("abort", this.#cancel);
    port1.onmessage = ({ data }: MessageEvent<WorkerReport>) => this.#receive(data);
    const { group, filters, concurrency, options, drains } = handler;
    const message: NewWorker = { settings: { group, filters, concurrency, options, drains }, port: port2 };
    thread.postMessage(message, [port2]);
  }

  /** Takes no more jobs, and ends once those that it has are handled. */
  stop(): void {
    this.#send("stop");
  }

  readonly #cancel = (): void => {
    for (const { controller } of this.#handling.values()) controller.abort();
  };

  #send(message: WorkerMessage): void {
    this.#port.postMessage(message);
  }

  #receive(report: WorkerReport): void {
    switch (report.type) {
      case "ready":
        return this.#ready.resolve();
      case "job":
        return this.#begin(report.job);
      case "aborted":
        return this.#handling.get(report.name)?.controller.abort();
      case "ended":
        return void this.#end(report.error, report.died);
    }
  }

  async #end(error: string | undefined, died: number | undefined): Promise<void> {
    // The commands of lost jobs are being ended.
    await Promise.all(Array.from(this.#handling.values(), ({ ended }) => ended));
    this.#port.close();
    this.#cancelled.removeEventListener("abort", this.#cancel);
    if (error !== undefined) this.#failure ??= new CommandError(error);
    if (this.#failure === undefined) this.#ended.resolve(died);
    else this.#ended.reject(this.#failure);
  }

  #begin(job: ReceivedJob): void {
    // The job may have been in flight when the user cancelled the commands.
    if (this.#cancelled.aborted) return this.#send({ name: job.name, answer: { type: "release" } });
    const controller = new AbortController();
    this.#handling.set(job.name, { controller, ended: this.#answer(job, controller.signal) });
  }

  async #answer(job: ReceivedJob, signal: AbortSignal): Promise<void> {
    let output = NO_OUTPUT;
    let timer: Timer | undefined;
    const flush = () => {
      clearTimeout(timer);
      if (output !== NO_OUTPUT) this.#send({ name: job.name, output });
      [output, timer] = [NO_OUTPUT, undefined];
    };
    const log = (text: string) => {
      // A program that the command has left in the background may print more.
      if (!this.#handling.has(job.name)) return;
      output = joinOutput(output, { text, skipped: 0 });
      timer ??= setTimeout(flush, OUTPUT_MS);
    };
    let handled: Handled = { answer: { type: "release" } };
    try {
      handled = await this.#handle(job, { signal, log });
    } catch (error) {
      // The next job would meet the same failure.
      this.#failure ??= error;
      this.stop();
    }
    this.#handling.delete(job.name);
    flush();
    this.#send({ name: job.name, ...handled });
  }
}
