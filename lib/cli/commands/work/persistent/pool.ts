/**
 * The processes of `ollie work --persistent`: keeps them running, gives each job to one, and finds the job that has
 * ended one.
 *
 * | a process ends | its unanswered jobs |
 * | --- | --- |
 * | before it has read anything, or cannot start | are released. It restarts with a backoff |
 * | since a job was cancelled or lost, or while the worker stops | are released |
 * | otherwise, and had not read the job | go to another process |
 * | otherwise, and had other jobs, too | run alone, in the same attempt |
 * | otherwise, and had only this job | end as that of any command which exits so |
 *
 * A job that waits for a process is held, so that it obeys a pause or a cancellation.
 *
 * @module
 */
import { isExpired } from "../../../../core/event/headers.ts";
import type { RawJob } from "../../../../core/work/job.ts";
import { computeBackoffMs, sleep } from "../../../../platform/async/timers.ts";
import { BoundedMap } from "../../../../platform/runtime/bounded_map.ts";
import { errorReason } from "../../../../platform/runtime/errors.ts";
import { CommandError } from "../../../errors.ts";
import { logLine } from "../../../output/failure.ts";
import type { Handler, HandlerContext } from "../handler.ts";
import { type CommandResult, formatExitStatus } from "../run_command.ts";
import { SystemError } from "../system.ts";
import type { CommandAnswer } from "./answer_line.ts";
import { PersistentProcess, type ProcessEnd } from "./process.ts";

/** First and longest time until the restart of a process that has read nothing, in milliseconds. */
const RESTART_BACKOFF_MS = [200, 10_000] as const;

/** Time for which the worker leaves the job of such a process to others, in milliseconds. */
const REST_MS = 1000;

/** Maximum number of jobs that are remembered for having ended a process. */
const MAX_CULPRITS = 10_000;

/** A process, with the jobs that it has or is about to get. */
interface Member {
  readonly process: PersistentProcess;
  /** The number of further jobs that it may take. */
  room: number;
}

/** The room for one job in a process. */
interface Seat extends Disposable {
  readonly process: PersistentProcess;
}

/** A job that waits for its seat. */
interface Waiter {
  readonly isAlone: boolean;
  resolve(seat: Seat | undefined): void;
}

/** The processes of one handler. */
export class ProcessPool implements AsyncDisposable {
  readonly #handler: Handler;
  readonly #context: HandlerContext;
  /** Maximum number of jobs in one process. */
  readonly #size: number;
  readonly #members = new Set<Member>();
  readonly #waiters = new Set<Waiter>();
  /** The ids of the jobs that have ended a process. Their further attempts run alone. */
  readonly #culprits = new BoundedMap<string, true>(MAX_CULPRITS);
  readonly #closing = new AbortController();
  readonly #supervisors: readonly Promise<void>[];
  #hasHinted = false;

