/**
 * The sessions of MQTT clients, in tables beside the work groups. A sleeping session is only a few rows, which no server
 * reads until its client returns.
 *
 * @module
 */
import type {
  DueWill,
  LeasedSession,
  SessionChange,
  SessionName,
  SessionRequest,
  SessionServer,
  SessionStatus,
  SessionStore,
  SessionSweep,
  ShareChange,
  StoredSession,
  StoredSubscription,
} from "../../core/bus/session_store.ts";
import { BusError, wrapError } from "../../platform/errors/bus_error.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import {
  leavesNothing,
  planOpen,
  selectHeldShares,
  type SessionHead,
  SWEEP_SIZE,
  toStatuses,
} from "./session_rules.ts";
import type { GroupDatabase, GroupHost, ProcessLock } from "./work/group_host.ts";

/** The database of the sessions, and the other processes that use it. */
export interface SessionHost
  extends Pick<GroupHost, "name" | "describeError" | "open" | "create" | "syncPositions" | "lockProcess" | "isAlive"> {
  /** Whether only one server uses the database. */
  readonly isPrivate?: boolean;
}

/** Ends connections at the time `?1`. A will is due after its delay, or when its session ends. */
const RELEASE =
  `UPDATE sessions SET disconnected = ?1, expires = ?1 + lifetime, process = iif(will ISNULL, NULL, process),
  will_due = ?1 + min(will_delay, ifnull(lifetime, will_delay))`;

/** The sessions that have ended by the time `?1`, and have no will left. */
const ENDED = `SELECT number FROM sessions WHERE expires <= ?1 AND will ISNULL LIMIT ${SWEEP_SIZE}`;

const BY_NAME = "user = ? AND client = ?";

/** The columns for {@linkcode toHead}. */
const HEAD_COLUMNS = "user, client, lease, lifetime, disconnected, will_delay";

interface HeadRow extends LeasedSession {
  readonly lifetime: number | null;
  readonly disconnected: number | null;
  readonly will_delay: number | null;
}

interface SessionRow extends HeadRow {
  readonly number: number;
  readonly state: string | null;
  readonly will: string | null;
}

/** The sessions of a directory or a SQLite bus, or of one server. */
export class StoredSessions implements SessionStore {
  readonly #host: SessionHost;

  constructor(host: SessionHost) {
    this.#host = host;
  }

