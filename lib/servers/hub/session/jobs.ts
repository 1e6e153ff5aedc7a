/**
 * Jobs over a WebSocket. The client has a {@linkcode JobSession} for each group that it works in, and the hub sends it
 * as many jobs as it has capacity for.
 *
 * @module
 */
import { isExpired } from "../../../core/event/headers.ts";
import { isAnswer, isLost, type JobAction } from "../../../core/work/job.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { endExpiredTurn } from "../../../platform/async/steps_in_turns.ts";
import type { Steps } from "../../../platform/async/steps.ts";
import { Wakeup } from "../../../platform/async/timers.ts";
import { createPublicError } from "../../../platform/errors/bus_error.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { EnvelopeError } from "../../../protocols/hub/envelope.ts";
import type { HubMessageType, HubPayload } from "../../../protocols/hub/message.ts";
import { parseAction, parseGroup, parseWork } from "../../../protocols/hub/work_request.ts";
import { JobSession } from "../../shared/job_session.ts";
import type { HubContext } from "../context.ts";
import type { Revocation } from "./renewal.ts";
import type { ClientSession } from "./session.ts";

/** Maximum number of groups that a client works in. */
const MAX_GROUPS = 100;

/** The client as a worker of one group. */
interface Worker {
  readonly jobs: JobSession;
  /** `ref` of the `__work` that joined the group. */
  readonly ref: unknown;
  /** Maximum number of jobs that the client wants to have at once. */
  capacity: number;
  /** Wakes the loop that sends the worker's jobs, if it waits for capacity. */
  readonly wakeup: Wakeup;
  /** Resolves once the hub has replied to the client's latest answer. */
  lastReply?: Promise<void>;
}

/** The jobs of one client. */
export class SessionJobs {
  readonly #session: ClientSession;
  readonly #context: HubContext;
  /** The client's workers, by group name. */
  readonly #workers = new Map<string, Worker>();

  constructor(session: ClientSession, context: HubContext) {
    this.#session = session;
    this.#context = context;
  }

