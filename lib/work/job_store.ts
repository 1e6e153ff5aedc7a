/**
 * The rules of jobs, as queries and changes of the tables that all processes of a bus share.
 *
 * The bus is the queue. When no job of a group is waiting, a worker makes jobs of the next page of events, and moves
 * the group's position in the same transaction. So no process leads the others, and any of them may be killed at any
 * time.
 *
 * ```
 * event → (blocked →) waiting → running → done ─────────────────→ forgotten
 *                                ↑  ├──→ dead                         ↑
 *                                │  ├──→ cancelling → cancelled ──────┘
 *                                └──┴──→ retrying
 * ```
 *
 * @module
 */
import { SingleFlight } from "../async/single_flight.ts";
import { BusError } from "../errors/bus_error.ts";
import type { EventHead } from "../event/event.ts";
import { decodeTopic, encodeTopic } from "../event/topic.ts";
import type { Sqlite } from "../files/sqlite.ts";
import { warn } from "../runtime/errors.ts";
import { MAX_SKEW_MS, timeAt } from "../time/clock.ts";
import { compileSelector, endEvent } from "./end_events.ts";
import { checkGroupFilters, checkGroupOrder, missingGroup } from "./errors.ts";
import type { GroupDatabase, GroupHost, GroupPlace } from "./group_host.ts";
import {
  isAnswer,
  type JobAnswer,
  type JobLease,
  type JobOutcome,
  type JobOutput,
  joinOutput,
  type LeaseAction,
  NO_OUTPUT,
  type SettleResult,
} from "./job.ts";
import { findDelay, formatFiniteJson, toExpiry, VANISHED } from "./outcomes.ts";
import {
  type Attempt,
  type GroupSettings,
  HISTORY,
  type JobState,
  type JobStatus,
  MAX_WORKER_NAME,
  type WorkOptions,
  type WorkOrder,
} from "./work.ts";

const GROUP = "name TEXT NOT NULL REFERENCES groups ON DELETE CASCADE";

/** The tables. `name` is always that of a group, and times are milliseconds since 1970. */
export const JOB_SCHEMA: readonly string[] = [
  // `clock` is about the latest time at which the group has changed. `done` counts the done jobs that it has forgotten.
  `CREATE TABLE groups (name TEXT PRIMARY KEY, definition TEXT NOT NULL, position TEXT NOT NULL,
    paused INTEGER NOT NULL, done INTEGER NOT NULL, clock INTEGER NOT NULL) STRICT, WITHOUT ROWID`,
  // `process` is the key of a process's lock. A worker without a process has one job, under a lease.
  `CREATE TABLE workers (number INTEGER PRIMARY KEY AUTOINCREMENT, ${GROUP}, process TEXT,
    options TEXT NOT NULL) STRICT`,
  `CREATE TABLE leases (worker INTEGER PRIMARY KEY REFERENCES workers ON DELETE CASCADE, secret TEXT NOT NULL,
    duration INTEGER NOT NULL, expires INTEGER NOT NULL) STRICT`,
  "CREATE INDEX by_expiry ON leases (expires)",
  // `at` is when a retrying job is due, and since when another one has had its state. It is 0 before the first attempt.
  // In a group that keeps the order, `lane` is the topic of a job that has not ended.
  `CREATE TABLE jobs (number INTEGER PRIMARY KEY AUTOINCREMENT, ${GROUP}, id TEXT NOT NULL, time TEXT NOT NULL,
    topic TEXT NOT NULL, state TEXT NOT NULL, lane TEXT, at INTEGER NOT NULL DEFAULT 0, worker INTEGER,
    attempts INTEGER NOT NULL DEFAULT 0, failures INTEGER NOT NULL DEFAULT 0, reason TEXT NOT NULL DEFAULT '',
    UNIQUE (name, id)) STRICT`,
  "CREATE INDEX by_state ON jobs (name, state, at)",
  "CREATE INDEX by_lane ON jobs (name, lane) WHERE lane NOT NULL",
  // A running attempt has a row only once it has output.
  `CREATE TABLE attempts (job INTEGER REFERENCES jobs ON DELETE CASCADE, number INTEGER, worker TEXT NOT NULL,
    started INTEGER NOT NULL, ended INTEGER, status TEXT NOT NULL, reason TEXT NOT NULL,
    text TEXT NOT NULL DEFAULT '', skipped INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (job, number)) STRICT, WITHOUT ROWID`,
  // The stored events whose jobs have left the history. A group that loses its position does not handle them again.
  `CREATE TABLE forgotten (${GROUP}, id TEXT, PRIMARY KEY (name, id)) STRICT, WITHOUT ROWID`,
  // The last attempts of a group with a rate.
  `CREATE TABLE starts (${GROUP}, number INTEGER, at INTEGER NOT NULL, PRIMARY KEY (name, number)) STRICT, WITHOUT ROWID`,
  // The ends of jobs that have yet to be published.
  "CREATE TABLE outbox (id TEXT NOT NULL UNIQUE, topic TEXT NOT NULL, payload TEXT NOT NULL) STRICT",
];

