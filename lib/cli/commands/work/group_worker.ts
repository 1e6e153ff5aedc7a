/**
 * A member of a work group whose jobs this thread handles. Another thread has the bus (`bus_thread.ts`).
 *
 * @module
 */
import { CommandError } from "../../errors.ts";
import type { Handled, NewWorker, ReceivedJob, WorkerMessage, WorkerReport } from "./bus_thread.ts";
import type { Handler } from "./handler.ts";

/** Handles a job. `lost` is aborted when the job is not this worker's any more, or must be given back. */
export type HandleJob = (job: ReceivedJob, lost: AbortSignal) => Promise<Handled>;

/** One worker. */
export class GroupWorker {
  readonly #port: MessagePort;
  readonly #handle: HandleJob;
  readonly #cancelled: AbortSignal;
  /** The jobs that are handled now, by their numbers. */
  readonly #handling = new Map<number, { readonly lost: AbortController; readonly ended: Promise<void> }>();
  readonly #ready = Promise.withResolvers<void>();
  readonly #ended = Promise.withResolvers<void>();
  #failure: unknown;
  /** Resolves once the group exists. Stays pending if the worker fails before. */
  readonly ready: Promise<void> = this.#ready.promise;
  /** Resolves once the worker has no jobs any more. Rejects with a {@linkcode CommandError} if it could not go on. */
  readonly ended: Promise<void> = this.#ended.promise;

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
    const { group, filters, concurrency, options } = handler;
    const message: NewWorker = { settings: { group, filters, concurrency, options }, port: port2 };
    thread.postMessage(message, [port2]);
  }

  /** Takes no more jobs, and ends once those that it has are handled. */
  stop(): void {
    this.#send("stop");
  }

  readonly #cancel = (): void => {
    for (const { lost } of this.#handling.values()) lost.abort();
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
      case "lost":
        return this.#handling.get(report.number)?.lost.abort();
      case "ended":
        return void this.#end(report.error);
    }
  }

  async #end(error: string | undefined): Promise<void> {
    // The commands of lost jobs are being ended.
    await Promise.all(Array.from(this.#handling.values(), ({ ended }) => ended));
    this.#port.close();
    this.#cancelled.removeEventListener("abort", this.#cancel);
    if (error !== undefined) this.#failure ??= new CommandError(error);
    if (this.#failure === undefined) this.#ended.resolve();
    else this.#ended.reject(this.#failure);
  }

  #begin(job: ReceivedJob): void {
    // The job may have been in flight when the user cancelled the commands.
    if (this.#cancelled.aborted) return this.#send({ number: job.number, answer: { type: "release" } });
    const lost = new AbortController();
    this.#handling.set(job.number, { lost, ended: this.#answer(job, lost.signal) });
  }

  async #answer(job: ReceivedJob, lost: AbortSignal): Promise<void> {
    let handled: Handled = { answer: { type: "release" } };
    try {
      handled = await this.#handle(job, lost);
    } catch (error) {
      // The next job would meet the same failure.
      this.#failure ??= error;
      this.stop();
    }
    this.#handling.delete(job.number);
    this.#send({ number: job.number, ...handled });
  }
}
