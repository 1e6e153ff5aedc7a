/**
 * A worker at a 9P server. It opens `work/GROUP.json` once for each job that it has at a time.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import type { Timer } from "../../bus/event/time.ts";
import { Job, type JobAction, type JobAnswer, JobCancelledError } from "../../bus/job.ts";
import type { WorkOptions } from "../../bus/work.ts";
import { WorkerJobs } from "../../work/worker_jobs.ts";
import type { RemoteFile } from "./client.ts";
import { NinepError } from "../protocol/error.ts";
import { CANCELLED_JOB, LOST_JOB } from "../protocol/bus_error.ts";
import { formatAnswer } from "../protocol/job_answer.ts";
import { formatWorkRequest } from "../protocol/work_request.ts";
import type { Connections, NinepConnection } from "./connections.ts";
import { contentOf, openGroupFile, type Retried } from "./groups.ts";
import { jobIn } from "./record.ts";
import { ask } from "./subscription.ts";

const NEWLINE = 10;
const utf8 = new TextEncoder();

/** Time between two questions whether a job is cancelled or lost, in milliseconds. A server sends only answers. */
const POLL_MS = 1000;

/** Options of a {@linkcode NinepWorker}. */
export interface NinepWorkerOptions {
  /** Name of the group. */
  readonly group: string;
  /** Filters of the group; `undefined` stands for those that it has. */
  readonly filters: readonly string[] | undefined;
  /** Options of all workers. */
  readonly options: WorkOptions;
  /** The address of the server. */
  readonly address: string;
  /** Connects to the server. */
  readonly connections: Connections;
  /** Runs an action on one connection after another until it succeeds. */
  readonly retried: Retried;
  /** Converts an error of the server to one of a bus. */
  readonly asBusError: (error: unknown) => unknown;
  /** Is called once, when the worker is cancelled. */
  readonly release: () => void;
}

/** A file that has one job at a time. */
interface JobFile {
  readonly file: RemoteFile;
  readonly connection: NinepConnection;
  /** The job that it has. */
  held?: HeldJob;
}

/** A job that the server has not taken back. */
interface HeldJob {
  /** Id of its event. */
  readonly id: string;
  readonly jobFile: JobFile;
  /** Aborted when the job is cancelled or lost. */
  readonly stopped: AbortController;
  readonly polls: Timer;
  /** Whether an answer is in flight. A write after it would concern the next job. */
  isAnswering: boolean;
}

/** A worker at one server, on one connection after another. */
export class NinepWorker {
  /** The jobs, for the caller. */
  readonly jobs: WorkerJobs;
  readonly #options: NinepWorkerOptions;
  readonly #request: string;
  readonly #files = new Set<JobFile>();
  /** The files without a job, by connection. */
  readonly #idle = new WeakMap<NinepConnection, JobFile[]>();

