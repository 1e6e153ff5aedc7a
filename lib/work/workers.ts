/**
 * The workers of one process on a bus that keeps its groups in SQLite. One process at a time may change the groups. So
 * each collects the requests and answers of its workers, and stores them in one transaction.
 *
 * @module
 */
import { isTimeSliceOver, yieldToEventLoop } from "../async/event_loop.ts";
import { sleep, waitAtMost, Wakeup } from "../async/timers.ts";
import { BusError } from "../errors/bus_error.ts";
import { toErrorCode } from "../errors/error_code.ts";
import { formatPublicError } from "../errors/public_error.ts";
import type { BusEvent } from "../event/event.ts";
import { isLocked } from "../files/sqlite.ts";
import { errorMessage, isOutOfDescriptors, warn } from "../runtime/errors.ts";
import { type GroupHost, type ProcessLock, toGroupError } from "./group_host.ts";
import { Job, type JobAnswer, JobCancelledError } from "./job.ts";
import { type GroupMember, type JobRow, JobStore, type NoJob } from "./job_store.ts";
import type { Jobs, WorkOptions } from "./work.ts";
import { LEAVE_TIMEOUT_MS, WorkerJobs } from "./worker_jobs.ts";

/** Time between two polls for the changes of other processes, in milliseconds. New events are reported at once. */
const POLL_INTERVAL_MS = 100;

/** Time until another attempt if an event could not be read because of too many open files, in milliseconds. */
const READ_RETRY_DELAY_MS = 1000;

/** The workers of one group in this process. */
interface LocalGroup {
  readonly name: string;
  /** In the order in which they get jobs. */
  readonly workers: Set<Worker>;
  readonly ended: AbortController;
  /** Notified when a worker may get a job. */
  readonly wakeup: Wakeup;
  /** The loop that takes their jobs. The first worker that has joined starts it. */
  dispatching?: Promise<void>;
}

interface Worker {
  readonly group: LocalGroup;
  readonly jobs: WorkerJobs;
  /** Whether its answers wait until they would survive a power cut. */
  readonly syncs: boolean;
  /** `undefined` until it has joined. */
  member?: GroupMember;
  /** Whether it has joined completely. It gets no job before. */
  isReady: boolean;
}

/** A job that a worker has claimed. */
interface ClaimedJob {
  readonly worker: Worker;
  readonly member: GroupMember;
  readonly row: JobRow;
}

/** A change that waits for the next transaction. */
interface PendingChange {
  /** Returns a function that reports the result, once the transaction is stored. */
  apply(store: JobStore): () => void;
  reject(error: unknown): void;
}

/** The resources that the first worker takes, and the last one releases. */
interface Resources {
  readonly store: JobStore;
  readonly lock: ProcessLock;
  /** Ends the polls. */
  readonly released: AbortController;
}

/** The workers of all groups of one bus. */
export class Workers {
  readonly #host: GroupHost;
  readonly #groups = new Map<string, LocalGroup>();
  /** The jobs that the workers have, by number. */
  readonly #runningJobs = new Map<
    number,
    { readonly id: string; readonly worker: Worker; readonly stop: AbortController }
  >();
  /** The changes that are not stored yet. While there are any, one loop runs transactions. */
  readonly #pendingChanges: PendingChange[] = [];
  /** The workers that have not left completely. */
  readonly #activeWorkers = new Set<Worker>();
  #resources: Promise<Resources> | undefined;
  #hasWarnedOfAnnounceFailure = false;

  constructor(host: GroupHost) {
    this.#host = host;
  }

  /**
   * Adds a worker to a group, which is created if it is missing.
   *
   * @param filters the events of the group; `undefined` stands for those that it has, and for all events if it is new
   */
  work(name: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    const group = this.#groups.get(name) ??
      { name, workers: new Set(), ended: new AbortController(), wakeup: new Wakeup() };
    this.#groups.set(name, group);
    const jobs = new WorkerJobs({
      join: () => this.#join(worker, filters, options),
      onDemand: () => group.wakeup.notify(),
      leave: () => this.#leave(worker),
    }, options.signal);
    const worker: Worker = { group, jobs, syncs: options.sync ?? true, isReady: false };
    group.workers.add(worker);
    this.#activeWorkers.add(worker);
    return jobs;
  }