/** Number of attempts that a job remembers. */
const MAX_ATTEMPTS = 25;

/** Number of forgotten events that one sweep step checks against the bus. */
const SWEPT = 16;

/** Number of expired leases that one transaction ends. */
const EXPIRED_AT_ONCE = 256;

/** The latest time that a `Date` can have. */
const MAX_TIME = 8.64e15;

/** A group. */
export interface Group extends GroupPlace {
  readonly order: WorkOrder;
  readonly settings: GroupSettings;
  readonly paused: boolean;
  /** Number of the done jobs that it has forgotten. */
  readonly done: number;
}

type GroupRow = { name: string; definition: string; position: string; paused: number; done: number; clock: number };

/** The options of a worker that are stored, since they still apply after its process has died. */
export type KeptOptions = Pick<WorkOptions, "retries" | "backoffMs" | "graceMs" | "worker" | "sync" | "proxy">;

/** A worker of a group. */
export interface Member {
  readonly number: number;
  readonly options: KeptOptions;
}

/** A row of the table of workers. */
type WorkerRow = { number: number; name: string; options: string };

/** A state in the table. A `blocked` job waits for another one of its topic, and a `cancelling` one still runs. */
export type StoredState = JobState | "blocked" | "cancelling";

/** A row of the table of jobs. */
export interface JobRow extends EventHead {
  readonly number: number;
  readonly name: string;
  readonly state: StoredState;
  readonly lane: string | null;
  readonly at: number;
  readonly worker: number | null;
  readonly attempts: number;
  readonly failures: number;
  readonly reason: string;
}

/** Why a worker gets no job: the group is empty until an event arrives, or its jobs must wait. */
export type NoJob =
  | { readonly type: "empty" }
  /** `until` is in milliseconds since 1970; it is `Infinity` if only another change of the group ends the wait. */
  | { readonly type: "wait"; readonly until: number };

/** The result of a worker's request for a job. */
export type TakeResult = { readonly type: "job"; readonly job: JobRow } | NoJob;

const stores = new WeakMap<GroupDatabase, JobStore>();

/** The groups of one bus. A method that changes them must be called within {@linkcode JobStore.write}. */
export class JobStore {
  readonly database: GroupDatabase;
  readonly #host: GroupHost;
  readonly #sql: Sqlite;
  /** The groups as the current transaction has read them. */
  #groups: Map<string, Group> | undefined;
  /** Callbacks that run after the current transaction commits. */
  #effects: (() => void)[] = [];
  /** The time of the current transaction. */
  #now = 0;
  /** The groups whose next job is a retry, if one is due. */
  readonly #preferRetries = new Set<string>();
  /** The number of jobs that have ended in each group since its history was trimmed. */
  readonly #ended = new Map<string, number>();
  /** The last row of `forgotten` that the sweep has checked. */
  #swept = { name: "", id: "" };
  readonly #announcing = new SingleFlight();

  /** Returns the store that the workers and the operators of this process share. */
  static of(host: GroupHost, database: GroupDatabase): JobStore {
    const store = stores.get(database) ?? new JobStore(host, database);
    stores.set(database, store);
    return store;
  }

  private constructor(host: GroupHost, database: GroupDatabase) {
    this.#host = host;
    this.database = database;
    this.#sql = database.sql;
  }