  /**
   * Starts the processes.
   *
   * @param stopped closes their input
   */
  constructor(handler: Handler, context: HandlerContext, stopped: AbortSignal) {
    this.#handler = handler;
    this.#context = context;
    this.#size = handler.batch?.size ?? 1;
    stopped.addEventListener("abort", () => this.#closeInputs(), { signal: this.#closing.signal });
    if (stopped.aborted) this.#closeInputs();
    this.#supervisors = Array.from({ length: handler.concurrency }, () => this.#supervise());
  }

  /**
   * Runs a job, whose payload is its line.
   *
   * @returns the answer, or the end of the process that had only this job; `undefined` if the job is to be released
   */
  async run(job: RawJob): Promise<CommandAnswer | CommandResult | undefined> {
    for (let isAlone = this.#culprits.get(job.id) ?? false, isRepeat = false;; isRepeat = true) {
      // It takes seconds to end a process, in which an operator may pause the group.
      const mustWait = isRepeat || this.#waiters.size > 0;
      using seat = (mustWait ? undefined : this.#takeSeat(isAlone)) ?? await this.#waitForSeat(job, isAlone);
      if (job.signal.aborted || this.#closing.signal.aborted) return undefined;
      if (seat === undefined) return postponeJob("its command cannot start");
      if (job.isHeld || isExpired(job)) return undefined;
      const { process } = seat;
      if (!process.isUsable) continue;
      const answer = await process.send(job);
      if (answer !== undefined) return answer;
      const end = await process.ended;
      if (job.signal.aborted) return { ...end, endedBy: "abort" };
      // A program may exit at the end of its input, without waiting for its jobs.
      if (end.endedBy === "abort" || (end.endedBy === undefined && this.#closing.signal.aborted)) return undefined;
      if (!end.hasRead) return postponeJob(describeEarlyEnd(end));
      if (!end.suspects.has(job)) continue;
      isAlone = true;
      if (!end.hasCulprit) continue;
      this.#culprits.set(job.id, true);
      return end;
    }
  }

  /** Holds a job until it has a seat. Returns `undefined` if the job is aborted, the worker stops, or no process starts. */
  async #waitForSeat(job: RawJob, isAlone: boolean): Promise<Seat | undefined> {
    if (this.#closing.signal.aborted || job.signal.aborted) return undefined;
    job.hold();
    const { promise, resolve } = Promise.withResolvers<Seat | undefined>();
    const waiter = { isAlone, resolve };
    this.#waiters.add(waiter);
    job.signal.addEventListener("abort", () => {
      this.#waiters.delete(waiter);
      resolve(undefined);
      this.#seatWaiters();
    });
    this.#seatWaiters();
    const seat = await promise;
    if (seat !== undefined) await job.start();
    return seat;
  }

  /** Seats the waiting jobs in their order. So a process becomes free for one that must run alone. */
  #seatWaiters(): void {
    for (const waiter of this.#waiters) {
      const seat = this.#takeSeat(waiter.isAlone);
      if (seat === undefined) return;
      this.#waiters.delete(waiter);
      waiter.resolve(seat);
    }
  }

  #dismissWaiters(): void {
    for (const { resolve } of this.#waiters) resolve(undefined);
    this.#waiters.clear();
  }

  /** Takes a seat in the process with the fewest jobs. */
  #takeSeat(isAlone: boolean): Seat | undefined {
    const neededRoom = isAlone ? this.#size : 1;
    let best: Member | undefined;
    for (const member of this.#members) {
      if (member.process.isUsable && member.room > (best?.room ?? neededRoom - 1)) best = member;
    }
    const member = best;
    if (member === undefined) return undefined;
    member.room -= neededRoom;
    const free = () => {
      member.room += neededRoom;
      this.#seatWaiters();
    };
    return { process: member.process, [Symbol.dispose]: free };
  }

  /** Keeps one process running until the worker stops. */
  async #supervise(): Promise<void> {
    const { signal } = this.#closing;
    for (let failures = 0; !signal.aborted;) {
      const problem = await this.#runProcess();
      failures = problem === undefined ? 0 : failures + 1;
      if (problem === undefined || signal.aborted) continue;
      this.#log(`${problem}; starting it again`);
      if (this.#members.size === 0) this.#dismissWaiters();
      await sleep(computeBackoffMs(failures - 1, ...RESTART_BACKOFF_MS), signal);
    }
  }

  /** Runs a process to its end. Returns the problem, if it could not start or has read nothing. */
  async #runProcess(): Promise<string | undefined> {
    const [program] = this.#handler.command;
    let process;
    try {
      process = new PersistentProcess(this.#handler, this.#context, () => this.#hint());
    } catch (error) {
      if (error instanceof CommandError) return error.message;
      if (!(error instanceof SystemError)) throw error;
      return `cannot run ${program}: ${errorReason(error)}`;
    }
    const member = { process, room: this.#size };
    this.#members.add(member);
    this.#seatWaiters();
    const end = await process.ended;
    this.#members.delete(member);
    if (end.endedBy === "abort") return undefined;
    if (end.suspects.size > 0 && !end.hasCulprit && !this.#closing.signal.aborted) {
      const cause = end.endedBy ?? formatExitStatus(end.status);
      this.#log(`${program} has ended (${cause}) while it had several jobs; each unanswered one runs alone next`);
    }
    return end.hasRead ? undefined : `cannot use ${program}: ${describeEarlyEnd(end).split("\n", 1)[0]}`;
  }

  #hint(): void {
    if (this.#hasHinted) return;
    this.#hasHinted = true;
    this.#log(
      `${this.#handler.command[0]} has not answered its first job yet; ` +
        'it must print a line of JSON and flush it, as in print(json.dumps({"ack": job["id"]}), flush=True)',
    );
  }

  #log(message: string): void {
    logLine("ollie work", `${this.#handler.group}: ${message}`);
  }

  #closeInputs(): void {
    this.#closing.abort();
    for (const { process } of this.#members) process.closeInput();
    this.#dismissWaiters();
  }

  /** Ends the processes. Call it once they have no jobs. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#closeInputs();
    await Promise.all([...Array.from(this.#members, ({ process }) => process.close()), ...this.#supervisors]);
  }
}

function postponeJob(reason: string): CommandAnswer {
  return { outcome: { type: "release", reason }, restMs: REST_MS };
}

function describeEarlyEnd({ status, stderrTail }: ProcessEnd): string {
  return `it has ended before it read a job (${formatExitStatus(status)})\n${stderrTail}`.trimEnd();
}