  /** Cancels all workers. */
  async close(): Promise<void> {
    await Promise.all(Array.from(this.#activeWorkers, ({ jobs }) => jobs.return()));
  }

  async #join(worker: Worker, filters: readonly string[] | undefined, options: WorkOptions): Promise<void> {
    const { group } = worker;
    try {
      const { store, lock } = await (this.#resources ??= this.#acquireResources());
      if (store.findGroup(group.name) === undefined) await this.#host.update();
      worker.member = await this.#queueChange(() => store.join(group.name, filters, options, lock.key));
      if (worker.syncs) await store.database.sync?.();
      if (!group.ended.signal.aborted) group.dispatching ??= this.#followGroup(group, store);
      await this.#host.update();
      worker.isReady = true;
      group.wakeup.notify();
    } catch (error) {
      this.#throwGroupError(error);
    }
  }

  async #acquireResources(): Promise<Resources> {
    const store = JobStore.getOrCreate(this.#host, await this.#host.create());
    const lock = this.#host.lockProcess();
    const released = new AbortController();
    this.#poll(() => this.#pollChanges(store, lock), released.signal);
    // Clean up in a separate loop: waiting for the write lock must not delay the cancelling of a job.
    this.#poll(() => store.removeDeadWorkers().then(() => this.#announce(store)), released.signal);
    return { store, lock, released };
  }

  /** Follows the events of a group, and dispatches its jobs. */
  #followGroup(group: LocalGroup, store: JobStore): Promise<void> {
    const failWorkers = (error: unknown) => this.#fail(group.workers, error);
    this.#host.follow(
      store.getGroup(group.name),
      { onEvents: () => group.wakeup.notify(), onError: failWorkers },
      group.ended.signal,
    );
    return this.#dispatchJobs(group, store);
  }

  async #leave(worker: Worker): Promise<void> {
    const { group } = worker;
    group.workers.delete(worker);
    if (group.workers.size === 0) {
      this.#groups.delete(group.name);
      group.ended.abort();
      group.wakeup.notify();
    }
    for (const [number, running] of this.#runningJobs) {
      if (running.worker !== worker) continue;
      this.#runningJobs.delete(number);
      running.stop.abort();
    }
    try {
      // Ignore a failure to join, which `ready` has already reported.
      await waitAtMost(LEAVE_TIMEOUT_MS, worker.jobs.ready.catch(() => {}).then(() => this.#releaseJobs(worker)));
    } finally {
      this.#activeWorkers.delete(worker);
      if (this.#activeWorkers.size === 0) await this.#releaseResources();
    }
  }

  async #releaseJobs({ group: { name }, member }: Worker): Promise<void> {
    const resources = await this.#resources?.catch(() => {});
    if (member === undefined || resources === undefined) return;
    const release = { type: "release", reason: "the worker left" } as const;
    await this.#queueChange((store) => store.leave(name, member, release)).catch(this.#throwGroupError);
    await this.#announce(resources.store);
    this.#groups.get(name)?.wakeup.notify();
  }

  /** Releases the lock. If a worker could not release its jobs, others get them, as if its process had died. */
  async #releaseResources(): Promise<void> {
    const ended = this.#resources;
    this.#resources = undefined;
    const resources = await ended?.catch(() => {});
    resources?.released.abort();
    resources?.lock[Symbol.dispose]();
  }

  #fail(workers: Iterable<Worker>, error: unknown): void {
    // Out of file descriptors: the next poll retries.
    if (isOutOfDescriptors(error)) return;
    for (const { jobs } of workers) jobs.fail(toGroupError(this.#host, error));
  }

  readonly #throwGroupError = (error: unknown): never => {
    throw toGroupError(this.#host, error);
  };

  // The changes of other processes.

  /** Repeats a step until the signal is aborted. */
  async #poll(step: () => void | Promise<void>, signal: AbortSignal): Promise<void> {
    for (;;) {
      await sleep(POLL_INTERVAL_MS, signal);
      if (signal.aborted) return;
      try {
        await step();
      } catch (error) {
        // In rare moments, another process holds a lock that also blocks readers.
        if (!isLocked(error)) this.#fail(this.#activeWorkers, error);
      }
    }
  }

