/**
 * The workers of one process on a bus that keeps its groups in SQLite. One process at a time may change the groups. So
 * each collects the requests and answers of its workers, and stores them in one transaction.
 *
 * @module
 */
import { BusError } from "../bus/errors.ts";
import type { BusEvent } from "../bus/event/event.ts";
import type { Timer } from "../bus/event/time.ts";
import { Job, type JobAnswer, JobCancelledError } from "../bus/job.ts";
import { formatPublicError } from "../bus/public_error.ts";
import { warn } from "../bus/subscription/subscription.ts";
import type { Jobs, WorkOptions } from "../bus/work.ts";
import { isTurnOver, yieldToEventLoop } from "../internal/async/event_loop.ts";
import { waitAtMost } from "../internal/async/timers.ts";
import { isOutOfFiles, messageOf } from "../internal/errors.ts";
import { type GroupHost, type ProcessLock, toGroupError } from "./group_host.ts";
import { type JobRow, JobStore, type Member, type Refusal } from "./job_store.ts";
import { LEAVE_MS, WorkerJobs } from "./worker_jobs.ts";

/** Time between two polls for the changes of other processes, in milliseconds. New events are reported at once. */
const POLL_INTERVAL_MS = 100;

/** Time until another attempt if an event could not be read because of too many open files, in milliseconds. */
const RETRY_MS = 1000;

/** The workers of one group in this process. */
interface LocalGroup {
  readonly name: string;
  /** In the order in which they get jobs. */
  readonly workers: Set<Worker>;
  readonly ended: AbortController;
  isFollowing: boolean;
  /** Whether the bus has reported no event since a worker found none. */
  isIdle: boolean;
  /** Runs until a job is due. */
  timer?: Timer;
}

interface Worker {
  readonly group: LocalGroup;
  readonly jobs: WorkerJobs;
  /** Whether its answers wait until they would survive a power cut. */
  readonly syncs: boolean;
  /** `undefined` until it has joined. */
  member?: Member;
  /** Whether its `ready` has resolved. It gets no job before. */
  isReady: boolean;
}

/** A job that a worker has taken. */
interface Taken {
  readonly worker: Worker;
  readonly member: Member;
  readonly row: JobRow;
}

/** A change that waits for the next transaction. */
interface Change {
  apply(store: JobStore): void;
  resolve(): void;
  reject(error: unknown): void;
}

/** The work of one transaction. */
interface Batch {
  readonly changes: Change[];
  /** The groups whose workers wait for jobs. */
  readonly groups: Set<LocalGroup>;
}

/** The resources that the first worker takes, and the last one releases. */
interface Resources {
  readonly store: JobStore;
  readonly lock: ProcessLock;
  readonly timer: Timer;
}

/** The workers of all groups of one bus. */
export class Workers {
  readonly #host: GroupHost;
  readonly #groups = new Map<string, LocalGroup>();
  /** The groups that may get a job in the next transaction. */
  readonly #groupsToDispatch = new Set<LocalGroup>();
  /** The jobs that the workers have, by number. */
  readonly #held = new Map<number, { readonly id: string; readonly worker: Worker; readonly stop: AbortController }>();
  readonly #changes: Change[] = [];
  /** The workers that have not left completely. */
  readonly #present = new Set<Worker>();
  #resources: Promise<Resources> | undefined;
  #isTransacting = false;
  #isRecovering = false;
  #hasWarned = false;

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
      { name, workers: new Set(), ended: new AbortController(), isFollowing: false, isIdle: false };
    this.#groups.set(name, group);
    const joined = Promise.resolve().then(() => this.#join(worker, filters, options));
    const worker: Worker = {
      group,
      syncs: options.sync ?? true,
      isReady: false,
      jobs: new WorkerJobs({
        joined,
        wanted: () => this.#dispatchJobs(group),
        leave: () => this.#leave(worker, joined),
      }, options.signal),
    };
    group.workers.add(worker);
    this.#present.add(worker);
    joined.then(() => {
      worker.isReady = true;
      this.#dispatchJobs(group);
    }, () => {
      // A failure reaches the calls of next().
    });
    return worker.jobs;
  }

