/**
 * The work groups of a bus, between transactions. It queries their tables directly, and queues each change of the
 * {@linkcode JobStore} for the next commit.
 *
 * @module
 */
import { createMissingGroupError } from "../../../core/work/rules.ts";
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { warn } from "../../../platform/runtime/errors.ts";
import { isLocked, isOutOfSpaceError, type Sqlite, suggestDiskRemedy } from "../../../platform/sqlite/sqlite.ts";
import { MAX_SKEW_MS, realTime } from "../../../platform/time/clock.ts";
import type { GroupDatabase, GroupHost } from "./group_host.ts";
import { removeProcess } from "./group_members.ts";
import { JobStore } from "./job_store.ts";
import { EXPIRED_JOBS, EXPIRED_LEASES, findGroup, type Group, HAS_WORKER } from "./job_tables.ts";
import { expireJobs, removeAnnouncements, takeAnnouncements } from "./job_transitions.ts";
import { expireLeases, prolongLeases } from "./leases.ts";
import { PollPace } from "./poll_pace.ts";

/** Time between two attempts of a transaction on a full disk, in milliseconds. */
const RETRY_DELAY_MS = 500;

/** Time between two checks of the leases from which a hub counts as having been down, in milliseconds. */
const MIN_DOWNTIME_MS = 3000;

const clients = new WeakMap<GroupDatabase, JobClient>();

/** The groups of one bus. */
export class JobClient {
  /** The connection for queries. */
  readonly sql: Sqlite;
  /** The pace of the workers' polls, which also find the changes of an operator in this process. */
  readonly pace: PollPace = new PollPace();
  /** Whether this process has leased a job, as a server of any kind may. */
  #hasLeased = false;
  /** When this process last checked the leases, while it runs a hub. */
  #hubCheckedAt: number | undefined;
  readonly #retrier: WriteRetrier;
  readonly #host: GroupHost;
  readonly #database: GroupDatabase;
  readonly #store: JobStore;
  readonly #announcing = new SingleFlight();
  /** The key of the process that the last poll has probed. */
  #lastProbed: string | undefined;

  /** Returns the client that the workers and the operators of this process share. */
  static getOrCreate(host: GroupHost, database: GroupDatabase): JobClient {
    return clients.getOrInsertComputed(database, () => new JobClient(host, database));
  }

  private constructor(host: GroupHost, database: GroupDatabase) {
    this.#host = host;
    this.#database = database;
    this.sql = database.sql;
    this.#store = new JobStore(database, host);
    this.#retrier = new WriteRetrier(host.name);
  }

  /** Runs a change in the next transaction. It waits while the database is locked or the disk is full. */
  change<Result>(change: (jobs: JobStore) => Result, sync = true): Promise<Result> {
    return this.#retrier.write(() => this.#database.changeJobs(() => this.#store.apply(change), sync));
  }

  /** @throws {FailedSyncError} If a failed sync has stopped the database. */
  checkSyncs(): void {
    this.#database.checkSyncs?.();
  }

  /** @throws {BusError} If there is no such group. */
  getGroup(name: string): Group {
    const group = findGroup(this.sql, name);
    if (group === undefined) throw createMissingGroupError(name);
    return group;
  }

  /** Whether only a new event could give a claim anything to do. */
  isDrained(name: string): boolean {
    // For a list of three states, SQLite would build a temporary table.
    const sql = `SELECT 1 FROM groups WHERE name = ?1 AND clock <= ?2
      AND NOT EXISTS (SELECT 1 FROM jobs WHERE name = ?1 AND state = 'waiting')
      AND NOT EXISTS (SELECT 1 FROM jobs WHERE name = ?1 AND state = 'retrying')
      AND NOT EXISTS (SELECT 1 FROM jobs WHERE name = ?1 AND state = 'blocked')`;
    return this.sql.get(sql, name, Date.now() + MAX_SKEW_MS) !== undefined;
  }

  /** Returns the groups in which a worker might get a job now, apart from new events. */
  listReadyGroups(): string[] {
    const now = Date.now();
    const rows = this.sql.all<{ name: string }>(
      `SELECT name FROM groups WHERE NOT paused AND (clock > ? OR EXISTS (
         SELECT 1 FROM jobs WHERE name = groups.name AND state IN ('waiting', 'retrying') AND at <= ?))`,
      now + MAX_SKEW_MS,
      now,
    );
    return rows.map(({ name }) => name);
  }

  /** Returns the groups that have a job with a worker, in any process. */
  listBusyGroups(): string[] {
    const sql = `SELECT name FROM groups
      WHERE EXISTS (SELECT 1 FROM jobs WHERE name = groups.name AND ${HAS_WORKER})`;
    return this.sql.all<{ name: string }>(sql).map(({ name }) => name);
  }

  /** Whether a job of a group is blocked in the lane of one that a worker has. `lanes.ts` explains the range. */
  isBlockedBy(name: string, worker: number): boolean {
    const sql = `SELECT 1 WHERE EXISTS (SELECT 1 FROM jobs WHERE name = ?1 AND state = 'blocked')
      AND EXISTS (SELECT 1 FROM jobs AS own WHERE name = ?1 AND ${HAS_WORKER} AND worker = ?2 AND EXISTS (
        SELECT 1 FROM jobs INDEXED BY by_lane
        WHERE name = ?1 AND lane >= own.lane AND lane < own.lane || char(10) AND state = 'blocked'))`;
    return this.sql.get(sql, name, worker) !== undefined;
  }