  /** @param options the group and the connections */
  constructor(options: NinepWorkerOptions) {
    this.#options = options;
    this.#request = formatWorkRequest(options.filters, { worker: `process ${Deno.pid}`, ...options.options });
    this.jobs = new WorkerJobs({
      joined: Promise.resolve().then(() => this.#join()),
      wanted: () => this.#deliverNext(),
      leave: () => this.#leave(),
    }, options.options.signal);
  }

  async #join(): Promise<void> {
    const { signal } = this.jobs;
    if (signal.aborted) return;
    try {
      await this.#options.retried(async (connection) => {
        this.#idleOf(connection).push(await this.#open(connection));
      });
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  /** Delivers one job. */
  async #deliverNext(): Promise<void> {
    try {
      await this.jobs.ready;
      const job = await this.#options.retried((connection) => this.#next(connection));
      // A worker that was cancelled has closed the file, which gives the job back.
      if (!this.jobs.signal.aborted) this.jobs.deliver(job);
    } catch (error) {
      // This has no effect on a worker that was cancelled.
      this.jobs.fail(error);
    }
  }

  async #next(connection: NinepConnection): Promise<Job> {
    const { address, group } = this.#options;
    const jobFile = this.#idleOf(connection).pop() ?? await this.#open(connection);
    const { event, attempt } = jobIn(await lineOf(jobFile.file), address);
    const polls = setInterval(() => extend().catch(() => {}), POLL_MS);
    const held = jobFile.held = { id: event.id, jobFile, stopped: new AbortController(), polls, isAnswering: false };
    const extend = () => this.#extend(held);
    // The file may have closed just after the read.
    if (!this.#files.has(jobFile)) this.#lose(held);
    return new Job(event, {
      group,
      attempt,
      signal: held.stopped.signal,
      answer: (answer) => this.#answer(held, answer),
      extend,
      log: (output) => this.#write(held, { type: "log", ...output }),
    });
  }

  #idleOf(connection: NinepConnection): JobFile[] {
    const idle = this.#idle.get(connection) ?? [];
    this.#idle.set(connection, idle);
    return idle;
  }

  async #open(connection: NinepConnection): Promise<JobFile> {
    const { address, group, connections } = this.#options;
    const file = await openGroupFile(connection.client, `work/${group}.json`, "readwrite", address);
    const jobFile: JobFile = { file, connection };
    this.#files.add(jobFile);
    try {
      await ask(file, this.#request);
      this.jobs.signal.throwIfAborted();
    } catch (error) {
      await this.#close(jobFile);
      throw error;
    }
    connections.worked();
    connection.client.closed.then(() => this.#close(jobFile));
    return jobFile;
  }

  /** Clunks a file. The server then gives back its job. */
  async #close(jobFile: JobFile): Promise<void> {
    if (!this.#files.delete(jobFile)) return;
    if (jobFile.held !== undefined) this.#lose(jobFile.held);
    await jobFile.file[Symbol.asyncDispose]();
  }

  #lose(held: HeldJob): void {
    forget(held);
    held.stopped.abort(new BusError(`the job ${JSON.stringify(held.id)} is not this worker's any more`));
  }

  async #extend(held: HeldJob): Promise<void> {
    if (!held.isAnswering) await this.#write(held, { type: "extend" });
  }

  async #answer(held: HeldJob, answer: JobAnswer): Promise<void> {
    held.isAnswering = true;
    await this.#write(held, answer).finally(() => held.isAnswering = false);
    forget(held);
    this.#idleOf(held.jobFile.connection).push(held.jobFile);
  }

  /** Performs an action on a job, and aborts the job if the server reports that it is cancelled or lost. */
  async #write(held: HeldJob, action: JobAction): Promise<void> {
    const { asBusError, connections } = this.#options;
    const { id, jobFile } = held;
    let cause;
    try {
      if (jobFile.held === held) return await jobFile.file.write(utf8.encode(formatAnswer(action)));
    } catch (error) {
      if (error instanceof NinepError && error.message === CANCELLED_JOB) {
        return held.stopped.abort(new JobCancelledError(id));
      }
      const isLost = isLostJob(error) || connections.isLost(error, jobFile.connection);
      // The answer may have overtaken a poll, and the file has another job by now.
      if (isLost && jobFile.held === held) await this.#close(jobFile);
      if (jobFile.held === held) throw asBusError(error);
      cause = error;
    }
    throw new BusError(
      `cannot answer the job ${JSON.stringify(id)} with "${action.type}": it is not this worker's any more`,
      { cause },
    );
  }

  async #leave(): Promise<void> {
    await Promise.all(Array.from(this.#files, (jobFile) => this.#close(jobFile)));
    this.#options.release();
  }
}

function forget({ jobFile, polls }: HeldJob): void {
  clearInterval(polls);
  jobFile.held = undefined;
}

function isLostJob(error: unknown): boolean {
  return error instanceof NinepError && error.message.startsWith(LOST_JOB);
}

/** Reads a line of JSON, which may be longer than a message. */
function lineOf(file: RemoteFile): Promise<Uint8Array> {
  return contentOf(file, (piece) => {
    if (piece.length === 0) throw new BusError("the server sent a part of a job: it is not a bus of Ollie");
    return piece.at(-1) === NEWLINE;
  });
}