  /** Cancels all workers. */
  async close(): Promise<void> {
    await Promise.all(Array.from(this.#present, ({ jobs }) => jobs.return()));
  }

  async #join(worker: Worker, filters: readonly string[] | undefined, options: WorkOptions): Promise<void> {
    const { group } = worker;
    try {
      const { store, lock } = await (this.#resources ??= this.#acquire());
      if (store.findGroup(group.name) === undefined) await this.#host.update();
      worker.member = await this.#change(() => store.join(group.name, filters, options, lock.key));
      await this.#sync(worker, store);
      if (!group.isFollowing && !group.ended.signal.aborted) this.#follow(group, store);
      await this.#host.update();
    } catch (error) {
      throw toGroupError(this.#host, error);
    }
  }

  async #acquire(): Promise<Resources> {
    const store = JobStore.of(this.#host, await this.#host.create());
    const lock = this.#host.lockProcess();
    return { store, lock, timer: setInterval(() => this.#poll(store, lock), POLL_INTERVAL_MS) };
  }

  #follow(group: LocalGroup, store: JobStore): void {
    group.isFollowing = true;
    this.#host.follow(store.group(group.name), {
      arrived: () => {
        group.isIdle = false;
        this.#dispatchJobs(group);
      },
      failed: (error) => this.#fail(group.workers, error),
    }, group.ended.signal);
  }

  async #leave(worker: Worker, joined: Promise<void>): Promise<void> {
    const { group } = worker;
    group.workers.delete(worker);
    if (group.workers.size === 0) {
      this.#groups.delete(group.name);
      group.ended.abort();
      clearTimeout(group.timer);
    }
    for (const [number, held] of this.#held) {
      if (held.worker !== worker) continue;
      this.#held.delete(number);
      held.stop.abort();
    }
    try {
      // A failure to join has reached the worker.
      await waitAtMost(LEAVE_MS, joined.catch(() => {}).then(() => this.#giveBack(worker)));
    } finally {
      this.#present.delete(worker);
      if (this.#present.size === 0) await this.#releaseResources();
    }
  }

  async #giveBack({ group: { name }, member }: Worker): Promise<void> {
    const resources = await this.#resources?.catch(() => {});
    if (member === undefined || resources === undefined) return;
    await this.#change((store) => store.leave(name, member, { type: "release", reason: "the worker left" }));
    await this.#announce(resources.store);
    const others = this.#groups.get(name);
    if (others !== undefined) this.#dispatchJobs(others);
  }

  /** Releases the lock. If a worker could not give back its jobs, others get them, as if its process had vanished. */
  async #releaseResources(): Promise<void> {
    const ended = this.#resources;
    this.#resources = undefined;
    const resources = await ended?.catch(() => {});
    clearInterval(resources?.timer);
    resources?.lock[Symbol.dispose]();
  }

  #fail(workers: Iterable<Worker>, error: unknown): void {
    // Out of file descriptors: the next poll retries.
    if (isOutOfFiles(error)) return;
    for (const { jobs } of workers) jobs.fail(toGroupError(this.#host, error));
  }

  // The changes of other processes.

  #poll(store: JobStore, lock: ProcessLock): void {
    try {
      if (!lock.renew()) throw new BusError(`cannot use the work groups of ${this.#host.name}: they were removed`);
      const seen = store.database.read(() => ({
        cancelling: this.#held.size === 0 ? [] : store.cancelling(),
        ready: store.readyGroups(),
      }));
      for (const number of seen?.cancelling ?? []) {
        const held = this.#held.get(number);
        held?.stop.abort(new JobCancelledError(held.id));
      }
      for (const group of this.#groups.values()) {
        if (!group.isIdle || seen?.ready.has(group.name)) this.#dispatchJobs(group);
      }
      if (seen !== undefined && !this.#isRecovering) this.#recover(store);
    } catch (error) {
      this.#fail(this.#present, error);
    }
  }

  /** Takes back the jobs of killed processes, and publishes the ends that are left. */
  async #recover(store: JobStore): Promise<void> {
    this.#isRecovering = true;
    try {
      await store.removeVanished();
      await this.#announce(store);
    } catch (error) {
      this.#fail(this.#present, error);
    }
    this.#isRecovering = false;
  }

  /** Publishes the ends of jobs. After a failure they stay in the database, and the jobs go on. */
  async #announce(store: JobStore): Promise<void> {
    try {
      await store.announce();
      this.#hasWarned = false;
    } catch (error) {
      if (!this.#hasWarned) warn({ message: `cannot announce the end of a job: ${messageOf(error)}; trying again` });
      this.#hasWarned = true;
    }
  }

  // Transactions.

  /** Takes jobs for those workers of a group that wait. */
  #dispatchJobs(group: LocalGroup): void {
    if (!group.workers.values().some(({ isReady, jobs }) => isReady && jobs.wanted > 0)) return;
    this.#groupsToDispatch.add(group);
    if (!this.#isTransacting) this.#runTransactions();
  }

  /** Changes the groups in the next transaction. `apply` may throw a `BusError` before it has changed anything. */
  #change<Result>(apply: (store: JobStore) => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      let result: Result;
      this.#changes.push({ apply: (store) => void (result = apply(store)), resolve: () => resolve(result), reject });
      if (!this.#isTransacting) this.#runTransactions();
    });
  }

  /** Waits for the disk, unless the worker has opted out. Later transactions share the next sync. */
  async #sync({ syncs }: Worker, { database }: JobStore): Promise<void> {
    try {
      if (syncs) await database.sync?.();
    } catch (error) {
      throw toGroupError(this.#host, error);
    }
  }

