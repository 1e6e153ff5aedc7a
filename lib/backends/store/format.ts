/**
 * The numbered formats of a SQLite bus and of a directory's `work/`, and the migration from each to the next.
 *
 * A file has the number of its format in `user_version`, and again in the view `ollie_format`, since the `.dump` of
 * sqlite3 keeps only that. CONTRIBUTING.md says how to add a step.
 *
 * @module
 */
import type { Log } from "../../platform/runtime/callbacks.ts";
import { system } from "../../platform/runtime/system.ts";
import type { DurableSqlite } from "../../platform/sqlite/durable_sqlite.ts";
import { isLocked, isReadOnly, type Sqlite } from "../../platform/sqlite/sqlite.ts";
import { DatabaseInUseError, UnusableDatabaseError } from "../../platform/sqlite/unusable_database.ts";

/** The statements that turn the previous format into another. They use no constant, which a later format may change. */
interface Step {
  readonly format: number;
  /** For the tables of the jobs and the ledger, which both stores have. These run first. */
  readonly shared?: string;
  readonly database?: string;
  readonly directory?: string;
}

/** The oldest format that can be migrated. */
export const FIRST_FORMAT = 7;

const STEPS: readonly Step[] = [
  {
    // Schedules are listed by author, and events that have moved from a directory keep their ids.
    format: 8,
    shared: "CREATE INDEX IF NOT EXISTS by_author ON schedules " +
      `(iif(json_valid(metadata), json_extract(metadata, '$.headers."published-by"'), NULL)) ` +
      `WHERE iif(json_valid(metadata), json_extract(metadata, '$.headers."published-by"'), NULL) NOT NULL`,
    database: `DROP VIEW IF EXISTS events; CREATE VIEW events AS SELECT seq, substr(key, instr(key, '/') + 1) AS id,
    printf('%.4s-%.2s-%.2sT%.2s:%.2s:%.2s.%.9sZ', key, substr(key, 5), substr(key, 7), substr(key, 9), substr(key, 11),
      substr(key, 13), substr(key, 15)) AS time,
    replace(replace(name, '%2F', '/'), '%25', '%') AS topic, json_extract(metadata, '$.headers') AS headers,
    CAST(payload AS TEXT) AS payload, payload AS payload_blob, key AS sort_key
    FROM log JOIN topics ON topics.id = log.topic WHERE removed = 0 ORDER BY seq`,
  },
  {
    format: 9,
    shared: [
      // The jobs of a batch share its output.
      "ALTER TABLE attempts ADD COLUMN batch INTEGER",
      "CREATE INDEX by_batch ON attempts (batch) WHERE batch NOT NULL",
      `CREATE TABLE batches (number INTEGER PRIMARY KEY, name TEXT NOT NULL, key TEXT NOT NULL, skipped INTEGER NOT NULL,
    text TEXT NOT NULL, UNIQUE (name, key)) STRICT`,
      `CREATE TABLE batch_events (batch INTEGER, id TEXT, topic TEXT NOT NULL, PRIMARY KEY (batch, id))
    STRICT, WITHOUT ROWID`,
      `CREATE TRIGGER release_batch AFTER DELETE ON attempts
    WHEN old.batch NOT NULL AND NOT EXISTS (SELECT 1 FROM attempts WHERE batch = old.batch)
    BEGIN DELETE FROM batches WHERE number = old.batch; DELETE FROM batch_events WHERE batch = old.batch; END`,
      // Two states of a job, which were only in the words of its reason, become columns.
      "ALTER TABLE jobs ADD COLUMN restarts INTEGER NOT NULL DEFAULT 0",
      "ALTER TABLE jobs ADD COLUMN lost INTEGER NOT NULL DEFAULT 0",
      `UPDATE jobs SET restarts = 1, reason = '' WHERE state = 'cancelling'
      AND reason = 'restarts once its worker has stopped it; if that hangs, kill the worker'`,
      "UPDATE jobs SET lost = 1 WHERE reason = 'the worker vanished' OR reason GLOB 'the worker did not answer within*'",
      // A group knows how its jobs have ended, also after they have left its history.
      "ALTER TABLE jobs ADD COLUMN replacement TEXT",
      `UPDATE jobs SET replacement = substr(reason, 13) WHERE state = 'cancelled' AND reason GLOB 'replaced by *'
      AND name IN (SELECT name FROM groups WHERE definition ->> '$.settings.coalesce')`,
      "ALTER TABLE groups ADD COLUMN discarded INTEGER NOT NULL DEFAULT 0",
      "ALTER TABLE forgotten ADD COLUMN state TEXT",
      "ALTER TABLE forgotten ADD COLUMN failures INTEGER",
      "ALTER TABLE forgotten ADD COLUMN replacement TEXT",
      // Each key has its own end, in place of one of two windows.
      `CREATE TABLE old_keys AS SELECT * FROM keys; DROP TABLE keys;
    CREATE TABLE keys (topic TEXT, name TEXT, id TEXT NOT NULL, added INTEGER NOT NULL, expires INTEGER NOT NULL,
    PRIMARY KEY (topic, name)) STRICT, WITHOUT ROWID;
    INSERT INTO keys SELECT topic, name, id, added, added + iif(long, 345600000, 120000) FROM old_keys;
    DROP TABLE old_keys; CREATE INDEX keys_by_expiry ON keys (expires)`,
      `CREATE TABLE key_counts (user TEXT, until INTEGER, count INTEGER NOT NULL, PRIMARY KEY (user, until))
    STRICT, WITHOUT ROWID`,
      // The sessions of MQTT clients.
      `CREATE TABLE sessions (number INTEGER PRIMARY KEY, user TEXT NOT NULL, client TEXT NOT NULL, lease TEXT NOT NULL,
    process TEXT, lifetime INTEGER, disconnected INTEGER, expires INTEGER, will_delay INTEGER, will_due INTEGER,
    state TEXT, will TEXT, UNIQUE (user, client)) STRICT`,
      "CREATE INDEX connected_sessions ON sessions (process) WHERE process NOT NULL",
      "CREATE INDEX expiring_sessions ON sessions (expires) WHERE expires NOT NULL",
      "CREATE INDEX due_wills ON sessions (will_due) WHERE will_due NOT NULL",
      "CREATE INDEX lasting_sessions ON sessions (user) WHERE lifetime IS NOT 0",
      `CREATE TABLE subscriptions (session INTEGER REFERENCES sessions ON DELETE CASCADE, filter TEXT, options TEXT NOT NULL,
    share TEXT, PRIMARY KEY (session, filter)) STRICT, WITHOUT ROWID`,
      "CREATE INDEX by_share ON subscriptions (share) WHERE share NOT NULL",
      "CREATE TABLE shares (name TEXT PRIMARY KEY, position TEXT NOT NULL) STRICT, WITHOUT ROWID",
      `CREATE TRIGGER release_share AFTER DELETE ON subscriptions
    WHEN old.share NOT NULL AND NOT EXISTS (SELECT 1 FROM subscriptions WHERE share = old.share)
    BEGIN DELETE FROM shares WHERE name = old.share; END`,
    ].join(";"),
  },
  {
    format: 10,
    // A copy is found by its origin, a schedule by its topic, and a marked lane by its priority. A job has a result.
    shared:
      `CREATE TABLE origins (time TEXT, topic TEXT, original TEXT, id TEXT, PRIMARY KEY (time, topic, original, id))
    STRICT, WITHOUT ROWID; CREATE INDEX origins_by_id ON origins (id);
    CREATE INDEX schedules_by_topic ON schedules (topic);
    CREATE INDEX marked_lanes ON lanes (name, priority DESC) WHERE priority NOT NULL;
    ALTER TABLE jobs ADD COLUMN result TEXT`,
    database: "CREATE INDEX backdated ON log (topic, key) WHERE stamp NOT NULL AND removed = 0",
  },
];

