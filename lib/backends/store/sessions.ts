/**
 * The sessions of MQTT clients, in tables beside the work groups. A sleeping session is only a few rows, which no server
 * reads until its client returns.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import type {
  DueWill,
  SessionChange,
  SessionName,
  SessionRequest,
  SessionServer,
  SessionStatus,
  SessionStore,
  StoredSession,
} from "../../core/bus/sessions.ts";
import { BusError, wrapError } from "../../platform/errors/bus_error.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { formatEpochMs } from "../../platform/time/clock.ts";
import type { GroupDatabase, GroupHost, ProcessLock } from "./work/group_host.ts";

/** Number of sessions that one sweep deletes, and of the wills that it returns. */
const SWEEP_SIZE = 1000;

/** Ends connections at the time `?1`. A will is due after its delay, or when its session ends. */
const RELEASE =
  `UPDATE sessions SET disconnected = ?1, expires = ?1 + lifetime, process = iif(will ISNULL, NULL, process),
  will_due = ?1 + min(will_delay, ifnull(lifetime, will_delay))`;

/** The sessions that have ended by the time `?1`, and have no will left. */
const ENDED = `SELECT number FROM sessions WHERE expires <= ?1 AND will ISNULL LIMIT ${SWEEP_SIZE}`;

const BY_NAME = "user = ? AND client = ?";

interface SessionRow {
  readonly number: number;
  readonly lease: string;
  readonly lifetime: number | null;
  readonly expires: number | null;
  readonly will_delay: number | null;
  readonly will_due: number | null;
  readonly state: string | null;
  readonly will: string | null;
}

/** The sessions of a directory or a SQLite bus. */
export class StoredSessions implements SessionStore {
  readonly #host: GroupHost;

  constructor(host: GroupHost) {
    this.#host = host;
  }