  async #runTransactions(): Promise<void> {
    this.#isTransacting = true;
    while (this.#changes.length > 0 || this.#groupsToDispatch.size > 0) {
      if (isTurnOver()) await yieldToEventLoop();
      const batch: Batch = { changes: [], groups: new Set() };
      try {
        const resources = await this.#resources;
        if (resources === undefined) {
          throw new BusError(`cannot change a job of ${this.#host.name}: its worker has left`);
        }
        await this.#transact(resources.store, batch);
      } catch (error) {
        this.#fillBatch(batch);
        for (const change of batch.changes) change.reject(toGroupError(this.#host, error));
        for (const group of batch.groups) this.#fail(group.workers, error);
      }
    }
    this.#isTransacting = false;
  }

  /** Moves the work that waits into a batch. */
  #fillBatch({ changes, groups }: Batch): void {
    changes.push(...this.#changes.splice(0));
    for (const group of this.#groupsToDispatch) groups.add(group);
    this.#groupsToDispatch.clear();
  }

  /** Applies the changes, then takes jobs. */
  async #transact(store: JobStore, batch: Batch): Promise<void> {
    const { changes, groups } = batch;
    const { refused, taken } = await store.write(() => {
      // Work that has come while the transaction waited for the lock shares it.
      this.#fillBatch(batch);
      const refused = new Map<Change, BusError>();
      for (const change of changes) {
        try {
          change.apply(store);
        } catch (error) {
          if (!(error instanceof BusError)) throw error;
          refused.set(change, error);
        }
      }
      const taken: Taken[] = [];
      for (const group of groups) this.#scheduleDispatch(group, this.#take(store, group, taken));
      return { refused, taken };
    });
    for (const change of changes) {
      if (refused.has(change)) change.reject(refused.get(change));
      else change.resolve();
    }
    for (const job of taken) {
      // A thousand workers may wait, and it takes 5 ms to read 10 MiB.
      if (isTurnOver()) await yieldToEventLoop();
      this.#deliver(job, store);
    }
  }

  /** Takes jobs for a group. Returns why there are too few, if that is so. */
  #take(store: JobStore, { name, workers }: LocalGroup, taken: Taken[]): Refusal | undefined {
    for (const worker of workers) {
      const { member, jobs, isReady } = worker;
      if (!isReady || member === undefined) continue;
      for (let wanted = jobs.wanted; wanted > 0; wanted--) {
        const row = store.take(name, member);
        if (typeof row !== "object") return row;
        taken.push({ worker, member, row });
      }
    }
  }

  #scheduleDispatch(group: LocalGroup, refusal: Refusal | undefined): void {
    group.isIdle = refusal === "empty";
    clearTimeout(group.timer);
    const wait = typeof refusal === "number" ? refusal - Date.now() : Infinity;
    if (wait <= 0) this.#groupsToDispatch.add(group);
    else if (wait < POLL_INTERVAL_MS) group.timer = setTimeout(() => this.#dispatchJobs(group), wait);
  }

  // Jobs.

  #deliver({ worker, member, row }: Taken, store: JobStore): void {
    const { group, jobs } = worker;
    // A worker that leaves gives back all its jobs.
    if (!group.workers.has(worker)) return;
    const answer = async (answer: JobAnswer) => {
      // The worker may never be able to handle this job. So the other workers come first from now on.
      if (answer.type === "release" && group.workers.delete(worker)) group.workers.add(worker);
      const recorded = this.#change((store) => store.answer(row, answer, member.options));
      // The end of a job may let another one begin.
      this.#dispatchJobs(group);
      await recorded;
      if (this.#held.get(row.number) === held) this.#held.delete(row.number);
      await this.#sync(worker, store);
    };
    const held = { id: row.id, worker, stop: new AbortController() };
    this.#held.set(row.number, held);
    const event = this.#read(row);
    if ("type" in event) {
      answer(event).catch((error) => jobs.fail(error));
      return;
    }
    jobs.deliver(
      new Job(event, {
        group: group.name,
        attempt: row.failures + 1,
        signal: held.stop.signal,
        answer,
        extend: () => Promise.resolve(),
        log: (output) => this.#change((store) => store.log(row, output, member.options)),
      }),
    );
  }

  /** Returns the event of a job, or the answer if it cannot be read. */
  #read({ name, id }: JobRow): BusEvent | JobAnswer {
    try {
      return this.#host.read(name, id) ??
        { type: "fail", reason: `the event ${JSON.stringify(id)} was removed from the bus` };
    } catch (error) {
      // The clients of a server can read the reason.
      const reason = formatPublicError(error);
      return isOutOfFiles(error) ? { type: "release", delayMs: RETRY_MS, reason } : { type: "fail", reason };
    }
  }
}