  /** Runs a transaction, as {@linkcode GroupDatabase.write} does. */
  async write<Result>(change: () => Result): Promise<Result> {
    const { result, effects } = await this.database.write(() => {
      this.#groups = new Map();
      this.#effects = [];
      this.#now = Date.now();
      try {
        return { result: change(), effects: this.#effects };
      } finally {
        this.#groups = undefined;
      }
    });
    for (const effect of effects) effect();
    return result;
  }

  /** Runs a transaction, and resolves when it would survive a power cut. */
  async writeDurably<Result>(change: () => Result): Promise<Result> {
    const result = await this.write(change);
    await this.database.sync?.();
    return result;
  }

  // Groups.

  /** Returns all groups, by name. */
  groups(): Group[] {
    return listGroups(this.#sql);
  }

  /** Returns a group; `undefined` if there is none. */
  findGroup(name: string): Group | undefined {
    const known = this.#groups?.get(name);
    if (known !== undefined) return known;
    const row = this.#sql.get<GroupRow>("SELECT * FROM groups WHERE name = ?", name);
    if (row === undefined) return undefined;
    const group = toGroup(row);
    if (this.#groups !== undefined) this.#followClock(row);
    this.#groups?.set(name, group);
    return group;
  }

  /** @throws {BusError} If there is no such group. */
  group(name: string): Group {
    const group = this.findGroup(name);
    if (group === undefined) throw missingGroup(name);
    return group;
  }

  /** Keeps jobs from waiting until a clock that has been set back reaches their times again. */
  #followClock({ name, clock }: GroupRow): void {
    const now = this.#now;
    const back = clock - now;
    if (back > MAX_SKEW_MS) {
      this.#sql.run("UPDATE jobs SET at = at - ? WHERE name = ? AND state = 'retrying'", back, name);
      // Jobs that ended in the future would push all others out of the history.
      this.#sql.run("UPDATE jobs SET at = ? WHERE name = ? AND state != 'retrying' AND at > ?", now, name, now);
      const workers = "SELECT number FROM workers WHERE name = ?";
      this.#sql.run(`UPDATE leases SET expires = expires - ? WHERE worker IN (${workers})`, back, name);
      this.#sql.run("UPDATE starts SET at = at - ? WHERE name = ?", back, name);
    }
    if (Math.abs(back) > MAX_SKEW_MS) this.#sql.run("UPDATE groups SET clock = ? WHERE name = ?", now, name);
  }

  #setGroup(name: string, column: "position" | "paused" | "definition", value: string | number): void {
    this.#sql.run(`UPDATE groups SET ${column} = ? WHERE name = ?`, value, name);
    this.#groups?.delete(name);
  }

  /** Pauses or resumes a group. */
  setPaused(name: string, paused: boolean): void {
    this.#setGroup(this.group(name).name, "paused", Number(paused));
  }

  /** Deletes a group with its jobs. */
  deleteGroup(name: string): void {
    this.#sql.run("DELETE FROM groups WHERE name = ?", name);
    this.#groups?.delete(name);
    this.#effects.push(() => this.#host.release?.(name));
  }

  // Workers.

  /**
   * Adds a worker to a group, which is created if it is missing.
   *
   * @param filters `undefined` stands for those that the group has, and for all events if it is new
   * @throws {BusError} If the group has other filters or another order. Then nothing has changed.
   */
  join(name: string, filters: readonly string[] | undefined, options: WorkOptions, process: string): Member {
    const { from = "start", order, rate, limit, announce, history, retries, backoffMs, graceMs, sync, proxy } = options;
    const group = this.findGroup(name) ?? this.#createGroup(name, filters ?? [">"], order ?? "none", from);
    checkGroupFilters(name, filters, group.filters);
    checkGroupOrder(name, order, group.order);
    const named = Object.entries({ rate, limit, announce, history }).filter(([, value]) => value !== undefined);
    const settings = { ...group.settings, ...Object.fromEntries(named) };
    this.#setGroup(name, "definition", formatFiniteJson({ filters: group.filters, order: group.order, settings }));
    const worker = storable(options.worker?.slice(0, MAX_WORKER_NAME) ?? "");
    return this.#addWorker(name, process, { retries, backoffMs, graceMs, worker, sync, proxy });
  }

  #addWorker(name: string, process: string | null, options: KeptOptions): Member {
    const sql = "INSERT INTO workers VALUES (NULL, ?, ?, ?) RETURNING number";
    return { number: this.#number(sql, name, process, formatFiniteJson(options)) ?? 0, options };
  }

  #createGroup(name: string, filters: readonly string[], order: WorkOrder, from: "start" | "now"): Group {
    const position = this.#host.start({ name, filters }, from);
    const definition = formatFiniteJson({ filters, order, settings: {} });
    this.#sql.run("INSERT INTO groups VALUES (?, ?, ?, 0, 0, ?)", name, definition, position, this.#now);
    return this.group(name);
  }