/** The format that this version reads and writes. */
export const FORMAT: number = STEPS[STEPS.length - 1].format;

/** The view with the number of the format. It is a part of each store's schema. */
export const FORMAT_VIEW = `CREATE VIEW ollie_format AS SELECT ${FORMAT} AS number`;

/** The name that each store has in an error. */
const SUBJECTS = { database: "it", directory: "work/" } as const;

/** The remedy for a file that no step migrates. */
const OLD_FORMAT_REMEDY = "copy the events to a new bus with the Ollie that wrote them";

type Store = keyof typeof SUBJECTS;

/** Returns the error for a file whose format cannot be changed while it is open. */
export function createInUseError(reason: string, path: string): DatabaseInUseError {
  const message = `${reason} while another version of Ollie, or another program, has it open`;
  return new DatabaseInUseError("conflict", message, path);
}

/**
 * Returns the format of a file that has tables.
 *
 * @throws {UnusableDatabaseError} If the format is newer than {@linkcode FORMAT}, or older than
 *   {@linkcode FIRST_FORMAT}.
 */
export function readFormat(sql: Sqlite, store: Store): number {
  const format = sql.readPragma("user_version") || inferFormat(sql.readSchema());
  if (format < FIRST_FORMAT) {
    const reason = `has format ${format}, which is too old: this Ollie migrates formats from ${FIRST_FORMAT} on`;
    throw new UnusableDatabaseError("unsupported", `${SUBJECTS[store]} ${reason}`, OLD_FORMAT_REMEDY);
  }
  if (format <= FORMAT) return format;
  throw createNewerFormatError(SUBJECTS[store], format, "restore a backup from before the migration");
}

