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
import { failureOf, type GroupHost, type Lease } from "./group_host.ts";
import { type JobRow, JobStore, type Member, type Refusal } from "./job_store.ts";
import { LEAVE_MS, WorkerJobs } from "./worker_jobs.ts";

/** Time between two looks at the changes of other processes, in milliseconds. New events are reported at once. */
const LOOK_MS = 100;

/** Time until another attempt if an event could not be read because of too many open files, in milliseconds. */
const RETRY_MS = 1000;

/** The workers of one group in this process. */
interface Team {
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
  readonly team: Team;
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

/** The resources that the first worker takes, and the last one releases. */
interface Session {
  readonly store: JobStore;
  readonly lease: Lease;
  readonly timer: Timer;
}

/** The workers of all groups of one bus. */
export class Workers {
  readonly #host: GroupHost;
  readonly #teams = new Map<string, Team>();
  /** The teams that may get a job in the next transaction. */
  readonly #hungry = new Set<Team>();
  /** The jobs that the workers have, by number. */
  readonly #held = new Map<number, { readonly id: string; readonly worker: Worker; readonly stop: AbortController }>();
  readonly #changes: Change[] = [];
  /** The workers that have not left completely. */
  readonly #present = new Set<Worker>();
  #session: Promise<Session> | undefined;
  #isChanging = false;
  #isTidying = false;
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
    const team = this.#teams.get(name) ??
      { name, workers: new Set(), ended: new AbortController(), isFollowing: false, isIdle: false };
    this.#teams.set(name, team);
    const joined = Promise.resolve().then(() => this.#join(worker, filters, options));
    const worker: Worker = {
      team,
      syncs: options.sync ?? true,
      isReady: false,
      jobs: new WorkerJobs({
        joined,
        wanted: () => this.#feed(team),
        leave: () => this.#leave(worker, joined),
      }, options.signal),
    };
    team.workers.add(worker);
    this.#present.add(worker);
    joined.then(() => {
      worker.isReady = true;
      this.#feed(team);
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
    const { team } = worker;
    try {
      const { store, lease } = await (this.#session ??= this.#begin());
      if (store.findGroup(team.name) === undefined) await this.#host.update();
      worker.member = await this.#change(() => store.join(team.name, filters, options, lease.key));
      await this.#sync(worker, store);
      if (!team.isFollowing && !team.ended.signal.aborted) this.#follow(team, store);
      await this.#host.update();
    } catch (error) {
      throw failureOf(this.#host, error);
    }
  }

  async #begin(): Promise<Session> {
    const store = JobStore.of(this.#host, await this.#host.create());
    const lease = this.#host.lease();
    return { store, lease, timer: setInterval(() => this.#look(store, lease), LOOK_MS) };
  }

  #follow(team: Team, store: JobStore): void {
    team.isFollowing = true;
    this.#host.follow(store.group(team.name), {
      arrived: () => {
        team.isIdle = false;
        this.#feed(team);
      },
      failed: (error) => this.#fail(team.workers, error),
    }, team.ended.signal);
  }

  async #leave(worker: Worker, joined: Promise<void>): Promise<void> {
    const { team } = worker;
    team.workers.delete(worker);
    if (team.workers.size === 0) {
      this.#teams.delete(team.name);
      team.ended.abort();
      clearTimeout(team.timer);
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
      if (this.#present.size === 0) await this.#end();
    }
  }

  async #giveBack({ team: { name }, member }: Worker): Promise<void> {
    const session = await this.#session?.catch(() => {});
    if (member === undefined || session === undefined) return;
    await this.#change((store) => store.leave(name, member, { type: "release", reason: "the worker left" }));
    await this.#announce(session.store);
    const others = this.#teams.get(name);
    if (others !== undefined) this.#feed(others);
  }

  /** Ends the lease. If a worker could not give back its jobs, others get them, as if its process had vanished. */
  async #end(): Promise<void> {
    const ended = this.#session;
    this.#session = undefined;
    const session = await ended?.catch(() => {});
    clearInterval(session?.timer);
    session?.lease[Symbol.dispose]();
  }

  #fail(workers: Iterable<Worker>, error: unknown): void {
    // The next look tries again.
    if (isOutOfFiles(error)) return;
    for (const { jobs } of workers) jobs.fail(failureOf(this.#host, error));
  }

  // The changes of other processes.

  #look(store: JobStore, lease: Lease): void {
    try {
      if (!lease.renew()) throw new BusError(`cannot use the work groups of ${this.#host.name}: they were removed`);
      const seen = store.database.read(() => ({
        cancelling: this.#held.size === 0 ? [] : store.cancelling(),
        ready: store.readyGroups(),
      }));
      for (const number of seen?.cancelling ?? []) {
        const held = this.#held.get(number);
        held?.stop.abort(new JobCancelledError(held.id));
      }
      for (const team of this.#teams.values()) if (!team.isIdle || seen?.ready.has(team.name)) this.#feed(team);
      if (seen !== undefined && !this.#isTidying) this.#tidy(store);
    } catch (error) {
      this.#fail(this.#present, error);
    }
  }

  /** Takes back the jobs of killed processes, and publishes the ends that are left. */
  async #tidy(store: JobStore): Promise<void> {
    this.#isTidying = true;
    try {
      await store.removeVanished();
      await this.#announce(store);
    } catch (error) {
      this.#fail(this.#present, error);
    }
    this.#isTidying = false;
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

  /** Takes jobs for those workers of a team that wait. */
  #feed(team: Team): void {
    if (!team.workers.values().some(({ isReady, jobs }) => isReady && jobs.wanted > 0)) return;
    this.#hungry.add(team);
    if (!this.#isChanging) this.#changeAll();
  }

  /** Changes the groups in the next transaction. `apply` may throw a `BusError` before it has changed anything. */
  #change<Result>(apply: (store: JobStore) => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      let result: Result;
      this.#changes.push({ apply: (store) => void (result = apply(store)), resolve: () => resolve(result), reject });
      if (!this.#isChanging) this.#changeAll();
    });
  }

  /** Waits for the disk, unless the worker has opted out. Later transactions share the next sync. */
  async #sync({ syncs }: Worker, { database }: JobStore): Promise<void> {
    try {
      if (syncs) await database.sync?.();
    } catch (error) {
      throw failureOf(this.#host, error);
    }
  }

  async #changeAll(): Promise<void> {
    this.#isChanging = true;
    while (this.#changes.length > 0 || this.#hungry.size > 0) {
      if (isTurnOver()) await yieldToEventLoop();
      const changes: Change[] = [];
      const teams = new Set<Team>();
      const collect = () => {
        changes.push(...this.#changes.splice(0));
        for (const team of this.#hungry) teams.add(team);
        this.#hungry.clear();
      };
      try {
        const session = await this.#session;
        if (session === undefined) throw new BusError(`cannot change a job of ${this.#host.name}: its worker has left`);
        await this.#transact(session.store, changes, teams, collect);
      } catch (error) {
        collect();
        for (const change of changes) change.reject(failureOf(this.#host, error));
        for (const team of teams) this.#fail(team.workers, error);
      }
    }
    this.#isChanging = false;
  }

  /** Applies the changes, then takes jobs. Those that come while the transaction waits for its turn share it. */
  async #transact(store: JobStore, changes: Change[], teams: Set<Team>, collect: () => void): Promise<void> {
    const { refused, taken } = await store.write(() => {
      collect();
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
      for (const team of teams) this.#rest(team, this.#take(store, team, taken));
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

  /** Takes jobs for a team. Returns why there are too few, if that is so. */
  #take(store: JobStore, { name, workers }: Team, taken: Taken[]): Refusal | undefined {
    for (const worker of workers) {
      const { member, jobs, isReady } = worker;
      if (!isReady || member === undefined) continue;
      for (let rest = jobs.wanted; rest > 0; rest--) {
        const row = store.take(name, member);
        if (typeof row !== "object") return row;
        taken.push({ worker, member, row });
      }
    }
  }

  #rest(team: Team, refusal: Refusal | undefined): void {
    team.isIdle = refusal === "empty";
    clearTimeout(team.timer);
    const wait = typeof refusal === "number" ? refusal - Date.now() : Infinity;
    if (wait <= 0) this.#hungry.add(team);
    else if (wait < LOOK_MS) team.timer = setTimeout(() => this.#feed(team), wait);
  }

  // Jobs.

  #deliver({ worker, member, row }: Taken, store: JobStore): void {
    const { team, jobs } = worker;
    // A worker that leaves gives back all its jobs.
    if (!team.workers.has(worker)) return;
    const answer = async (answer: JobAnswer) => {
      // The worker may never be able to handle this job. So the other workers come first from now on.
      if (answer.type === "release" && team.workers.delete(worker)) team.workers.add(worker);
      const recorded = this.#change((store) => store.answer(row, answer, member.options));
      // The end of a job may let another one begin.
      this.#feed(team);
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
        group: team.name,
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
