/**
 * Overwrites what deleted events have left in a database: their ids, and the stale copies of their rows.
 *
 * `secure_delete` overwrites a row where it is deleted. But when SQLite balances its pages, it can leave a copy of a row
 * in the unused part of the page that the row has left. `VACUUM` would drop these copies, but it locks publishers out
 * until its end, and Deno allows it only with all permissions.
 *
 * @module
 */
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import { redactErasedId } from "../erased_topics.ts";

/** Maximum time for which a prune waits to empty a WAL, in milliseconds. */
export const EMPTY_WAL_TIMEOUT_MS = 2000;

/** Maximum rows and bytes of payloads that one transaction rewrites. */
const BATCH = { rows: 1024, bytes: 2 * 1024 * 1024 } as const;

/** Number of rows on each side of a range that are rewritten with it. A row moves only to a neighbouring page. */
const MARGIN_ROWS = 256;

/** The tables that can have removed bytes, each with an expression for the size of a row. */
const ROW_SIZES = {
  log: "length(payload)",
  schedules: "length(payload)",
  outbox: "length(payload)",
  batches: "length(text)",
  producers: "length(progress)",
  staged: "length(files)",
  lanes: "length(lane)",
  jobs: "(SELECT sum(length(text)) FROM attempts WHERE job = jobs.number)",
} as const;

/** The tables of small rows that can have the names of erased topics, each with the order of those names. */
const NAME_ORDERS = {
  topics: "name",
  pruned: "name",
  keys: "topic, name",
  origins: "time, topic, original, id",
  forgotten: "id, name",
  batch_events: "batch, id",
} as const;

/** Number of their rows that one transaction rewrites. Each page of a smaller table is freed, also of its indexes. */
const NAMES_PER_BATCH = 16_384;

/** The tables with JSON that can have the ids of events, each with its key and that column. */
const JSON_COLUMNS = {
  producers: ["id", "progress"],
  staged: ["id", "files"],
  groups: ["name", "definition"],
  outbox: ["id", "payload"],
} as const;

/** The first and the last rowid of some rows. */
export type RowRange = readonly [first: number, last: number];

/** The range of a whole table. */
export const ALL_ROWS: RowRange = [0, Number.MAX_SAFE_INTEGER];

/**
 * Deletes the rows in and around a range and inserts them again, so that SQLite frees and overwrites their pages.
 * Yields the changes, each of which needs its own transaction.
 */
export function* rewriteRows(
  sql: Sqlite,
  table: keyof typeof ROW_SIZES,
  [first, last]: RowRange,
): Generator<() => void> {
  const selectIds = `SELECT rowid AS number FROM ${table}`;
  const start = sql.getNumber(`${selectIds} WHERE rowid < ? ORDER BY rowid DESC LIMIT 1 OFFSET ?`, first, MARGIN_ROWS);
  const end = sql.getNumber(`${selectIds} WHERE rowid > ? ORDER BY rowid LIMIT 1 OFFSET ?`, last, MARGIN_ROWS) ??
    sql.getNumber(`SELECT max(rowid) AS number FROM ${table}`) ?? -1;
  const select = `SELECT rowid, ifnull(${ROW_SIZES[table]}, 0) FROM ${table}
    WHERE rowid BETWEEN ? AND ? ORDER BY rowid LIMIT ${BATCH.rows}`;
  for (let next = start ?? 0; next <= end;) {
    const rows = sql.allArrays<[number, number]>(select, next, end);
    let bytes = 0;
    const [batchEnd] = rows.find(([, size]) => (bytes += size) > BATCH.bytes) ?? rows.at(-1) ?? [end];
    const batch = `BETWEEN ${next} AND ${batchEnd}`;
    const rewrite = formatRewrite(table, `rowid ${batch}`);
    // The deletion of a job would take its attempts along.
    yield () => sql.exec(table === "jobs" ? formatRewrite("attempts", `job ${batch}`, rewrite) : rewrite);
    next = batchEnd + 1;
  }
}

/** Rewrites a table of names as {@linkcode rewriteRows} does. */
export function* rewriteNames(sql: Sqlite, table: keyof typeof NAME_ORDERS): Generator<() => void> {
  const key = NAME_ORDERS[table];
  const count = sql.getNumber(`SELECT count(*) AS number FROM ${table}`) ?? 0;
  for (let offset = 0; offset < count; offset += NAMES_PER_BATCH) {
    const batch = `SELECT ${key} FROM ${table} ORDER BY ${key} LIMIT ${NAMES_PER_BATCH} OFFSET ${offset}`;
    yield () => sql.exec(formatRewrite(table, `(${key}) IN (${batch})`));
  }
}

/** Redacts the ids of erased events in the JSON of a table, also where they end a key. Call it in a transaction. */
export function redactJson(
  sql: Sqlite,
  table: keyof typeof JSON_COLUMNS,
  isErased: (topic: string) => boolean,
  isStored: (id: string) => boolean,
): void {
  const redact = (id: string) => {
    const redacted = redactErasedId(id, isErased);
    return redacted === id || isStored(id) ? id : redacted;
  };
  const [key, column] = JSON_COLUMNS[table];
  const revive = (_name: string, value: unknown) => typeof value === "string" ? value.replace(/[^/]+$/, redact) : value;
  // Only the name of a file has a topic, after an underscore.
  const select = `SELECT ${key}, ${column} FROM ${table} WHERE instr(${column}, '_') AND json_valid(${column})`;
  for (const [id, json] of sql.allArrays<[string | number, string]>(select)) {
    const redacted = JSON.stringify(JSON.parse(json, revive));
    if (redacted !== json) sql.run(`UPDATE ${table} SET ${column} = ? WHERE ${key} = ?`, redacted, id);
  }
}

/** @param meanwhile statements that run while the rows are deleted */
function formatRewrite(table: string, condition: string, meanwhile = ""): string {
  const [rows, copy] = [`FROM ${table} WHERE ${condition}`, `temp.copy_of_${table}`];
  // The deletion of a batch's last attempt would take its output along.
  const detach = table === "attempts" ? `UPDATE attempts SET batch = NULL WHERE batch NOT NULL AND ${condition};` : "";
  return `CREATE TABLE ${copy} AS SELECT * ${rows}; ${detach} DELETE ${rows}; ${meanwhile}
    INSERT INTO ${table} SELECT * FROM ${copy}; DROP TABLE ${copy};`;
}