  async list(): Promise<SessionStatus[]> {
    const select = `SELECT ${HEAD_COLUMNS}, process,
      (SELECT json_group_array(filter) FROM subscriptions WHERE session = number) AS filters
      FROM sessions ORDER BY user, client`;
    const statuses = await useDatabase(this.#host, ({ sql }) => {
      const rows = sql.all<HeadRow & { process: string | null; filters: string }>(select);
      const processes = new Set(rows.map(({ process }) => process));
      const alive = new Set(processes.values().filter((process) => process !== null && this.#host.isAlive(process)));
      // The clients of a killed server are offline, although no other server has released their sessions yet.
      return rows.flatMap((row) => {
        const disconnected = row.disconnected ?? (alive.has(row.process) ? null : Date.now());
        return toStatuses(toHead({ ...row, disconnected }), JSON.parse(row.filters));
      });
    });
    return statuses ?? [];
  }

  async delete(name: SessionName): Promise<boolean> {
    return await changeDatabase(this.#host, (sql) => deleteSession(sql, name), true) ?? false;
  }

  addServer(): Promise<SessionServer> {
    return Promise.resolve(new StoredSessionServer(this.#host));
  }
}

class StoredSessionServer implements SessionServer {
  readonly #host: SessionHost;
  /** Shows other servers that this one is alive. The first stored connection takes it. */
  #lock: ProcessLock | undefined;
  /** The leases of the connections that have a row. */
  readonly #leases = new Set<string>();

  constructor(host: SessionHost) {
    this.#host = host;
  }

  async open(request: SessionRequest): Promise<StoredSession | "new" | "full" | DueWill> {
    const row = leavesNothing(request) && await useDatabase(this.#host, ({ sql }) => findSession(sql, request));
    if (row === false || (row !== undefined && (row.lifetime !== 0 || row.will !== null))) {
      return await this.#takeSession(request, true);
    }
    // Only a takeover needs this row. So the client neither waits for the disk, nor is refused by a full one.
    return this.#host.isPrivate ? "new" : await this.#takeSession(request, false).catch(() => "new" as const);
  }

  async #takeSession(request: SessionRequest, sync: boolean): Promise<StoredSession | "new" | "full" | DueWill> {
    try {
      const database = await this.#host.create();
      const { key } = this.#lock ??= this.#host.lockProcess();
      const result = await database.changeJobs(() => openSession(database.sql, request, key), sync);
      if (result === "new" || (result !== "full" && "state" in result)) this.#leases.add(request.lease);
      return result;
    } catch (error) {
      throw toSessionError(this.#host, error);
    }
  }

  async save(
    changes: readonly SessionChange[],
    shares: readonly ShareChange[],
    sync: boolean,
  ): Promise<boolean[]> {
    if (shares.length === 0 && !changes.some(({ lease }) => this.#leases.has(lease))) return changes.map(() => false);
    const upsert =
      `INSERT OR REPLACE INTO shares SELECT ?1, ?2 WHERE EXISTS (SELECT 1 FROM subscriptions WHERE share = ?1)`;
    if (sync) await useDatabase(this.#host, () => this.#host.syncPositions?.());
    const results = await changeDatabase(this.#host, (sql) => {
      const results = changes.map((change) => saveSession(sql, change));
      for (const { name, state } of selectHeldShares(shares, changes, results)) sql.run(upsert, name, state);
      return results;
    }, sync);
    for (const { lease, release } of changes) if (release !== undefined) this.#leases.delete(lease);
    return results ?? changes.map(() => false);
  }

  readShare(name: string): Promise<string | undefined> {
    const select = "SELECT position FROM shares WHERE name = ?";
    return useDatabase(this.#host, ({ sql }) => sql.get<{ position: string }>(select, name)?.position);
  }

  async sweep(): Promise<SessionSweep> {
    this.#lock?.renew();
    const sweep = await useDatabase(this.#host, async (database) => {
      const { sql } = database;
      // Each change follows a query, so that an idle server takes no lock.
      const findNext = "SELECT min(process) AS key FROM sessions WHERE process > ?";
      for (let key: string | undefined = ""; (key = sql.get<{ key: string }>(findNext, key)?.key ?? undefined);) {
        const process = key;
        if (this.#host.isAlive(process)) continue;
        await database.changeJobs(() => {
          sql.run(`${RELEASE} WHERE process = ?2 AND disconnected ISNULL`, Date.now(), process);
          sql.run("UPDATE sessions SET process = NULL WHERE process = ?", process);
        }, false);
      }
      const remove = `DELETE FROM sessions WHERE number IN (${ENDED}) RETURNING user, client, lease`;
      const expired = sql.get(ENDED, Date.now()) === undefined
        ? []
        : await database.changeJobs(() => sql.all<LeasedSession>(remove, Date.now()), false);
      // Only the server that had the connection can check its token again.
      const select = `SELECT user, client, lease, will AS event FROM sessions INDEXED BY due_wills
        WHERE will_due <= ? AND ifnull(process = ?, true) LIMIT ${SWEEP_SIZE}`;
      const wills = sql.all<DueWill>(select, Date.now(), this.#lock?.key ?? "");
      return { wills, expired, lost: this.#takeLostLeases(sql) };
    });
    return sweep ?? { wills: [], expired: [], lost: [] };
  }

  #takeLostLeases(sql: Sqlite): string[] {
    const connected = "FROM sessions WHERE process = ? AND disconnected ISNULL";
    const key = this.#lock?.key ?? "";
    // To count thousands of connections takes far less time than to list them.
    if (sql.getNumber(`SELECT count(*) AS number ${connected}`, key) === this.#leases.size) return [];
    const lost = [
      ...this.#leases.difference(new Set(sql.allArrays<[string]>(`SELECT lease ${connected}`, key).flat())),
    ];
    for (const lease of lost) this.#leases.delete(lease);
    return lost;
  }

  async deleteWill({ user, client, lease }: LeasedSession): Promise<void> {
    const update = `UPDATE sessions SET process = iif(disconnected ISNULL, process, NULL), will = NULL,
      will_delay = NULL, will_due = NULL WHERE ${BY_NAME} AND lease = ?`;
    await changeDatabase(this.#host, (sql) => sql.run(update, user, client, lease), true);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#lock?.[Symbol.dispose]();
    this.#lock = undefined;
    return Promise.resolve();
  }
}

/** Reads each session, for a move. No server runs then, so all clients are offline. */
export function* readAllSessions(sql: Sqlite): Generator<StoredSession & { head: SessionHead; will?: string }> {
  const selectNext = "SELECT * FROM sessions WHERE number > ? ORDER BY number LIMIT 1";
  for (let row: SessionRow | undefined; (row = sql.get<SessionRow>(selectNext, row?.number ?? 0)) !== undefined;) {
    const head = toHead({ ...row, disconnected: row.disconnected ?? Date.now() });
    yield { head, will: row.will ?? undefined, ...readSession(sql, row) };
  }
}

function findSession(sql: Sqlite, { user, client }: SessionName): SessionRow | undefined {
  return sql.get<SessionRow>(`SELECT * FROM sessions WHERE ${BY_NAME}`, user, client);
}

function toHead({ user, client, lease, lifetime, disconnected, will_delay }: HeadRow): SessionHead {
  const times = { disconnected: disconnected ?? undefined, willDelayMs: will_delay ?? undefined };
  return { user, client, lease, lifetimeMs: lifetime ?? Infinity, ...times };
}

/** @param process the key of the server's lock */
function openSession(sql: Sqlite, request: SessionRequest, process: string): StoredSession | "new" | "full" | DueWill {
  const { user, client, lease } = request;
  const row = findSession(sql, request);
  const count = "SELECT count(*) AS number FROM sessions WHERE user = ? AND lifetime IS NOT 0";
  const plan = planOpen(row && toHead(row), request, () => sql.getNumber(count, user) ?? 0);
  if (plan === "full") return plan;
  if (row?.will && plan === "publish the will") return { user, client, lease: row.lease, event: row.will };
  if (row !== undefined && plan === "new") sql.run("DELETE FROM sessions WHERE number = ?", row.number);
  const upsert = `INSERT INTO sessions (user, client, lease, process, lifetime, will_delay, will)
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT DO UPDATE SET lease = ?3, process = ?4, lifetime = ?5,
    will_delay = ?6, will = ?7, disconnected = NULL, expires = NULL, will_due = NULL`;
  sql.run(upsert, user, client, lease, process, ...toColumns(request));
  return row !== undefined && plan === "resume" ? readSession(sql, row) : "new";
}

function toColumns({ lifetimeMs, will }: Pick<SessionRequest, "lifetimeMs" | "will">): (string | number | null)[] {
  return [lifetimeMs === Infinity ? null : lifetimeMs, will?.delayMs ?? null, will?.event ?? null];
}

function readSession(sql: Sqlite, { number, state }: SessionRow): StoredSession {
  const select = "SELECT filter, options, share FROM subscriptions WHERE session = ?";
  const subscriptions = sql.allArrays<[string, string, string | null]>(select, number)
    .map(([filter, options, share]): StoredSubscription => ({ filter, options, ...share !== null && { share } }));
  return { state: state ?? undefined, subscriptions };
}

function saveSession(sql: Sqlite, change: SessionChange): boolean {
  const { user, client, lease, state = null, subscriptions, unsubscribed, release } = change;
  const update = `UPDATE sessions SET state = ifnull(?, state)
    WHERE ${BY_NAME} AND lease = ? AND disconnected ISNULL RETURNING number`;
  const number = sql.getNumber(update, state, user, client, lease);
  if (number === undefined) return false;
  const remove = "DELETE FROM subscriptions WHERE session = ? AND filter = ?";
  for (const filter of unsubscribed) sql.run(remove, number, filter);
  for (const { filter, options, share = null } of subscriptions) {
    // Only a deletion runs the trigger that releases a share.
    sql.run(`${remove} AND share IS NOT ?`, number, filter, share);
    const upsert = "INSERT INTO subscriptions VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET options = ?3";
    sql.run(upsert, number, filter, options, share);
  }
  if (release === undefined) return true;
  sql.run("UPDATE sessions SET lifetime = ?, will_delay = ?, will = ? WHERE number = ?", ...toColumns(release), number);
  sql.run(`${RELEASE} WHERE number = ?2`, Date.now(), number);
  return true;
}

function deleteSession(sql: Sqlite, name: SessionName): boolean {
  const row = findSession(sql, name);
  if (row === undefined || row.lifetime === 0) return false;
  sql.run("DELETE FROM subscriptions WHERE session = ?", row.number);
  sql.run("UPDATE sessions SET lifetime = 0, state = NULL WHERE number = ?", row.number);
  sql.run(`${RELEASE} WHERE number = ?2`, Date.now(), row.number);
  sql.run("DELETE FROM sessions WHERE number = ? AND will ISNULL", row.number);
  return true;
}

/** Calls a function with the database. Returns `undefined` if the bus has none. */
async function useDatabase<Result>(
  host: SessionHost,
  use: (database: GroupDatabase) => Result | Promise<Result>,
): Promise<Result | undefined> {
  try {
    const database = await host.open();
    return database && await use(database);
  } catch (error) {
    throw toSessionError(host, error);
  }
}

function changeDatabase<Result>(
  host: SessionHost,
  change: (sql: Sqlite) => Result,
  sync: boolean,
): Promise<Result | undefined> {
  return useDatabase(host, (database) => database.changeJobs(() => change(database.sql), sync));
}

function toSessionError(host: SessionHost, error: unknown): BusError {
  if (error instanceof BusError) return error;
  return wrapError(
    error,
    `cannot use the sessions of ${host.name}: ${host.describeError?.(error) ?? errorReason(error)}`,
  );
}
