/**
 * The work groups of a bus that keeps them in SQLite, for an operator: counts, jobs, and actions on them.
 *
 * An event that no worker has made a job of yet counts as a waiting job.
 *
 * @module
 */
import { isTimeSliceOver, yieldToEventLoop } from "../async/event_loop.ts";
import { waitAtMost } from "../async/timers.ts";
import type { EventHead } from "../event/event.ts";
import { tryOrUndefined } from "../runtime/errors.ts";
import { formatEpochMs } from "../time/clock.ts";
import { createGroupInUseError, createMissingGroupError } from "./errors.ts";
import { type GroupHost, toGroupError } from "./group_host.ts";
import { isAnswer, type JobLease, type LeaseAction, type SettleResult } from "./job.ts";
import { type Group, type JobRow, JobStore, type StoredState, toJobStatus, toPublicState } from "./job_store.ts";
import { toLeaseStatus } from "./outcomes.ts";
import {
  type Attempt,
  compareJobs,
  type GroupStatus,
  type JobDetails,
  type JobState,
  type JobStatus,
  OPEN_JOB_STATES,
  type WorkerStatus,
  type WorkGroups,
} from "./work.ts";

/** Number of jobs that are read or changed at once. */
const PAGE_SIZE = 256;

/** Maximum time for cleaning up after killed processes, in milliseconds. A full disk must not stop an operator. */
const CLEANUP_TIMEOUT_MS = 1000;

/** The states in the table that may stand for each state that an operator sees. */
const STORED_STATES: Readonly<Record<JobState, readonly StoredState[]>> = {
  waiting: ["waiting", "blocked", "retrying"],
  running: ["running", "cancelling"],
  retrying: ["retrying"],
  dead: ["dead"],
  done: ["done"],
  cancelled: ["cancelled"],
};

/** Selects jobs with the names of their workers. */
const SELECT_JOBS =
  `SELECT *, (SELECT options ->> 'worker' FROM workers WHERE number = worker) AS workerName FROM jobs`;

type ListedRow = JobRow & { readonly workerName: string | null };

type WorkerRow =
  & { readonly number: number; readonly name: string; readonly address: string | null; readonly since: number }
  & ({ readonly expires: null } | { readonly expires: number; readonly duration: number });

type AttemptRow = Pick<Attempt, "number" | "worker" | "status" | "skipped"> & {
  readonly started: number;
  readonly ended: number | null;
  readonly reason: string;
  readonly text: string;
};

/** A running attempt without output. */
const EMPTY_RUNNING_ATTEMPT = { ended: null, status: "running", reason: "", text: "", skipped: 0 } as const;

/** The groups of one bus. */
export class StoredGroups implements WorkGroups {
  readonly #host: GroupHost;

  constructor(host: GroupHost) {
    this.#host = host;
  }

  async names(): Promise<readonly string[]> {
    return await this.#withStore((store) => store.listGroups().map(({ name }) => name)) ?? [];
  }