  /** The names of the groups that the client works in. */
  get groups(): string[] {
    return [...this.#workers.keys()];
  }

  /** Finds the client's workers that new permissions do not allow. */
  *findForbidden(): Steps<Revocation[]> {
    const revocations: Revocation[] = [];
    for (const worker of this.#workers.values()) {
      const refusal = this.#session.visitor.findJoinRefusal(worker.jobs.request);
      const revoke = (reason: string) => this.#failWorker(worker, createPublicError("forbidden", reason));
      if (refusal !== undefined) revocations.push({ refusal, revoke });
      yield;
    }
    return revocations;
  }

  /**
   * Handles a `__work`: joins a group, or changes the client's capacity in it.
   *
   * @throws {EnvelopeError} If the request is invalid.
   * @throws {BusError} If the client may not join, or the bus refuses the worker.
   */
  *handleWork(payload: unknown, ref: unknown): Steps {
    const { request, capacity, reportsIdle } = yield* parseWork(payload);
    const { group, filters, options } = request;
    // It takes a millisecond to open a group.
    yield* endExpiredTurn();
    const existing = this.#workers.get(group);
    if (existing !== undefined) {
      if (!["{}", JSON.stringify(existing.jobs.request.options)].includes(JSON.stringify(options))) {
        throw new EnvelopeError(`cannot change the options of a worker in the group ${group}: send __leave first`);
      }
      if (filters !== undefined && JSON.stringify(filters) !== JSON.stringify(existing.jobs.request.filters)) {
        throw new EnvelopeError(`cannot change the filters of a worker in the group ${group}: send __leave first`);
      }
      existing.capacity = capacity;
      if (reportsIdle) this.#reportIdle(existing);
      existing.wakeup.notify();
      return this.#confirmWork(group, ref);
    }
    if (this.#workers.size === MAX_GROUPS) {
      throw new EnvelopeError(`a connection may work in ${MAX_GROUPS} groups, and no more`);
    }
    const client = {
      name: `connection ${this.#session.id}`,
      visitor: this.#session.visitor,
      capacity: () => worker.capacity,
    };
    const jobs = new JobSession(this.#context.bus, request, client);
    const worker: Worker = { jobs, ref, capacity, wakeup: new Wakeup() };
    this.#workers.set(group, worker);
    if (reportsIdle) this.#reportIdle(worker);
    this.#sendJobs(group, worker).then(this.#session.reserveRequest("worker", request, ref));
  }

  /** Notifies the client from now on when it has room for a job, and none is ready. */
  #reportIdle({ jobs }: Worker): void {
    const { group } = jobs.request;
    jobs.watchIdle((isBlocked) => this.#session.sendControl("__idle", { group, blocked: isBlocked || undefined }));
  }

  /** Sends jobs until the client leaves the group. */
  async #sendJobs(group: string, worker: Worker): Promise<void> {
    try {
      await worker.jobs.ready;
      this.#confirmWork(group, worker.ref, worker.jobs.notice);
      while (this.#isActive(worker)) {
        if (worker.jobs.size < worker.capacity || worker.jobs.hasPrefetched) await this.#sendJob(worker);
        else await worker.wakeup.wait();
        // A client can give its jobs back as fast as it gets them, and the bus reads each job again.
        if (isTurnOver()) await waitForTurn();
      }
    } catch (error) {
      this.#failWorker(worker, error);
    }
  }

  /** Reports an error to a worker, and gives back its jobs. */
  #failWorker(worker: Worker, error: unknown): void {
    if (!this.#isActive(worker)) return;
    const { group } = worker.jobs.request;
    this.#session.sendFailure(error, undefined, worker.ref);
    this.#leave(group, "close").catch((error) => this.#logFailure(group, error));
  }

  async #sendJob(worker: Worker): Promise<void> {
    const { jobs } = worker;
    const lastReply = jobs.hasPrefetched ? undefined : worker.lastReply;
    // Jobs wait for a slow client, as stored events do.
    await this.#session.waitForCapacity();
    const taken = await jobs.take();
    if (taken === undefined) {
      throw createPublicError("closed", `the work group ${jobs.request.group} was closed`);
    }
    const { name, job } = taken;
    // If the answer that has made room fails, the client still has that job.
    await lastReply;
    // Live events and the jobs of other groups may have filled the queue meanwhile.
    for (let wait; (wait = this.#session.waitToSend(job)) !== undefined;) await wait;
    // The client may also have left, or lowered its capacity, and the job may have expired.
    if (!jobs.has(name)) return;
    if (jobs.size > worker.capacity || isExpired(job)) return void await jobs.settle(name, { type: "release" });
    this.#session.deliverJob(name, job);
    this.#reportAbort(worker, name, job.signal);
  }

  /** Notifies the client when to stop a job. A listener in the caller would keep the payload in memory. */
  #reportAbort(worker: Worker, name: string, signal: AbortSignal): void {
    const report = () => {
      if (this.#isActive(worker)) {
        this.#session.sendControl(isLost({ signal }) ? "__lost" : "__cancelled", { job: name });
      }
      worker.wakeup.notify();
    };
    if (signal.aborted) report();
    else signal.addEventListener("abort", report);
  }

  /**
   * Handles an action on a job.
   *
   * @throws {EnvelopeError} If the action is invalid.
   */
  handleAction(type: `__${JobAction["type"]}`, payload: unknown, ref: unknown): void {
    // TypeScript cannot follow a slice of a literal type.
    const { name, action, capacity } = parseAction(type.slice("__".length) as JobAction["type"], payload);
    const worker = [...this.#workers.values()].find(({ jobs }) => jobs.has(name));
    // Not counted as a refusal: after a reconnect, a client may send many such answers.
    const reportLoss = () => {
      const reason =
        "this connection does not hold the job; its outcome was already reported, or another worker has it";
      this.#session.sendError(
        "conflict",
        `cannot answer the job ${JSON.stringify(name)}: ${reason}`,
        undefined,
        ref,
        true,
      );
    };
    if (worker === undefined) return reportLoss();
    worker.capacity = capacity ?? worker.capacity;
    const reply = worker.jobs.settle(name, action).then(
      (outcome) => outcome === "lost" ? reportLoss() : this.#confirm("__answered", { ref, job: name }),
      (error) => this.#session.sendFailure(error, undefined, ref),
    ).finally(() => worker.wakeup.notify());
    if (isAnswer(action)) worker.lastReply = reply;
    // The claim of the next job shares the commit of this answer.
    worker.wakeup.notify();
  }

  /**
   * Handles a `__leave`. The answer follows once the jobs have been given back.
   *
   * @throws {EnvelopeError} If the payload names no group.
   */
  leave(payload: unknown, ref: unknown): void {
    const group = parseGroup(payload);
    this.#leave(group, "close").then(
      () => this.#confirm("__left", { ref, group }),
      (error) => this.#session.sendFailure(error, undefined, ref),
    );
  }

  /** Leaves all groups, once the connection has closed. `abandon` counts the attempts as failed. */
  close(closeMethod: "close" | "abandon"): void {
    for (const group of this.#workers.keys()) {
      this.#leave(group, closeMethod).catch((error) => this.#logFailure(group, error));
    }
  }

  async #leave(group: string, closeMethod: "close" | "abandon"): Promise<void> {
    const worker = this.#workers.get(group);
    if (worker === undefined) return;
    this.#workers.delete(group);
    worker.wakeup.notify();
    const { leavingWorkers } = this.#context;
    const closing = worker.jobs[closeMethod]();
    leavingWorkers.add(closing);
    await closing.finally(() => leavingWorkers.delete(closing));
  }

  #isActive(worker: Worker): boolean {
    return this.#workers.get(worker.jobs.request.group) === worker;
  }

  #logFailure(group: string, error: unknown): void {
    this.#context.options.log(`cannot give back the jobs of the group ${group}: ${errorMessage(error)}`);
  }

  /** Confirms a `__work`. The client needs the limit to split the output of its jobs. */
  #confirmWork(group: string, ref: unknown, notice?: string): void {
    this.#confirm("__working", { ref, group, max_message_bytes: this.#context.limits.maxMessageBytes, notice });
  }

  /** Confirms a request, if the client has asked for that by a `ref`. */
  #confirm<Type extends HubMessageType>(type: Type, payload: HubPayload<Type> & { readonly ref: unknown }): void {
    if (payload.ref !== undefined) this.#session.sendControl<Type>(type, payload);
  }
}