  /** Removes a worker. Its jobs wait until it has had the time to stop them. */
  leave(name: string, member: Member, outcome: JobOutcome): void {
    const sql = "SELECT * FROM jobs WHERE name = ? AND state IN ('running', 'cancelling') AND worker = ?";
    for (const job of this.#sql.all<JobRow>(sql, name, member.number)) {
      this.#endAttempt(job, outcome, member.options, member.options.graceMs);
    }
    this.#sql.run("DELETE FROM workers WHERE number = ?", member.number);
    this.#trim(name);
  }

  /** Removes the workers whose processes have died, and those whose leases have expired. */
  async removeVanished(): Promise<void> {
    const processes = this.#sql.all<{ process: string }>("SELECT DISTINCT process FROM workers WHERE process NOT NULL");
    for (const { process } of processes) {
      if (this.#host.isAlive(process)) continue;
      await this.write(() => {
        for (const row of this.#sql.all<WorkerRow>("SELECT * FROM workers WHERE process = ?", process)) {
          const member = toMember(row);
          this.leave(row.name, member, { type: member.options.proxy ? "release" : "abandon", reason: VANISHED });
        }
      });
    }
    const sql = `SELECT * FROM leases JOIN workers ON number = worker WHERE expires <= ? LIMIT ${EXPIRED_AT_ONCE}`;
    const findExpired = () => this.#sql.all<WorkerRow & { duration: number }>(sql, Date.now());
    if (findExpired().length === 0) return;
    await this.write(() => {
      for (const row of findExpired()) this.leave(row.name, toMember(row), toExpiry(row.duration));
    });
  }

  // Leases.

  /** Moves a running job to a new worker, which belongs to no process. */
  #lease(job: JobRow, secret: string, leaseMs: number, options: KeptOptions): void {
    const { number } = this.#addWorker(job.name, null, options);
    this.#sql.run("INSERT INTO leases VALUES (?, ?, ?, ?)", number, secret, Math.ceil(leaseMs), this.#after(leaseMs));
    this.#sql.run("UPDATE jobs SET worker = ? WHERE number = ?", number, job.number);
  }