  async list(): Promise<readonly GroupStatus[]> {
    return await this.#withStore(async (store) => {
      await this.#host.update();
      const statuses: GroupStatus[] = [];
      for (const { name } of store.listGroups()) {
        // A bus can have thousands of groups, and an operator may delete one meanwhile.
        if (isTimeSliceOver()) await yieldToEventLoop();
        if (store.findGroup(name) !== undefined) statuses.push(await this.#readStatus(store, name));
      }
      return statuses;
    }) ?? [];
  }

  async #readStatus(store: JobStore, name: string): Promise<GroupStatus> {
    const { group, newest, workers, counts } = withSnapshot(store, () => countJobs(store, name));
    const jobs = { waiting: 0, running: 0, retrying: 0, dead: 0 };
    let { done } = group;
    let oldest: string | undefined;
    const count = (state: JobState, number: number, time: string) => {
      if (state === "done") done += number;
      if (state === "done" || state === "cancelled") return;
      jobs[state] += number;
      if (state !== "dead" && (oldest === undefined || time < oldest)) oldest = time;
    };
    for (const row of counts) count(toPublicState(row), row.jobs, row.oldest);
    for await (const events of this.#readBacklog(store, group, newest)) {
      for (const { time } of events) count("waiting", 1, time);
    }
    const { filters, order, paused, settings } = group;
    return {
      name,
      filters,
      order,
      paused,
      ...settings,
      workers,
      jobs,
      done,
      ...oldest === undefined ? {} : { oldest },
    };
  }

  /** Returns the events that have not become jobs, or jobs with a number above `newest`, in pages. */
  async *#readBacklog(store: JobStore, group: Group, newest?: number): AsyncGenerator<EventHead[]> {
    for (let { position } = group;;) {
      const page = this.#host.readNextPage({ ...group, position });
      if (page !== undefined) {
        position = page.position;
        yield store.selectNewEvents(group, page.events, newest);
      } else if (this.#host.needsUpdate) await this.#host.update();
      else return;
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
  }

  workers(name: string): Promise<readonly WorkerStatus[]> {
    return this.#withGroup(name, (store) => Promise.resolve(withSnapshot(store, () => listWorkers(store, name))));
  }

  jobs(name: string, states: readonly JobState[] = OPEN_JOB_STATES): Promise<readonly JobStatus[]> {
    return this.#withGroup(name, async (store, group) => {
      // Deduplicate by id: a job that changes its state during the listing may be found twice.
      const jobs = new Map<string, JobStatus>();
      if (states.includes("waiting")) {
        await this.#host.update();
        for await (const events of this.#readBacklog(store, group)) {
          for (const event of events) jobs.set(event.id, { ...event, state: "waiting", failures: 0 });
        }
      }
      for (const state of new Set(states.flatMap((state) => STORED_STATES[state]))) {
        for await (const rows of readPages(store, name, state)) {
          for (const row of rows) jobs.set(row.id, toListedStatus(row));
        }
      }
      return [...jobs.values()].filter(({ state }) => states.includes(state)).sort(compareJobs);
    });
  }

  job(name: string, id: string): Promise<JobDetails | undefined> {
    return this.#withGroup(name, async (store) => {
      if (findJob(store, name, id) === undefined) await this.#host.update();
      const job = withSnapshot(store, () => this.#readDetails(store, name, id));
      // An operator needs the attempts of a job most if its event is unreadable.
      const headers = job && tryOrUndefined(() => this.#host.read(name, id))?.headers;
      return headers ? { ...job, headers } : job;
    });
  }

  #readDetails(store: JobStore, name: string, id: string): JobDetails | undefined {
    const row = findJob(store, name, id);
    if (row === undefined) {
      const event = this.#findBacklogEvent(store, name, id);
      return event && { ...event, state: "waiting", failures: 0, attempts: [] };
    }
    const attempts = store.database.sql.all<AttemptRow>(
      "SELECT * FROM attempts WHERE job = ? ORDER BY number",
      row.number,
    );
    if (row.workerName !== null && attempts.at(-1)?.number !== row.attempts) {
      attempts.push({ ...EMPTY_RUNNING_ATTEMPT, number: row.attempts, worker: row.workerName, started: row.at });
    }
    return { ...toListedStatus(row), attempts: attempts.map(toAttempt) };
  }

  #findBacklogEvent(store: JobStore, name: string, id: string): EventHead | undefined {
    const group = store.getGroup(name);
    const event = this.#host.findBacklogEvent(group, id);
    return event && store.selectNewEvents(group, [event]).at(0);
  }

  async payload(name: string, id: string): Promise<Uint8Array | undefined> {
    return await this.job(name, id) && this.#host.read(name, id)?.payload;
  }

  settle(name: string, lease: JobLease, action: LeaseAction): Promise<SettleResult> {
    return this.#withGroup(name, async (store) => {
      const { standing, syncs } = await store.write(() => store.settle(name, lease, action));
      if (syncs) await store.database.sync?.();
      if (isAnswer(action)) await awaitCleanup(store.announce());
      return standing;
    });
  }

  retry(name: string, ids?: readonly string[]): Promise<number> {
    return this.#applyAction(name, ids, "retry");
  }

  drop(name: string, ids?: readonly string[]): Promise<number> {
    return this.#applyAction(name, ids, "drop");
  }

  cancel(name: string, ids: readonly string[]): Promise<number> {
    return this.#applyAction(name, ids, "cancel");
  }

  /** Applies an action to some jobs, or to all dead ones. Returns the number of those to which it applies. */
  #applyAction(
    name: string,
    requestedIds: readonly string[] | undefined,
    action: "retry" | "drop" | "cancel",
  ): Promise<number> {
    return this.#withGroup(name, async (store) => {
      const ids = [...new Set(requestedIds ?? (await this.jobs(name, ["dead"])).map(({ id }) => id))];
      if (requestedIds !== undefined) await this.#host.update();
      const apply = (id: string) => {
        const event = action === "retry" ? undefined : this.#findBacklogEvent(store, name, id);
        if (event !== undefined) store.add(store.getGroup(name), event);
        const job = findJob(store, name, id);
        // Another operator may have retried a dead job meanwhile.
        return job !== undefined && (requestedIds !== undefined || job.state === "dead") && store[action](job);
      };
      let count = 0;
      for (let offset = 0; offset < ids.length; offset += PAGE_SIZE) {
        if (isTimeSliceOver()) await yieldToEventLoop();
        count += await store.writeDurably(() => ids.slice(offset, offset + PAGE_SIZE).filter(apply).length);
      }
      if (action === "cancel") await awaitCleanup(store.announce());
      return count;
    });
  }

  pause(name: string): Promise<void> {
    return this.#withGroup(name, (store) => store.writeDurably(() => store.setPaused(name, true)));
  }

  resume(name: string): Promise<void> {
    return this.#withGroup(name, (store) => store.writeDurably(() => store.setPaused(name, false)));
  }

  delete(name: string): Promise<void> {
    return this.#withGroup(name, (store) =>
      store.writeDurably(() => {
        const workers = countWorkers(store, store.getGroup(name).name);
        if (workers > 0) throw createGroupInUseError(name, workers);
        store.deleteGroup(name);
      }));
  }

  async #withGroup<Result>(name: string, use: (store: JobStore, group: Group) => Promise<Result>): Promise<Result> {
    const outcome = await this.#withStore(async (store) => ({ result: await use(store, store.getGroup(name)) }));
    if (outcome === undefined) throw createMissingGroupError(name);
    return outcome.result;
  }

  /** Calls a function with the job store. Returns `undefined` if the bus has never had a group. */
  async #withStore<Result>(use: (store: JobStore) => Result | Promise<Result>): Promise<Result | undefined> {
    try {
      const database = await this.#host.open();
      if (database === undefined) return undefined;
      const store = JobStore.getOrCreate(this.#host, database);
      await awaitCleanup(store.removeDeadWorkers());
      return await use(store);
    } catch (error) {
      throw toGroupError(this.#host, error);
    }
  }
}

