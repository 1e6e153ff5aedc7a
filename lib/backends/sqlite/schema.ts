/**
 * The format of a database: its version, its tables, and the ids of its events.
 *
 * @module
 */
import { isIdentity } from "../../core/bus/identity.ts";
import { RawEvent } from "../../core/event/event.ts";
import { CorruptDatabaseError, type Sqlite } from "../../platform/sqlite/sqlite.ts";
import { formatEpochMs, MAX_SKEW_MS, parseEpochMs } from "../../platform/time/clock.ts";
import { isEventName, parseNameTime } from "../store/event_name.ts";
import {
  EventTable,
  type IdFormat,
  LOG_SCHEMA,
  parseMetadata,
  type Row,
  type RowContent,
} from "../store/event_table.ts";
import { LEDGER_SCHEMA } from "../store/ledger.ts";
import { JOB_SCHEMA } from "../store/work/job_store.ts";

/** `Olli` in ASCII, in the header of the file. See https://sqlite.org/pragma.html#pragma_application_id. */
export const APPLICATION_ID = 0x4f6c6c69;

/** `Ollm` in ASCII: the application id of a database that a move has yet to fill. */
export const UNFINISHED_APPLICATION_ID = 0x4f6c6c6d;

/**
 * The `user_version` of the file. Raise it with each change of {@linkcode DATABASE_SCHEMA}, also of the shared tables.
 * A file of version 7 may lack the index `by_author`, which its first writer adds. Its view `events` may show keys in place of ids, which differ only after a move.
 */
export const SCHEMA_VERSION = 7;

export const PAGE_BYTES = 4096;

/** The events for other programs: docs/reference/sqlite.md. */
export const EVENTS_VIEW = `CREATE VIEW events AS SELECT seq, substr(key, instr(key, '/') + 1) AS id,
    printf('%.4s-%.2s-%.2sT%.2s:%.2s:%.2s.%.9sZ', key, substr(key, 5), substr(key, 7), substr(key, 9), substr(key, 11),
      substr(key, 13), substr(key, 15)) AS time,
    replace(replace(name, '%2F', '/'), '%25', '%') AS topic, json_extract(metadata, '$.headers') AS headers,
    CAST(payload AS TEXT) AS payload, payload AS payload_blob
    FROM log JOIN topics ON topics.id = log.topic WHERE removed = 0 ORDER BY seq`;

/** The tables. Times that are numbers are milliseconds since 1970. */
export const DATABASE_SCHEMA: readonly string[] = [
  // `stamp` must be the first table: `stamp.ts` finds it by its page.
  "CREATE TABLE stamp (id INTEGER PRIMARY KEY, json TEXT NOT NULL) STRICT",
  ...LOG_SCHEMA,
  "CREATE INDEX by_key ON log (key)",
  ...JOB_SCHEMA,
  "CREATE TABLE identity (id TEXT NOT NULL) STRICT",
  ...LEDGER_SCHEMA,
  // The table `producers` has been written `saves` times, and covers the log up to `seq`.
  "CREATE TABLE saved_producers (id INTEGER PRIMARY KEY, saves INTEGER NOT NULL, seq INTEGER NOT NULL) STRICT",
  EVENTS_VIEW,
];

const ID_PATTERN = /^\d{23}Z(?:-[0-9a-z]{8,11})?$/;

/**
 * The ids of a database. An id is the digits of its time and a Z, and is its own key. It is short because the table has
 * each key twice.
 *
 * An event that has moved here from a directory keeps the name of its file as its id. Its key is the id that its time
 * would have, a slash, and that name.
 */
export const DATABASE_ID_FORMAT: IdFormat = {
  store: "a database",
  example: "20260508123456123456789Z",
  isId: (text) => ID_PATTERN.test(text) || isEventName(text),
  toKey: (id) => isFileName(id) ? `${formatId(parseNameTime(id))}/${id}` : id,
  toId: (key) => key.slice(key.indexOf("/") + 1),
  parseTime(id) {
    if (isFileName(id)) return parseNameTime(id);
    const day = `${id.slice(0, 4)}-${id.slice(4, 6)}-${id.slice(6, 8)}`;
    return `${day}T${id.slice(8, 10)}:${id.slice(10, 12)}:${id.slice(12, 14)}.${id.slice(14, 23)}Z`;
  },
  toKeyPrefix(time) {
    const day = time.slice(0, 4) + time.slice(5, 7) + time.slice(8, 10);
    return day + time.slice(11, 13) + time.slice(14, 16) + time.slice(17, 19) + time.slice(20, 29);
  },
};

/** Returns the id of an event that this bus has dated. */
export function formatId(time: string): string {
  return `${DATABASE_ID_FORMAT.toKeyPrefix(time)}Z`;
}

/** Returns the id of a copy from another bus. It keeps its time, which other events may have, too. */
export function formatCopyId(time: string, seq: number): string {
  return `${formatId(time)}-${seq.toString(36).padStart(8, "0")}`;
}

/** Whether the id of an event is from a directory. */
export function isFileName(id: string): boolean {
  return id[4] === "-";
}

/** Whether an id, or its key, is that of an event from another bus: a copy, or one that has moved here. */
export function isCopyId(id: string): boolean {
  return id.includes("-");
}

/** The events of a database. Their rows hold the payloads. */
export class DatabaseTable extends EventTable {
  constructor(sql: Sqlite) {
    super(sql, DATABASE_ID_FORMAT);
  }

  /** Returns the identity of the bus. */
  readIdentity(): string {
    const { id } = this.database.get<{ id: string }>("SELECT id FROM identity") ?? {};
    if (!isIdentity(id)) throw new CorruptDatabaseError("it has no identity");
    return id;
  }

  findFutureKey(): string {
    return DATABASE_ID_FORMAT.toKeyPrefix(formatEpochMs(Date.now() + MAX_SKEW_MS));
  }

  readTimes(id: string): ReturnType<EventTable["readTimes"]> {
    const time = isCopyId(id) ? this.find(id)?.stamp ?? undefined : parseEpochMs(DATABASE_ID_FORMAT.parseTime(id));
    return { written: time, arrived: time };
  }

  /** Returns the event of a row; `undefined` if it has been removed. */
  load(row: Row | undefined): RawEvent | undefined {
    if (row?.topic === undefined) return undefined;
    const { id, topic } = row;
    const sql = "SELECT metadata, payload FROM log WHERE seq = ?";
    const content = row.payload ? row : this.database.get<RowContent>(sql, row.seq);
    if (!content?.payload) return undefined;
    const { headers, via } = parseMetadata(content.metadata);
    return new RawEvent({ id, time: DATABASE_ID_FORMAT.parseTime(id), topic, payload: content.payload, headers, via });
  }
}