/** Finds the format of a dump, or of a `work/` of the first format, which records no number. */
function inferFormat(schema: string): number {
  // The view is not queried, since another user may have replaced it by one that never ends.
  const [, number] = /CREATE VIEW ollie_format AS SELECT (\d+) /.exec(schema) ?? [];
  return number === undefined ? FIRST_FORMAT : Number(number);
}

/** Returns the error for a file of a later version. `otherRemedy` is the way to keep using this one. */
export function createNewerFormatError(subject: string, format: number, otherRemedy: string): UnusableDatabaseError {
  return new UnusableDatabaseError(
    "unsupported",
    `${subject} has format ${format}, and this Ollie knows formats up to ${FORMAT}`,
    `upgrade Ollie, or ${otherRemedy}`,
  );
}

/** Returns the error for a process that may not write a file which needs a migration. */
export function createReadOnlyError(store: Store, path: string, format: number): UnusableDatabaseError {
  return new UnusableDatabaseError(
    "forbidden",
    `${SUBJECTS[store]} has format ${format}, and this process may not write it to migrate it to format ${FORMAT}`,
    `let its owner, the user ${system.lstatSync(path).uid}, run ollie doctor on it, or use a writable copy`,
  );
}

/** Options of {@linkcode migrate}. */
export interface MigrateOptions {
  readonly store: Store;
  readonly path: string;
  readonly log: Log;
  /** Whether the file has the tables of {@linkcode FORMAT}. */
  hasCurrentSchema(sql: Sqlite): boolean;
  /** Called in the transaction, before its first step. */
  onBegin?(): void;
}

/**
 * Migrates a file in WAL mode to {@linkcode FORMAT}, if it is older, in one synced transaction. After an error, the
 * file is unchanged.
 *
 * @param sql the only connection of this process that has read the file
 * @throws {UnusableDatabaseError} If the file is in use or read-only, or has a format that cannot be migrated.
 */
export function migrate(sql: DurableSqlite, { store, path, log, hasCurrentSchema, onBegin }: MigrateOptions): void {
  const format = readFormat(sql, store);
  if (format === FORMAT) return;
  const subject = SUBJECTS[store];
  // Each connection has a shared lock on the file, even while it is idle. So this one has kept other migrations out
  // since it read the format, and gets the exclusive lock only if no process relies on the old one.
  sql.exec("PRAGMA locking_mode = EXCLUSIVE");
  try {
    sql.commit(() => {
      onBegin?.();
      for (const step of STEPS.filter((step) => step.format > format)) {
        sql.exec(`${step.shared ?? ""}; ${step[store] ?? ""}`);
      }
      sql.exec(`DROP VIEW IF EXISTS ollie_format; ${FORMAT_VIEW}; PRAGMA user_version = ${FORMAT}`);
      if (hasCurrentSchema(sql)) return;
      // A `work/` from before the first format records no number either.
      const ifOlder = store === "directory" && format === FIRST_FORMAT
        ? `if it has an earlier format, it is too old to migrate, so ${OLD_FORMAT_REMEDY}; `
        : "";
      const remedy = `${ifOlder}if another program has changed the tables, undo that; otherwise restore a backup`;
      throw new UnusableDatabaseError("unsupported", `${subject} has other tables than format ${format}`, remedy);
    });
  } catch (error) {
    if (isReadOnly(error)) throw createReadOnlyError(store, path, format);
    if (!isLocked(error)) throw error;
    throw createInUseError(`${subject} has format ${format}, and cannot be migrated to format ${FORMAT}`, path);
  } finally {
    // SQLite releases the lock with the next read.
    sql.tryExec("PRAGMA locking_mode = NORMAL; PRAGMA schema_version");
  }
  log(`migrated ${path} from format ${format} to format ${FORMAT}`);
}