/** Waits briefly for a best-effort cleanup. If it fails, as on a read-only disk, the next worker repeats it. */
function awaitCleanup(work: Promise<void>): Promise<void> {
  return waitAtMost(CLEANUP_TIMEOUT_MS, work.catch(() => {}));
}

/** Runs queries that see no change of another process. Node 22 would not parse a `using` declaration. */
function withSnapshot<Result>({ database }: JobStore, queries: () => Result): Result {
  const snapshot = database.sql.snapshot();
  try {
    return queries();
  } finally {
    snapshot[Symbol.dispose]();
  }
}

function countJobs(store: JobStore, name: string) {
  const { sql } = store.database;
  return {
    group: store.getGroup(name),
    newest: sql.get<{ seq: number }>("SELECT seq FROM sqlite_sequence WHERE name = 'jobs'")?.seq ?? 0,
    workers: countWorkers(store, name),
    counts: sql.all<Pick<JobRow, "state" | "failures" | "at"> & { jobs: number; oldest: string }>(
      `SELECT state, failures, at, count(*) AS jobs, min(time) AS oldest FROM jobs
       WHERE name = ? GROUP BY state, failures = 0 AND at <= ?`,
      name,
      Date.now(),
    ),
  };
}

function countWorkers({ database: { sql } }: JobStore, name: string): number {
  return sql.get<{ count: number }>("SELECT count(*) AS count FROM workers WHERE name = ?", name)?.count ?? 0;
}

function listWorkers({ database: { sql } }: JobStore, name: string): WorkerStatus[] {
  const running = sql.all<ListedRow>(`${SELECT_JOBS} WHERE name = ? AND state IN ('running', 'cancelling')`, name);
  const jobsByWorker = Map.groupBy(running, ({ worker }) => worker);
  const rows = sql.all<WorkerRow>(
    `SELECT number, options ->> 'worker' AS name, options ->> 'address' AS address, since, duration, expires
     FROM workers LEFT JOIN leases ON worker = number WHERE workers.name = ? ORDER BY number`,
    name,
  );
  return rows.map((row) => {
    const jobs = jobsByWorker.get(row.number)?.map(toListedStatus) ?? [];
    const worker = {
      name: row.name,
      address: row.address ?? undefined,
      since: formatEpochMs(row.since),
      running: jobs.length,
      jobs,
    };
    return row.expires === null ? worker : { ...worker, lease: toLeaseStatus(row.since, row.expires, row.duration) };
  });
}

function findJob({ database: { sql } }: JobStore, name: string, id: string): ListedRow | undefined {
  return sql.get(`${SELECT_JOBS} WHERE name = ? AND id = ?`, name, id);
}

async function* readPages(store: JobStore, name: string, state: StoredState): AsyncGenerator<ListedRow[]> {
  const sql =
    `${SELECT_JOBS} WHERE name = ? AND state = ? AND (at, number) > (?, ?) ORDER BY at, number LIMIT ${PAGE_SIZE}`;
  for (let last = { at: Number.MIN_SAFE_INTEGER, number: 0 }; last !== undefined;) {
    const rows = store.database.sql.all<ListedRow>(sql, name, state, last.at, last.number);
    yield rows;
    last = rows[PAGE_SIZE - 1];
    if (isTimeSliceOver()) await yieldToEventLoop();
  }
}

function toListedStatus(row: ListedRow): JobStatus {
  return { ...toJobStatus(row), ...row.workerName === null ? {} : { worker: row.workerName } };
}

function toAttempt({ number, worker, started, ended, status, reason, text, skipped }: AttemptRow): Attempt {
  return {
    number,
    worker,
    started: formatEpochMs(started),
    ...ended === null ? {} : { ended: formatEpochMs(ended) },
    status,
    ...reason === "" ? {} : { reason },
    output: text,
    skipped,
  };
}