  /** Performs an action on a job under a lease. `syncs` is whether its worker wants to wait for the disk. */
  settle(name: string, lease: JobLease, action: LeaseAction): { standing: SettleResult; syncs?: boolean } {
    // Reading the group corrects the expiry first, if the clock has been set back.
    this.group(name);
    const job = this.#sql.get<JobRow & { options: string; duration: number }>(
      `SELECT jobs.*, options, duration FROM jobs JOIN leases USING (worker) JOIN workers ON workers.number = worker
       WHERE jobs.name = ? AND id = ? AND secret = ? AND expires > ?`,
      name,
      lease.id,
      lease.secret,
      this.#now,
    );
    if (job === undefined || decodeTopic(job.topic) !== lease.topic) return { standing: "lost" };
    const options: KeptOptions = JSON.parse(job.options);
    if (action.type === "log") {
      this.log(job, action, options);
    } else if (action.type === "extend") {
      const duration = Math.ceil(action.leaseMs ?? job.duration);
      const sql = "UPDATE leases SET duration = ?, expires = ? WHERE worker = ?";
      this.#sql.run(sql, duration, this.#after(duration), job.worker);
    } else {
      this.#endAttempt(job, action, options);
      this.#sql.run("DELETE FROM workers WHERE number = ?", job.worker);
    }
    const standing = job.state === "cancelling" && !isAnswer(action) ? "cancelled" : "ok";
    return { standing, syncs: action.type !== "log" && options.sync !== false };
  }

  // Events become jobs.

  /**
   * Returns the events that match a group and have never been its jobs.
   *
   * @param upTo jobs with higher numbers do not count
   */
  unknown(group: GroupPlace, events: readonly EventHead[], upTo = Number.MAX_SAFE_INTEGER): EventHead[] {
    const isSelected = compileSelector(group);
    const selected = events.filter(({ topic }) => isSelected(topic));
    return this.#sql.all<{ key: number }>(
      `SELECT key FROM json_each(?)
       WHERE NOT EXISTS (SELECT 1 FROM jobs WHERE name = ? AND id = value AND +number <= ?)
         AND NOT EXISTS (SELECT 1 FROM forgotten WHERE name = ? AND id = value)`,
      JSON.stringify(selected.map(({ id }) => id)),
      group.name,
      upTo,
      group.name,
    ).map(({ key }) => selected[key]);
  }

  /** Makes jobs of the next events. Returns whether there were any. */
  #pull(group: Group): boolean {
    const page = this.#host.after(group);
    if (page === undefined) return false;
    for (const event of this.unknown(group, page.events)) this.add(group, event);
    this.#setGroup(group.name, "position", page.position);
    const last = this.unknown(group, page.removed).at(-1);
    if (last !== undefined) {
      const message =
        `${this.#host.name}: events up to ${last.id} were removed before the group ${group.name} took them`;
      this.#effects.push(() => warn({ message }));
    }
    return true;
  }

  /** Makes a job of an event that {@linkcode unknown} has returned. */
  add(group: Group, { id, time, topic: decoded }: EventHead): void {
    const topic = encodeTopic(decoded);
    const { state, lane } = this.#queued(group, topic);
    const sql = "INSERT INTO jobs (name, id, time, topic, state, lane) VALUES (?, ?, ?, ?, ?, ?)";
    this.#sql.run(sql, group.name, id, time, topic, state, lane);
  }

  /** Returns the state and the lane with which a job enters the queue. */
  #queued({ name, order }: Group, topic: string): Pick<JobRow, "state" | "lane"> {
    if (order === "none") return { state: "waiting", lane: null };
    const isBusy = this.#sql.get("SELECT 1 FROM jobs WHERE name = ? AND lane = ?", name, topic) !== undefined;
    return { state: isBusy ? "blocked" : "waiting", lane: topic };
  }

  // Attempts.

  /** Returns the groups in which a worker might get a job now, apart from new events. */
  readyGroups(): string[] {
    const now = Date.now();
    const rows = this.#sql.all<{ name: string }>(
      `SELECT name FROM groups WHERE NOT paused AND (clock > ? OR EXISTS (
         SELECT 1 FROM jobs WHERE name = groups.name AND state IN ('waiting', 'retrying') AND at <= ?))`,
      now + MAX_SKEW_MS,
      now,
    );
    return rows.map(({ name }) => name);
  }

  /** Returns the numbers of the running jobs that an operator has cancelled. */
  cancelling(): number[] {
    const sql = "SELECT number FROM groups CROSS JOIN jobs USING (name) WHERE state = 'cancelling'";
    return this.#sql.all<{ number: number }>(sql).map(({ number }) => number);
  }

  /** Begins an attempt of the next job of a group. */
  take(name: string, { number: worker }: Member): TakeResult {
    const group = this.group(name);
    const { limit, rate } = group.settings;
    const running = "SELECT count(*) AS number FROM jobs WHERE name = ? AND state IN ('running', 'cancelling')";
    if (group.paused || (limit && (this.#number(running, name) ?? 0) >= limit)) {
      return { type: "wait", until: Infinity };
    }
    let starts = 0;
    if (rate) {
      starts = this.#number("SELECT max(number) AS number FROM starts WHERE name = ?", name) ?? 0;
      const sql = "SELECT at AS number FROM starts WHERE name = ? AND number = ?";
      const free = (this.#number(sql, name, starts - rate.jobs + 1) ?? -Infinity) + rate.periodMs;
      if (free > this.#now) return { type: "wait", until: free };
    }
    const next = this.#next(group);
    if (next.type !== "job") return next;
    const { job } = next;
    if (rate) {
      this.#sql.run("INSERT INTO starts VALUES (?, ?, ?)", name, starts + 1, this.#now);
      this.#sql.run("DELETE FROM starts WHERE name = ? AND number <= ?", name, starts + 1 - rate.jobs);
    }
    const attempts = job.attempts + 1;
    const update = "UPDATE jobs SET state = 'running', at = ?, worker = ?, attempts = ? WHERE number = ?";
    this.#sql.run(update, this.#now, worker, attempts, job.number);
    if (attempts > MAX_ATTEMPTS) {
      this.#sql.run("DELETE FROM attempts WHERE job = ? AND number <= ?", job.number, attempts - MAX_ATTEMPTS);
    }
    return { type: "job", job: { ...job, state: "running", at: this.#now, worker, attempts } };
  }

  /** Chooses the next job. New jobs and retries alternate, so that neither starves the others. */
  #next(group: Group): TakeResult {
    const dueRetry = () => this.#first(group, "retrying", this.#now);
    const prefersRetry = this.#preferRetries.delete(group.name);
    if (!prefersRetry) this.#preferRetries.add(group.name);
    const job = (prefersRetry ? dueRetry() : undefined) ?? this.#first(group, "waiting");
    if (job !== undefined) return { type: "job", job };
    // On a full disk, more blocked jobs would take the space that the others need.
    const mayPull = !this.database.lacksRoom || this.#first(group, "blocked") === undefined;
    const hasPulled = mayPull && this.#pull(group);
    const fallback = (hasPulled ? this.#first(group, "waiting") : undefined) ?? dueRetry();
    if (fallback !== undefined) return { type: "job", job: fallback };
    const until = hasPulled ? this.#now : this.#first(group, "retrying")?.at;
    return until === undefined && mayPull ? { type: "empty" } : { type: "wait", until: until ?? Infinity };
  }

  #first({ name }: Group, state: StoredState, until = MAX_TIME): JobRow | undefined {
    const sql = "SELECT * FROM jobs WHERE name = ? AND state = ? AND at <= ? ORDER BY at, number LIMIT 1";
    return this.#sql.get(sql, name, state, until);
  }

  /** Adds output to an attempt, as {@linkcode take} has returned it. */
  log(taken: JobRow, output: JobOutput, options: KeptOptions): void {
    if (this.database.lacksRoom || this.#stateNow(taken) === undefined) return;
    const { number, attempts } = taken;
    const before = this.#sql.get<JobOutput>("SELECT * FROM attempts WHERE job = ? AND number = ?", number, attempts);
    const { text, skipped } = joinOutput(before ?? NO_OUTPUT, output);
    const sql = "INSERT OR REPLACE INTO attempts VALUES (?, ?, ?, ?, NULL, 'running', '', ?, ?)";
    this.#sql.run(sql, number, attempts, options.worker ?? "", taken.at, storable(text), skipped);
  }

  /** Returns the state of a job, if the worker that has taken it still has it. */
  #stateNow({ number, worker }: JobRow): StoredState | undefined {
    return this.#sql.get<JobRow>("SELECT state FROM jobs WHERE number = ? AND worker = ?", number, worker)?.state;
  }

  /**
   * Records the answer to a job, as {@linkcode take} has returned it.
   *
   * @throws {BusError} If the job is not the worker's any more. Then nothing has changed.
   */
  answer(taken: JobRow, answer: JobAnswer, options: KeptOptions): void {
    const state = this.#stateNow(taken);
    if (state === undefined) {
      throw new BusError(
        "conflict",
        `cannot answer a job of the group ${taken.name} with "${answer.type}": the job is not this worker's any more`,
      );
    }
    if (answer.type === "lease") this.#lease(taken, answer.secret, answer.leaseMs, options);
    else this.#endAttempt({ ...taken, state }, answer, options, answer.type === "abandon" ? options.graceMs : 0);
  }

  /** @param graceMs time for which the attempt may still run */
  #endAttempt(job: JobRow, outcome: JobOutcome, options: KeptOptions, graceMs = 0): void {
    const reason = outcome.type === "done" ? "" : storable(outcome.reason ?? "");
    if (outcome.type === "done") {
      this.#recordAttempt(job, "done", reason, options);
      return this.#end({ ...job, reason }, "done");
    }
    if (job.state === "cancelling") {
      this.#recordAttempt(job, "cancelled", reason, options);
      return this.#end(job, "cancelled", graceMs);
    }
    const hasFailed = outcome.type !== "release";
    this.#recordAttempt(job, hasFailed ? "failed" : "released", reason, options);
    const ended = hasFailed ? { ...job, failures: job.failures + 1, reason } : job;
    const delayMs = findDelay(outcome, ended.failures, options);
    if (delayMs === undefined) return this.#end(ended, "dead", graceMs);
    // Reading the group corrects the other due times first, if the clock has been set back.
    this.group(job.name);
    const at = this.#after(Math.max(delayMs || 0, graceMs));
    this.#update({ ...ended, state: "retrying", at });
    // An immediate retry must not starve new jobs.
    if (at === this.#now) this.#preferRetries.delete(job.name);
  }

  #recordAttempt(job: JobRow, status: Attempt["status"], reason: string, { worker = "" }: KeptOptions): void {
    const sql = `INSERT INTO attempts VALUES (?, ?, ?, ?, ?, ?, ?, '', 0)
      ON CONFLICT DO UPDATE SET ended = excluded.ended, status = excluded.status, reason = excluded.reason`;
    const [line] = reason.split("\n", 1);
    this.#sql.run(sql, job.number, job.attempts, worker, job.at, this.#now, status, line);
  }

  #update({ number, state, lane, at, failures, reason }: JobRow): void {
    const sql = "UPDATE jobs SET state = ?, lane = ?, at = ?, worker = NULL, failures = ?, reason = ? WHERE number = ?";
    this.#sql.run(sql, state, lane, at, failures, reason, number);
  }

  #end(job: JobRow, state: "done" | "dead" | "cancelled", graceMs = 0): void {
    const { name, id } = job;
    const ended = { ...job, state, lane: null, at: this.#now };
    this.#update(ended);
    this.#passLane(job, graceMs);
    if (this.group(name).settings.announce) {
      const event = endEvent(name, toJobStatus(ended), () => this.#host.read(name, id));
      if (event !== undefined) {
        this.#sql.run("INSERT INTO outbox VALUES (?, ?, ?)", crypto.randomUUID(), event.topic, event.payload);
      }
    }
    if (state === "done") this.#effects.push(() => this.#host.release?.(name, id));
    const count = (this.#ended.get(name) ?? 0) + 1;
    this.#ended.set(name, count);
    if (count > this.#history(name) / 10) this.#trim(name);
  }

  /** Lets the next job of a topic begin, once one that has left its lane has had the time to stop. */
  #passLane({ name, lane, state }: JobRow, graceMs = 0): void {
    if (lane === null || state === "blocked") return;
    const sql = "SELECT * FROM jobs WHERE name = ? AND lane = ? ORDER BY number LIMIT 1";
    const next = this.#sql.get<JobRow>(sql, name, lane);
    if (next === undefined) return;
    this.#update(
      graceMs > 0 ? { ...next, state: "retrying", at: this.#after(graceMs) } : { ...next, state: "waiting" },
    );
  }

  #after(delayMs: number): number {
    return Math.min(this.#now + Math.ceil(delayMs), MAX_TIME);
  }

  // The actions of an operator. Each returns whether it applies to a job.

  /** Lets workers try a job again at once. */
  retry(job: JobRow): boolean {
    const isEnded = job.state === "dead" || job.state === "cancelled";
    if (!isEnded && job.state !== "retrying") return false;
    const place = isEnded ? this.#queued(this.group(job.name), job.topic) : { state: "waiting" as const };
    this.#update({ ...job, ...place, at: 0, failures: 0, reason: "" });
    return true;
  }

  /** Cancels a job that has not ended. */
  cancel(job: JobRow): boolean {
    if (job.state === "done" || job.state === "dead" || job.state === "cancelled") return false;
    if (job.worker === null) this.#end(job, "cancelled");
    else this.#sql.run("UPDATE jobs SET state = 'cancelling' WHERE number = ?", job.number);
    return true;
  }

  /** Forgets a job that no worker has. */
  drop(job: JobRow): boolean {
    if (job.worker !== null) return false;
    this.#forget(job.name, "SELECT number FROM jobs WHERE number = ?", job.number);
    this.#passLane(job);
    return true;
  }

  // History.

  #history(name: string): number {
    return this.database.lacksRoom ? 0 : this.findGroup(name)?.settings.history ?? HISTORY;
  }

  /** Forgets the oldest finished jobs of a group. Older dead jobs stay, but without their attempts. */
  #trim(name: string): void {
    this.#ended.delete(name);
    const kept = this.#history(name);
    const older = "SELECT number FROM jobs WHERE name = ? AND state = ? ORDER BY at DESC, number DESC LIMIT ? OFFSET ?";
    // A step takes a bounded time and disk space, also when the history has just been shortened.
    const most = this.database.lacksRoom ? SWEPT : 1000 + Math.ceil(kept / 10);
    for (const state of ["done", "cancelled"]) this.#forget(name, older, name, state, most, kept);
    this.#sql.run(`DELETE FROM attempts WHERE job IN (${older})`, name, "dead", most, kept);
  }

  /** Forgets the jobs of a group whose numbers a query selects. */
  #forget(name: string, query: string, ...values: (string | number)[]): void {
    const numbers = this.#sql.get<{ list: string }>(
      `SELECT json_group_array(number) AS list FROM (${query})`,
      ...values,
    )?.list ?? "[]";
    if (numbers === "[]") return;
    const jobs = "FROM jobs WHERE number IN (SELECT value FROM json_each(?))";
    this.#sql.run(
      `UPDATE groups SET done = done + (SELECT total(state = 'done') ${jobs}) WHERE name = ?`,
      numbers,
      name,
    );
    this.#sql.run(`INSERT OR IGNORE INTO forgotten SELECT name, id ${jobs}`, numbers);
    const gone = this.#sql.all<{ id: string }>(`DELETE ${jobs} RETURNING id`, numbers);
    this.#effects.push(() => gone.forEach(({ id }) => this.#host.release?.(name, id)));
    this.#sweep(gone.length);
  }

  /** Sweeps the next rows of `forgotten`, and deletes those whose events the bus has removed: up to two for each new one. */
  #sweep(added: number): void {
    const sql = `SELECT * FROM forgotten WHERE (name, id) > (?, ?) ORDER BY name, id LIMIT ${SWEPT}`;
    for (let looked = 0; looked < 2 * added; looked += SWEPT) {
      const rows = this.#sql.all<{ name: string; id: string }>(sql, this.#swept.name, this.#swept.id);
      this.#swept = rows[SWEPT - 1] ?? { name: "", id: "" };
      const removed = rows.filter(({ id }) => !this.#host.isStored(id));
      for (const { name, id } of removed) this.#sql.run("DELETE FROM forgotten WHERE name = ? AND id = ?", name, id);
      if (removed.length === 0) return;
    }
  }

  /** Publishes the ends of jobs. Several processes may do so at once, since the bus deduplicates them by id. */
  announce(): Promise<void> {
    return this.#announcing.get("", () => this.#publishEnds());
  }

  async #publishEnds(): Promise<void> {
    for (;;) {
      const events = this.#sql.all<{ id: string; topic: string; payload: string }>(
        "SELECT * FROM outbox ORDER BY rowid LIMIT 100",
      );
      if (events.length === 0) return;
      // The end of a job must be stored before an event announces it.
      await this.database.sync?.();
      for (const { id, topic, payload } of events) await this.#host.publish(topic, payload, { deduplicationId: id });
      await this.write(() => events.forEach(({ id }) => this.#sql.run("DELETE FROM outbox WHERE id = ?", id)));
    }
  }

  #number(sql: string, ...values: (string | number | null)[]): number | undefined {
    return this.#sql.get<{ number: number | null }>(sql, ...values)?.number ?? undefined;
  }
}