  async list(): Promise<SessionStatus[]> {
    type Row = [user: string, client: string, filters: string, disconnected: number | null, expires: number | null];
    const select = `SELECT user, client, (SELECT json_group_array(filter) FROM subscriptions WHERE session = number),
      ifnull(disconnected, iif(process IN dead, ?1, NULL)), ifnull(expires, iif(process IN dead, ?1 + lifetime, NULL))
      FROM sessions WHERE lifetime IS NOT 0 AND ifnull(expires > ?1, true) ORDER BY user, client`;
    const rows = await useDatabase(this.#host, ({ sql }) => {
      // The clients of a killed server are offline, although no other server has released their sessions yet.
      const processes = sql.allArrays<[string]>("SELECT DISTINCT process FROM sessions WHERE process NOT NULL").flat();
      const dead = JSON.stringify(processes.filter((process) => !this.#host.isAlive(process)));
      return sql.allArrays<Row>(`WITH dead AS (SELECT value FROM json_each(?2)) ${select}`, Date.now(), dead);
    });
    return (rows ?? []).map(([user, client, filters, disconnected, expires]) => ({
      user,
      client,
      filters: JSON.parse(filters),
      ...disconnected === null ? {} : { disconnected: formatEpochMs(disconnected) },
      ...expires === null ? {} : { expires: formatEpochMs(expires) },
    }));
  }

  async delete({ user, client }: SessionName): Promise<boolean> {
    const remove = (sql: Sqlite) => sql.run(`DELETE FROM sessions WHERE ${BY_NAME}`, user, client) > 0;
    return await changeDatabase(this.#host, remove, true) ?? false;
  }

  addServer(): SessionServer {
    return new StoredSessionServer(this.#host);
  }
}

class StoredSessionServer implements SessionServer {
  readonly #host: GroupHost;
  /** Shows other servers that this one is alive. The first stored connection takes it. */
  #lock: ProcessLock | undefined;

  constructor(host: GroupHost) {
    this.#host = host;
  }

  async findDueWill(request: SessionRequest): Promise<DueWill | undefined> {
    const row = await useDatabase(this.#host, ({ sql }) => findSession(sql, request));
    if (row === undefined || row.will === null) return undefined;
    const isDue = !isResumed(row, request) || row.will_delay === 0 || (row.will_due ?? Infinity) <= Date.now();
    return isDue ? { user: request.user, client: request.client, lease: row.lease, event: row.will } : undefined;
  }

  async open(request: SessionRequest): Promise<StoredSession | "new" | "full"> {
    // Most short connections have nothing to store or to end, and must not wait for the disk.
    if (!needsRow(request) && !await useDatabase(this.#host, ({ sql }) => findSession(sql, request))) return "new";
    try {
      const database = await this.#host.create();
      const { key } = this.#lock ??= this.#host.lockProcess();
      return await database.changeJobs(() => openSession(database.sql, request, key), true);
    } catch (error) {
      throw toSessionError(this.#host, error);
    }
  }

  async save(
    changes: readonly SessionChange[],
    shares: ReadonlyMap<string, Position>,
    sync: boolean,
  ): Promise<boolean[]> {
    const upsert =
      `INSERT OR REPLACE INTO shares SELECT ?1, ?2 WHERE EXISTS (SELECT 1 FROM subscriptions WHERE share = ?1)`;
    if (sync) await useDatabase(this.#host, () => this.#host.syncPositions?.());
    const results = await changeDatabase(this.#host, (sql) => {
      const results = changes.map((change) => saveSession(sql, change));
      for (const [name, position] of shares) sql.run(upsert, name, position);
      return results;
    }, sync);
    return results ?? changes.map(() => false);
  }

  readShare(name: string): Promise<Position | undefined> {
    const select = "SELECT position FROM shares WHERE name = ?";
    return useDatabase(this.#host, ({ sql }) => sql.get<{ position: Position }>(select, name)?.position);
  }

  async sweep(): Promise<DueWill[]> {
    this.#lock?.renew();
    const wills = await useDatabase(this.#host, async (database) => {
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
      if (sql.get(ENDED, Date.now()) !== undefined) {
        await database.changeJobs(() => sql.run(`DELETE FROM sessions WHERE number IN (${ENDED})`, Date.now()), false);
      }
      // Only the server that had the connection can check its token again.
      const select = `SELECT user, client, lease, will AS event FROM sessions INDEXED BY due_wills
        WHERE will_due <= ? AND ifnull(process = ?, true) LIMIT ${SWEEP_SIZE}`;
      return sql.all<DueWill>(select, Date.now(), this.#lock?.key ?? "");
    });
    return wills ?? [];
  }

  async deleteWill({ user, client, lease }: DueWill): Promise<void> {
    const update = `UPDATE sessions SET process = NULL, will = NULL, will_delay = NULL, will_due = NULL
      WHERE ${BY_NAME} AND lease = ?`;
    await changeDatabase(this.#host, (sql) => sql.run(update, user, client, lease), true);
  }

  [Symbol.dispose](): void {
    this.#lock?.[Symbol.dispose]();
    this.#lock = undefined;
  }
}

function findSession(sql: Sqlite, { user, client }: SessionName): SessionRow | undefined {
  return sql.get<SessionRow>(`SELECT * FROM sessions WHERE ${BY_NAME}`, user, client);
}

function isResumed({ lifetime, expires }: SessionRow, { isClean }: SessionRequest): boolean {
  return !isClean && lifetime !== 0 && (expires ?? Infinity) > Date.now();
}

function needsRow({ lifetimeMs, will }: SessionRequest): boolean {
  return lifetimeMs > 0 || will !== undefined;
}

/** @param process the key of the server's lock */
function openSession(sql: Sqlite, request: SessionRequest, process: string): StoredSession | "new" | "full" {
  const { user, client, lease, lifetimeMs, will, maxSessions } = request;
  const row = findSession(sql, request);
  if (lifetimeMs > 0 && (row === undefined || row.lifetime === 0)) {
    const count = sql.getNumber("SELECT count(*) AS number FROM sessions WHERE user = ? AND lifetime IS NOT 0", user);
    if ((count ?? 0) >= maxSessions) return "full";
  }
  const session = row && isResumed(row, request) ? readSession(sql, row) : "new";
  if (session === "new") {
    if (row !== undefined) sql.run("DELETE FROM sessions WHERE number = ?", row.number);
    if (!needsRow(request)) return session;
  }
  const upsert = `INSERT INTO sessions (user, client, lease, process, lifetime, will_delay, will)
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT DO UPDATE SET lease = ?3, process = ?4, lifetime = ?5,
    will_delay = ?6, will = ?7, disconnected = NULL, expires = NULL, will_due = NULL`;
  sql.run(upsert, user, client, lease, process, ...toColumns({ lifetimeMs, will }));
  return session;
}

function toColumns({ lifetimeMs, will }: Pick<SessionRequest, "lifetimeMs" | "will">): (string | number | null)[] {
  return [lifetimeMs === Infinity ? null : lifetimeMs, will?.delayMs ?? null, will?.event ?? null];
}

function readSession(sql: Sqlite, { number, state }: SessionRow): StoredSession {
  const select = "SELECT filter, options FROM subscriptions WHERE session = ?";
  const subscriptions = sql.allArrays<[string, string]>(select, number);
  return { state: state ?? undefined, subscriptions: subscriptions.map(([filter, options]) => ({ filter, options })) };
}

function saveSession(sql: Sqlite, change: SessionChange): boolean {
  const { user, client, lease, state, subscriptions, unsubscribed, release } = change;
  const update =
    `UPDATE sessions SET state = ? WHERE ${BY_NAME} AND lease = ? AND disconnected ISNULL RETURNING number`;
  const number = sql.getNumber(update, state, user, client, lease);
  if (number === undefined) return false;
  const remove = "DELETE FROM subscriptions WHERE session = ? AND filter = ?";
  // A replacement would not run the trigger. The share's position is a part of the same change.
  for (const filter of [...unsubscribed, ...subscriptions.map(({ filter }) => filter)]) sql.run(remove, number, filter);
  for (const { filter, options, share = null } of subscriptions) {
    sql.run("INSERT INTO subscriptions VALUES (?, ?, ?, ?)", number, filter, options, share);
  }
  if (release === undefined) return true;
  sql.run("UPDATE sessions SET lifetime = ?, will_delay = ?, will = ? WHERE number = ?", ...toColumns(release), number);
  sql.run(`${RELEASE} WHERE number = ?2`, Date.now(), number);
  return true;
}

/** Calls a function with the database. Returns `undefined` if the bus has none. */
async function useDatabase<Result>(
  host: GroupHost,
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
  host: GroupHost,
  change: (sql: Sqlite) => Result,
  sync: boolean,
): Promise<Result | undefined> {
  return useDatabase(host, (database) => database.changeJobs(() => change(database.sql), sync));
}

function toSessionError(host: GroupHost, error: unknown): BusError {
  if (error instanceof BusError) return error;
  return wrapError(
    error,
    `cannot use the sessions of ${host.name}: ${host.describeError?.(error) ?? errorReason(error)}`,
  );
}