  /** Returns the name of each group, with its filters as JSON. */
  listFilters(): [name: string, filters: string][] {
    return this.sql.allArrays("SELECT name, definition ->> 'filters' FROM groups");
  }

  /** Returns the numbers of the running jobs that an operator has cancelled. */
  listCancellingJobs(): number[] {
    const sql = "SELECT number FROM groups CROSS JOIN jobs USING (name) WHERE state = 'cancelling'";
    return this.sql.all<{ number: number }>(sql).map(({ number }) => number);
  }

  /**
   * Removes the workers whose processes have died, and those whose leases have expired. Ends the expired jobs.
   *
   * @param poller the key of a process that polls, or `hub` for one without a lock. A probe takes half a millisecond,
   * so a poll stops at the first living process, and the next one continues there. Each poller begins after its own
   * key, so together they soon probe all
   */
  async cleanUp(poller?: string): Promise<void> {
    await this.#expireLeases();
    const select = "SELECT DISTINCT process FROM workers WHERE process != ? ORDER BY process <= ?, process";
    for (const [process] of this.sql.allArrays<[string]>(select, poller ?? "", this.#lastProbed ?? poller ?? "")) {
      if (poller !== undefined) this.#lastProbed = process;
      if (!this.#host.isAlive(process)) await this.change((store) => removeProcess(store, process));
      else if (poller !== undefined) break;
    }
    const findExpiring = `SELECT name FROM groups WHERE EXISTS (SELECT 1 FROM ${EXPIRED_JOBS} AND name = groups.name)`;
    for (const { name } of this.sql.all<{ name: string }>(findExpiring, Date.now())) {
      while (await this.change((store) => expireJobs(store, name)) > 0);
    }
  }

  /** Lets leases expire from now on, since their workers can renew them at this process. */
  serveLeases(server: "hub" | "worker"): void {
    if (server === "hub") this.#hubCheckedAt ??= -Infinity;
    else this.#hasLeased = true;
  }

  /** Leaves the expiry of leases to other processes. */
  stopServingLeases(): void {
    [this.#hasLeased, this.#hubCheckedAt] = [false, undefined];
  }

  /** Restarts all leases if this process runs a hub that has been down or frozen. */
  async prolongLeasesAfterDowntime(): Promise<void> {
    if (this.#hubCheckedAt === undefined) return;
    const wasDown = realTime.now() - this.#hubCheckedAt > MIN_DOWNTIME_MS;
    this.#hubCheckedAt = realTime.now();
    if (wasDown && this.sql.get("SELECT 1 FROM leases")) await this.change(prolongLeases, false);
  }

  /** Removes some workers whose leases have expired. */
  async #expireLeases(): Promise<void> {
    await this.prolongLeasesAfterDowntime();
    const areServed = this.#hasLeased || this.#hubCheckedAt !== undefined;
    if (this.sql.get(`SELECT 1 FROM ${EXPIRED_LEASES}`, Date.now(), Number(areServed)) === undefined) return;
    await this.change((store) => expireLeases(store, areServed));
  }

  /** Whether the end of a job has yet to be published. */
  get hasAnnouncements(): boolean {
    return this.sql.get("SELECT 1 FROM outbox") !== undefined;
  }

  /** Publishes the ends of jobs. Several processes may do so at once, since the bus deduplicates them by id. */
  announce(): Promise<void> {
    return this.#announcing.runShared("", () => this.#flushOutbox());
  }

  async #flushOutbox(): Promise<void> {
    while (this.hasAnnouncements) {
      // The end of a job must be synced before an event announces it.
      const events = await this.change(takeAnnouncements);
      for (const { id, topic, payload } of events) await this.#host.publish(topic, payload, { key: id });
      await this.change((store) => removeAnnouncements(store, events.map(({ id }) => id)));
    }
  }
}

/** Repeats the writes that have timed out or found the disk full, with one warning. A lost result would repeat a job. */
export class WriteRetrier {
  readonly #busName: string;
  /** The time until the next attempt. New writes wait for it too, and so keep their order. */
  #delay: Promise<void> | undefined;
  #hasWarned = false;

  constructor(busName: string) {
    this.#busName = busName;
  }

  /** Resolves with the result of the first attempt that succeeds. */
  async write<Result>(attempt: () => Promise<Result>): Promise<Result> {
    for (;;) {
      if (this.#delay !== undefined) await this.#delay;
      try {
        const result = await attempt();
        this.#hasWarned = false;
        return result;
      } catch (error) {
        if (!isLocked(error) && !isOutOfSpaceError(error)) throw error;
        const reason = isLocked(error)
          ? "another process holds the lock on the job database; if that process is stopped, continue or kill it"
          : `the job database cannot be written; ${suggestDiskRemedy(error)}`;
        if (!this.#hasWarned) warn({ message: `the work groups of ${this.#busName} are blocked: ${reason}` });
        this.#hasWarned = true;
        this.#delay ??= sleep(RETRY_DELAY_MS).then(() => this.#delay = undefined);
      }
    }
  }
}
