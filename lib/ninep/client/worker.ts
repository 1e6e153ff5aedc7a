/**
 * A worker at a 9P server. It opens `work/GROUP.json` once for each job that it has at a time.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import { Job, type JobAction } from "../../bus/job.ts";
import type { WorkOptions } from "../../bus/work.ts";
import { WorkerJobs } from "../../work/worker_jobs.ts";
import type { RemoteFile } from "./client.ts";
import { NinepError } from "../protocol/error.ts";
import { LOST_JOB } from "../protocol/bus_error.ts";
import { formatAnswer } from "../protocol/job_answer.ts";
import { formatWorkRequest } from "../protocol/work_request.ts";
import type { Connections, NinepConnection } from "./connections.ts";
import { contentOf, openGroupFile, type Retried } from "./groups.ts";
import { jobIn } from "./record.ts";
import { ask } from "./subscription.ts";

const NEWLINE = 10;
const utf8 = new TextEncoder();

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
  /** Aborted when the file has no job any more, because it or its connection has closed. */
  readonly closed: AbortController;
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
    return new Job(event, {
      group,
      attempt,
      signal: jobFile.closed.signal,
      answer: async (answer) => {
        await this.#write(connection, jobFile, event.id, answer);
        this.#idleOf(connection).push(jobFile);
      },
      extend: () => this.#write(connection, jobFile, event.id, { type: "extend" }),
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
    const jobFile: JobFile = { file, closed: new AbortController() };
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
    jobFile.closed.abort();
    await jobFile.file[Symbol.asyncDispose]();
  }

  /** Answers a job, or keeps it. */
  async #write(connection: NinepConnection, jobFile: JobFile, id: string, action: JobAction): Promise<void> {
    const { asBusError, connections } = this.#options;
    const { signal } = jobFile.closed;
    try {
      signal.throwIfAborted();
      await jobFile.file.write(utf8.encode(formatAnswer(action)));
    } catch (error) {
      const isLost = !signal.aborted && (isLostJob(error) || connections.isLost(error, connection));
      if (isLost) await this.#close(jobFile);
      if (!signal.aborted) throw asBusError(error);
      throw new BusError(
        `cannot answer the job ${JSON.stringify(id)} with "${action.type}": it is not this worker's any more`,
        { cause: error },
      );
    }
  }

  async #leave(): Promise<void> {
    await Promise.all(Array.from(this.#files, (jobFile) => this.#close(jobFile)));
    this.#options.release();
  }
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
