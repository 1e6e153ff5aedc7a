/**
 * The directory `work`: a file for each work group. Beside `work/GROUP` is `work/GROUP.json`.
 *
 * @module
 */
import type { Bus } from "../../bus/bus.ts";
import type { BusEvent } from "../../bus/event/event.ts";
import { base64JsonOf, jsonOf } from "../../bus/event/json.ts";
import { formatEventText } from "../../bus/event/text.ts";
import { answerJob, isAnswer, isLost, type Job, type JobAction, withoutPayload } from "../../bus/job.ts";
import { formatPublicError } from "../../bus/public_error.ts";
import { groupNames, isGroupName, type Jobs, type WorkGroups } from "../../bus/work.ts";
import { isTurnOver, yieldForLongStep, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { concatenated } from "../../internal/bytes.ts";
import type { MemoryBudget, MemoryOwner } from "../../internal/memory.ts";
import { CANCELLED_JOB, LOST_JOB, textIn, toNinepError } from "../protocol/bus_error.ts";
import { Errno, NinepError, refusal } from "../protocol/error.ts";
import { parseAnswer } from "../protocol/job_answer.ts";
import type { Stat } from "../protocol/message.ts";
import { ANY_JOB, parseWorkRequest, type WorkRequest } from "../protocol/work_request.ts";
import { ReplyContent } from "./content.ts";
import { LONG_BYTES } from "./event.ts";
import type { Directory, File, OpenFile, ReadRequest, WriteRequest } from "./file.ts";
import { pathOf, statOf } from "./stat.ts";

const JSON_SUFFIX = ".json";
const NEWLINE = Uint8Array.of(10);
const utf8 = new TextEncoder();

/** One line, so that a shell's `read` takes the whole job. */
const toText: JobFormat = (event) => concatenated([formatEventText(event), NEWLINE]);

const toJson: JobFormat = (event, attempt, { base64 }) => {
  const line = base64 ? base64JsonOf(event) : jsonOf(event);
  return concatenated([line.subarray(0, -1), utf8.encode(`,"attempt":${attempt}}\n`)]);
};

/**
 * Returns the directory. It has a file for each name that a group can have. A group is created when its file is first
 * used.
 *
 * @param bus the bus
 * @param stat the attributes of the directory
 */
export function workDirectory(bus: Bus, stat: Stat): Directory {
  const { mtime: seconds } = stat;
  const groupStat = (name: string) => statOf({ name, permissions: 0o666, path: pathOf(`work/${name}`), seconds });
  return {
    stat,
    entries: {
      // deno-lint-ignore require-await -- ChangingEntries requires a promise
      async get(name) {
        const isJson = name.endsWith(JSON_SUFFIX);
        const group = isJson ? name.slice(0, -JSON_SUFFIX.length) : name;
        return isGroupName(group) ? groupFile(bus, group, isJson ? toJson : toText, groupStat(name)) : undefined;
      },
      async *list() {
        try {
          for (const name of await namesOf(bus.groups)) yield [groupStat(name)];
        } catch (error) {
          throw toNinepError(error);
        }
      },
    },
  };
}

async function namesOf(groups: WorkGroups | undefined): Promise<readonly string[]> {
  return groups === undefined ? [] : await groupNames(groups);
}

function groupFile(bus: Bus, group: string, format: JobFormat, stat: Stat): File {
  return {
    stat,
    open({ write, memory }) {
      if (write) return new WorkerFile({ bus, group, format, memory });
      throw new NinepError("open the file to read and write: each job needs an answer", Errno.EACCES);
    },
  };
}

/** Formats the event of a job, with a newline at the end. `attempt` is the number of the attempt. */
export type JobFormat = (event: BusEvent, attempt: number, request: WorkRequest) => Uint8Array;

/** Options of a {@linkcode WorkerFile}. */
export interface WorkerFileOptions {
  readonly bus: Bus;
  /** Name of the group. */
  readonly group: string;
  /** The format of the jobs. */
  readonly format: JobFormat;
  /** Limits the bytes of the jobs that clients read. */
  readonly memory: MemoryBudget;
}

/**
 * The worker of one fid. A client may take minutes for a job of 10 MiB, and thousands of fids may have one. So if
 * others need the memory, the payload is dropped, and read again from a bus that stores it.
 *
 * A read returns the job, and a write answers it.
 */
class WorkerFile implements OpenFile, MemoryOwner {
  /** Memory that the group needs for this worker. */
  readonly kilobytes = 10;
  readonly #options: WorkerFileOptions;
  #request = ANY_JOB;
  #jobs: Jobs | undefined;
  /** The job that the client has not answered. */
  #job: Job | undefined;
  /** That job as the client reads it, or the wait for one. It resolves to `undefined` if the wait is given up. */
  #content: Promise<ReplyContent | undefined> | undefined;
  /** The offset at which the job starts, once the client has read a part of it. */
  #start: bigint | undefined;
  readonly #waiting = new Set<ReadRequest>();
  #isClosed = false;

  /**
   * Does not join the group yet.
   *
   * @param options the group, and how to show its jobs
   */
  constructor(options: WorkerFileOptions) {
    this.#options = options;
  }

  /** Reads the job, or waits for one. */
  read(request: ReadRequest): void {
    this.#waiting.add(request);
    this.#answerRead(request);
  }

  /** Answers the job, or joins the group with a request. */
  write(request: WriteRequest): void {
    try {
      const text = textIn(request.data, "the request");
      const answer = parseAnswer(text);
      const writing = answer === undefined ? this.#ask(text) : this.#answerJob(answer);
      writing.then(() => request.done(), (error) => request.fail(toNinepError(error)));
    } catch (error) {
      request.fail(toNinepError(error));
    }
  }

  /**
   * Drops a read. If no other one waits, the client wants no job now. So the worker leaves, and the next read joins
   * again.
   */
  flush(request: ReadRequest): void {
    this.#waiting.delete(request);
    if (this.#waiting.size === 0 && this.#job === undefined) this.#leave().catch(() => {});
  }

  /** Gives the job back. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#job = undefined;
    this.#options.memory.give(this);
    for (const request of this.#waiting) request.fail(closed());
    this.#waiting.clear();
    return this.#leave();
  }

  async #answerRead(request: ReadRequest): Promise<void> {
    try {
      while (this.#waiting.has(request)) {
        const room = request.room();
        if (room !== undefined) {
          await room;
          continue;
        }
        // It takes a millisecond to open a group. The client may drop the read meanwhile.
        if (isTurnOver()) await yieldToEventLoop();
        if (!this.#waiting.has(request)) return;
        const content = await this.#shown();
        // Meanwhile, other answers may have filled the connection.
        if (content === undefined || request.room() !== undefined) continue;
        if (!this.#waiting.delete(request)) continue;
        request.answer(content.at(request));
        this.#start = content.start;
      }
    } catch (error) {
      if (this.#waiting.delete(request)) request.fail(toNinepError(error));
    }
  }

  /** Returns the job as the client reads it. If it returns `undefined`, another call may return more. */
  async #shown(): Promise<ReplyContent | undefined> {
    const loading = this.#content ??= this.#job === undefined ? this.#take() : this.#restore(this.#job);
    let content: ReplyContent | undefined;
    try {
      return content = await loading;
    } finally {
      if (content === undefined && loading === this.#content) this.#content = undefined;
    }
  }

  /** Waits for a job. Returns `undefined` if the worker has left the group meanwhile. */
  async #take(): Promise<ReplyContent | undefined> {
    const jobs = await this.#join();
    const job = await this.#next(jobs);
    // It takes 50 ms to format 10 MiB.
    if (isTurnOver()) await ((job?.payload.length ?? 0) > LONG_BYTES ? yieldForLongStep() : yieldToEventLoop());
    if (jobs !== this.#jobs) return undefined;
    if (job === undefined) throw new NinepError("the bus has closed", Errno.EPIPE);
    this.#job = this.#options.bus.catalog === undefined ? job : withoutPayload(job);
    return this.#show(job, job);
  }

  /** Reads the payload of the job again. Returns `undefined` if the client has answered the job meanwhile. */
  async #restore(job: Job): Promise<ReplyContent | undefined> {
    if (isTurnOver()) await yieldToEventLoop();
    const { catalog } = this.#options.bus;
    const event = catalog === undefined ? job : await catalog.read(job);
    if (job !== this.#job) return undefined;
    if (event === undefined) throw refusal("missing");
    return this.#show(event, job);
  }

  #show(event: BusEvent, { attempt }: Job): ReplyContent {
    const content = new ReplyContent(this.#options.format(event, attempt, this.#request), this.#start);
    this.#options.memory.give(this);
    this.#options.memory.take(this, content.bytes);
    return content;
  }

  drop(): void {
    this.#content = undefined;
  }

  async #next(jobs: Jobs): Promise<Job | undefined> {
    try {
      return (await jobs.next()).value;
    } catch (error) {
      if (jobs !== this.#jobs) return undefined;
      // The next read joins again.
      this.#jobs = undefined;
      throw error;
    }
  }

  /** Joins the group, unless it has. */
  async #join(): Promise<Jobs> {
    if (this.#isClosed) throw closed();
    const { filters, options } = this.#request;
    const jobs = this.#jobs ??= this.#options.bus.work(this.#options.group, filters, options);
    try {
      await jobs.ready;
      return jobs;
    } catch (error) {
      if (jobs === this.#jobs) this.#jobs = undefined;
      throw error;
    }
  }

  async #leave(): Promise<void> {
    const jobs = this.#jobs;
    this.#jobs = undefined;
    await jobs?.return();
  }

  /** Joins the group with a new request. Reads that wait continue to wait. */
  async #ask(text: string): Promise<void> {
    if (this.#job !== undefined) {
      throw new NinepError("answer the job first: write done, retry, fail or release", Errno.EINVAL);
    }
    this.#request = parseWorkRequest(text);
    await this.#leave();
    if (isTurnOver()) await yieldToEventLoop();
    await this.#join();
  }

  async #answerJob(action: JobAction): Promise<void> {
    const job = this.#job;
    if (job === undefined) throw new NinepError("there is no job to answer: read one first", Errno.EINVAL);
    try {
      if (isLost(job)) throw new Error("the group has taken it back");
      await answerJob(job, action);
    } catch (error) {
      // Unless the job is lost, the client can answer again.
      if (!isLost(job)) throw error;
      this.#forget(job);
      throw new NinepError(`${LOST_JOB}${formatPublicError(error)}`, Errno.EIO, { cause: error });
    }
    if (isAnswer(action)) this.#forget(job);
    else if (job.signal.aborted && !isLost(job)) throw new NinepError(CANCELLED_JOB, Errno.EIO);
  }

  /** Lets the next read take another job. */
  #forget(job: Job): void {
    if (this.#job !== job) return;
    this.#job = this.#content = this.#start = undefined;
    this.#options.memory.give(this);
  }
}

function closed(): NinepError {
  return new NinepError("the file was closed", Errno.EBADF);
}