  /** Aborts the jobs that an operator has cancelled, and wakes the groups whose jobs are due. */
  #pollChanges(store: JobStore, lock: ProcessLock): void {
    if (!lock.renew()) {
      throw new BusError("not-found", `cannot use the work groups of ${this.#host.name}: they were removed`);
    }
    for (const number of this.#runningJobs.size === 0 ? [] : store.listCancellingJobs()) {
      const running = this.#runningJobs.get(number);
      running?.stop.abort(new JobCancelledError(running.id));
    }
    for (const name of store.listReadyGroups()) this.#groups.get(name)?.wakeup.notify();
  }

  /** Publishes the ends of jobs. After a failure they stay in the database, and the jobs go on. */
  async #announce(store: JobStore): Promise<void> {
    try {
      await store.announce();
      this.#hasWarnedOfAnnounceFailure = false;
    } catch (error) {
      if (!this.#hasWarnedOfAnnounceFailure) {
        warn({ message: `cannot announce the end of a job: ${errorMessage(error)}; trying again` });
      }
      this.#hasWarnedOfAnnounceFailure = true;
    }
  }

  // Transactions.

  /** Changes the groups in the next transaction. `apply` may refuse with a `BusError` before it changes anything. */
  #queueChange<Result>(apply: (store: JobStore) => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      const applyOrRefuse = (store: JobStore) => {
        try {
          const result = apply(store);
          return () => resolve(result);
        } catch (error) {
          // Any other failure may come after a change, and must undo the transaction.
          if (!["invalid", "not-found", "conflict"].includes(toErrorCode(error))) throw error;
          return () => reject(error);
        }
      };
      if (this.#pendingChanges.push({ apply: applyOrRefuse, reject }) === 1) this.#runTransactions();
    });
  }

  async #runTransactions(): Promise<void> {
    while (this.#pendingChanges.length > 0) {
      if (isTimeSliceOver()) await yieldToEventLoop();
      try {
        const { store } = await this.#resources ?? {};
        if (store === undefined) {
          throw new BusError("conflict", `cannot change a job of ${this.#host.name}: its worker has left`);
        }
        // Changes that have come while the transaction waited for the lock share it.
        const reports = await store.write(() => this.#pendingChanges.map(({ apply }) => apply(store)));
        this.#pendingChanges.splice(0, reports.length);
        for (const report of reports) report();
      } catch (error) {
        for (const { reject } of this.#pendingChanges.splice(0)) reject(error);
      }
    }
  }

  // Jobs.

  /** Claims jobs for the idle workers of a group, until the last one has left. */
  async #dispatchJobs(group: LocalGroup, store: JobStore): Promise<void> {
    while (!group.ended.signal.aborted) {
      let waitMs = Infinity;
      try {
        if (group.workers.values().some(({ isReady, jobs }) => isReady && jobs.demand > 0)) {
          const { claimed, noJob } = await this.#queueChange(() => claimJobs(store, group));
          for (const job of claimed) {
            // A thousand workers may wait, and it takes 5 ms to read 10 MiB.
            if (isTimeSliceOver()) await yieldToEventLoop();
            this.#deliver(job, store);
          }
          if (noJob?.type === "wait") waitMs = Math.min(noJob.until - Date.now(), POLL_INTERVAL_MS);
        }
      } catch (error) {
        this.#fail(group.workers, error);
        waitMs = POLL_INTERVAL_MS;
      }
      if (waitMs > 0) await group.wakeup.wait(waitMs);
    }
  }

  #deliver({ worker, member, row }: ClaimedJob, store: JobStore): void {
    const { group, jobs } = worker;
    // A worker that leaves releases all its jobs.
    if (!group.workers.has(worker)) return;
    const answer = async (answer: JobAnswer) => {
      // The worker may never be able to handle this job. So the other workers come first from now on.
      if (answer.type === "release" && group.workers.delete(worker)) group.workers.add(worker);
      const recorded = this.#queueChange((store) => store.answer(row, answer, member.options));
      // The end of a job may let another one begin.
      group.wakeup.notify();
      await recorded.catch(this.#throwGroupError);
      if (this.#runningJobs.get(row.number) === running) this.#runningJobs.delete(row.number);
      if (worker.syncs) await store.database.sync?.().catch(this.#throwGroupError);
    };
    const running = { id: row.id, worker, stop: new AbortController() };
    this.#runningJobs.set(row.number, running);
    const event = this.#readEvent(row);
    if ("type" in event) {
      answer(event).catch((error) => jobs.fail(error));
      return;
    }
    jobs.deliver(
      new Job(event, {
        group: group.name,
        attempt: row.failures + 1,
        signal: running.stop.signal,
        answer,
        extend: () => Promise.resolve(),
        log: (output) => this.#queueChange((store) => store.log(row, output, member.options)),
      }),
    );
  }

  /** Returns the event of a job, or the answer if it cannot be read. */
  #readEvent({ name, id }: JobRow): BusEvent | JobAnswer {
    try {
      return this.#host.read(name, id) ??
        { type: "fail", reason: `the event ${JSON.stringify(id)} was removed from the bus` };
    } catch (error) {
      // Remove paths and addresses from the reason, which the clients of a server can read.
      const reason = formatPublicError(error);
      return isOutOfDescriptors(error)
        ? { type: "release", delayMs: READ_RETRY_DELAY_MS, reason }
        : { type: "fail", reason };
    }
  }
}

/** Claims a job for each pending `next()`. `noJob` is the reason if there are too few. */
function claimJobs(store: JobStore, { name, workers }: LocalGroup): { claimed: ClaimedJob[]; noJob?: NoJob } {
  const claimed: ClaimedJob[] = [];
  for (const worker of workers) {
    const { member, jobs, isReady } = worker;
    if (!isReady || member === undefined) continue;
    for (let demand = jobs.demand; demand > 0; demand--) {
      const result = store.claim(name, member);
      if (result.type !== "job") return { claimed, noJob: result };
      claimed.push({ worker, member, row: result.job });
    }
  }
  return { claimed };
}
