/**
 * The work groups that one client works in, and the jobs that it has. When its connection closes, the hub gives them
 * back, and the bus keeps them from other workers for the client's `graceMs`.
 *
 * @module
 */
import { type Access, joinRefusal, nextReadableJob, workerName } from "../../auth/access.ts";
import { BusError } from "../../bus/errors.ts";
import { answerJob, isAnswer, isLost, type Job, type JobAction, withoutPayload } from "../../bus/job.ts";
import { formatPublicError } from "../../bus/public_error.ts";
import type { Jobs, WorkOptions } from "../../bus/work.ts";
import { isTurnOver, longStep, turnToEncode, type Work, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { messageOf } from "../../internal/errors.ts";
import type { HubContext } from "../context.ts";
import { EnvelopeError } from "../protocol/envelope.ts";
import { groupIn, parseAnswer, parseWork } from "../protocol/work_request.ts";
import type { ClientSession } from "./session.ts";

/** Maximum number of groups that a client works in. */
const MAX_GROUPS = 100;

/** The client as a worker of one group. */
interface Worker {
  readonly jobs: Jobs;
  /** The filters that the client has named; `undefined` stands for those of the group. */
  readonly filters: readonly string[] | undefined;
  /** The options that the client has named. */
  readonly options: WorkOptions;
  /** Maximum number of jobs that the client wants to have at once. */
  limit: number;
  /** The names of the jobs that it has. */
  readonly held: Set<string>;
}

/** A job that the client has. */
interface HeldJob {
  readonly job: Job;
  readonly worker: Worker;
  /** Listens to the signal of the job. */
  readonly onAbort: () => void;
}

/** The jobs of one client. */
export class SessionJobs {
  readonly #session: ClientSession;
  readonly #shared: HubContext;
  /** By the names of their groups. */
  readonly #workers = new Map<string, Worker>();
  readonly #held = new Map<string, HeldJob>();
  /** Resolves when the client may be able to take another job. */
  #changed = Promise.withResolvers<void>();
  /** Prefix of the jobs' names. A client that reconnects must not answer a new job by the name of an old one. */
  readonly #prefix = crypto.randomUUID().slice(0, 8);
  #sent = 0;

  /**
   * @param session of the client
   * @param shared parts of the hub
   */
  constructor(session: ClientSession, shared: HubContext) {
    this.#session = session;
    this.#shared = shared;
  }

  /** The names of the groups that the client works in. */
  get groups(): string[] {
    return [...this.#workers.keys()];
  }

  /**
   * Handles a `__work`: joins a group, or changes how many jobs the client wants to have at once.
   *
   * @throws {EnvelopeError} If the request is wrong, or the client may not join.
   * @throws {BusError} If the bus refuses the worker.
   */
  *work(payload: unknown, ref: unknown): Work {
    const { group, filters, jobs: limit, options } = yield* parseWork(payload);
    // It takes a millisecond to open a group.
    yield* longStep();
    const known = this.#workers.get(group);
    if (known !== undefined) {
      if (Object.keys(options).length > 0 && JSON.stringify(options) !== JSON.stringify(known.options)) {
        throw new EnvelopeError(`cannot change the options of a worker in the group ${group}: send __leave first`);
      }
      known.limit = limit;
      this.#change();
      return this.#answerWork(group, ref);
    }
    const { access, id } = this.#session;
    const refusal = joinRefusal(access, group, filters, options);
    if (refusal !== undefined) throw new EnvelopeError(`${access?.name ?? "this connection"} ${refusal}`);
    if (this.#workers.size === MAX_GROUPS) {
      throw new EnvelopeError(`a connection may work in ${MAX_GROUPS} groups, and no more`);
    }
    const name = workerName(access, options.worker ?? `connection ${id}`);
    const jobs = this.#shared.bus.work(group, filters, { ...options, worker: name });
    const worker = { jobs, filters, options, limit, held: new Set<string>() };
    this.#workers.set(group, worker);
    this.#run(group, worker, ref);
  }

  /** Finds out why the client may not work in one of its groups, as `joinRefusal` does. */
  *refusal(access: Access): Work<string | undefined> {
    for (const [group, { filters, options }] of this.#workers) {
      const refusal = joinRefusal(access, group, filters, options);
      if (refusal !== undefined) return refusal;
      yield;
    }
    return undefined;
  }

  /** Sends jobs until the client leaves the group. */
  async #run(group: string, worker: Worker, ref: unknown): Promise<void> {
    try {
      await worker.jobs.ready;
      this.#answerWork(group, ref);
      while (this.#workers.get(group) === worker) {
        // A client can give its jobs back as fast as it gets them, and the bus reads each job again.
        if (isTurnOver()) await yieldToEventLoop();
        if (worker.held.size >= worker.limit) {
          await this.#changed.promise;
          continue;
        }
        // Jobs wait for a slow client, as stored events do.
        await this.#session.room();
        const job = await nextReadableJob(worker.jobs, () => this.#session.access);
        // Live events and the jobs of other groups may have taken the room meanwhile.
        const bytes = job?.payload.length ?? 0;
        for (let wait; (wait = this.#session.room() ?? turnToEncode(bytes)) !== undefined;) await wait;
        if (job !== undefined) await this.#take(job, worker);
        else if (this.#workers.get(group) === worker) throw new BusError(`the work group ${group} was closed`);
      }
    } catch (error) {
      if (this.#workers.get(group) !== worker) return;
      this.#session.tellError(formatPublicError(error), undefined, ref);
      await this.#leave(group).catch((error) => this.#logFailure(group, error));
    }
  }

  async #take(job: Job, worker: Worker): Promise<void> {
    // A worker that has left has given all its jobs back.
    if (this.#workers.get(job.group) !== worker) return;
    // The client may have lowered the limit meanwhile.
    if (worker.held.size >= worker.limit) return await job.release();
    const name = `${this.#prefix}-${++this.#sent}`;
    // The client can keep thousands of jobs for as long as it likes.
    this.#hold(name, withoutPayload(job), worker);
    this.#session.deliverJob(name, job);
    // The job may have waited for room.
    if (job.signal.aborted) this.#tellAborted(name);
  }

  /** A method of its own, so that the listener does not keep the payload in memory. */
  #hold(name: string, job: Job, worker: Worker): void {
    const onAbort = () => this.#tellAborted(name);
    job.signal.addEventListener("abort", onAbort);
    this.#held.set(name, { job, worker, onAbort });
    worker.held.add(name);
  }

  /** Tells the client to stop a job. The client still answers a cancelled one. */
  #tellAborted(name: string): void {
    const held = this.#held.get(name);
    if (held === undefined) return;
    if (!isLost(held.job)) return this.#session.tell("__cancelled", { job: name });
    this.#drop(name, held);
    this.#session.tell("__lost", { job: name });
    this.#change();
  }

  /**
   * Handles an action on a job.
   *
   * @throws {EnvelopeError} If the action cannot be read.
   */
  answer(type: JobAction["type"], payload: unknown, ref: unknown): void {
    const { job: name, action, jobs: limit } = parseAnswer(type, payload);
    const held = this.#held.get(name);
    if (held === undefined) {
      // Not counted as a refusal: after a reconnect, a client may send many such answers.
      return this.#session.tellError(
        `cannot answer the job ${JSON.stringify(name)}: this connection does not have it`,
        undefined,
        ref,
        true,
      );
    }
    if (limit !== undefined) held.worker.limit = limit;
    this.#record(name, held, action, ref);
  }

  async #record(name: string, held: HeldJob, action: JobAction, ref: unknown): Promise<void> {
    try {
      await answerJob(held.job, action);
      if (isAnswer(action)) this.#drop(name, held);
      this.#answer("__answered", ref, { job: name });
    } catch (error) {
      // The bus may have given the job to another worker. Otherwise the client still has it, and can answer again.
      if (isLost(held.job)) this.#drop(name, held);
      this.#session.tellError(formatPublicError(error), undefined, ref, isLost(held.job));
    }
    this.#change();
  }

  /** Forgets a job that the client does not have any more. */
  #drop(name: string, { job, worker, onAbort }: HeldJob): void {
    job.signal.removeEventListener("abort", onAbort);
    this.#held.delete(name);
    worker.held.delete(name);
  }

  /**
   * Handles a `__leave`. The answer follows once the jobs have been given back.
   *
   * @throws {EnvelopeError} If the payload names no group.
   */
  leave(payload: unknown, ref: unknown): void {
    const group = groupIn(payload);
    this.#leave(group).then(
      () => this.#answer("__left", ref, { group }),
      (error) => this.#session.tellError(formatPublicError(error), undefined, ref),
    );
  }

  async #leave(group: string): Promise<void> {
    const worker = this.#workers.get(group);
    if (worker === undefined) return;
    this.#forget(group, worker);
    const { leavingWorkers } = this.#shared;
    const left = worker.jobs.return();
    leavingWorkers.add(left);
    await left.finally(() => leavingWorkers.delete(left));
  }

  #forget(group: string, worker: Worker): void {
    this.#workers.delete(group);
    // A client can have a hundred groups with a thousand jobs each, so look only at those of this one.
    for (const name of worker.held) {
      const held = this.#held.get(name);
      if (held !== undefined) this.#drop(name, held);
    }
    this.#change();
  }

  /** Gives all jobs back, once the session has closed. */
  close(): void {
    for (const group of this.#workers.keys()) {
      this.#leave(group).catch((error) => this.#logFailure(group, error));
    }
  }

  #logFailure(group: string, error: unknown): void {
    this.#shared.options.log?.(`cannot give back the jobs of the group ${group}: ${messageOf(error)}`);
  }

  #change(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  /** Answers a `__work`. The client needs the limit to split the output of its jobs. */
  #answerWork(group: string, ref: unknown): void {
    this.#answer("__working", ref, { group, max_message_bytes: this.#shared.limits.maxMessageBytes });
  }

  /** Answers a request, if the client has asked for that by a `ref`. */
  #answer(type: string, ref: unknown, members: Readonly<Record<string, string | number>>): void {
    if (ref !== undefined) this.#session.tell(type, { ref, ...members });
  }
}