/** Returns all groups of a database, by name. */
export function listGroups(sql: Sqlite): Group[] {
  return sql.all<GroupRow>("SELECT * FROM groups ORDER BY name").map(toGroup);
}

/** Returns the events of all jobs that are neither done nor cancelled. */
export function unfinishedIds(sql: Sqlite): Set<string> {
  const rows = sql.all<{ id: string }>("SELECT id FROM jobs WHERE state NOT IN ('done', 'cancelled')");
  return new Set(rows.map(({ id }) => id));
}

/** Whether a group has had a job for an event, and needs the event no more. */
export function hasFinished(sql: Sqlite, name: string, id: string): boolean {
  const query = `SELECT 1 FROM jobs WHERE name = ? AND id = ? AND state IN ('done', 'cancelled')
    UNION ALL SELECT 1 FROM forgotten WHERE name = ? AND id = ?`;
  return sql.get(query, name, id, name, id) !== undefined;
}

function toMember({ number, options }: WorkerRow): Member {
  return { number, options: JSON.parse(options) };
}

function toGroup({ name, definition, position, paused, done }: GroupRow): Group {
  const { filters, order, settings } = JSON.parse(definition);
  return { name, filters, order, settings, position, paused: paused > 0, done };
}

/** Returns the state that an operator sees. */
export function toPublicState({ state, failures, at }: Pick<JobRow, "state" | "failures" | "at">): JobState {
  if (state === "cancelling") return "running";
  return state === "blocked" || (state === "retrying" && failures === 0 && at <= Date.now()) ? "waiting" : state;
}

/** Returns a job as an operator sees it, without the name of its worker. */
export function toJobStatus(job: JobRow): JobStatus {
  const { id, time, topic, failures, at, reason } = job;
  const state = toPublicState(job);
  return {
    id,
    time,
    topic: decodeTopic(topic),
    state,
    failures,
    ...state === "retrying" ? { due: timeAt(Math.max(at, Date.now())) } : {},
    ...state === "retrying" || state === "waiting" ? {} : { since: timeAt(at) },
    ...reason === "" ? {} : { reason },
  };
}

/** Replaces each NUL, at which a text from SQLite would end. */
function storable(text: string): string {
  return text.replaceAll("\0", "\ufffd");
}
