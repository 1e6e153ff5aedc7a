/**
 * Reads the rows of an {@linkcode EventTable} in pages, by arrival or by date, forwards or backwards.
 *
 * A page of all topics is a range of rows. A page of some topics comes from the summaries (`summaries.ts`), or from a
 * scan if that ends first. The summaries are in order of arrival and have only stored events. So the late events of a
 * page by date, and the tombstones of any page, are read from their indexes and merged in. The invariants are listed
 * in `log.ts`.
 *
 * @module
 */
import { decodeTopic } from "../../core/event/topic.ts";
import { compileFilters } from "../../core/filter/filter.ts";
import {
  endLongStep,
  race,
  runBriefly,
  runToEnd,
  splitIntoSteps,
  STEP_SIZE,
  type Steps,
} from "../../platform/async/steps.ts";
import {
  COLUMNS,
  COLUMNS_WITH_CONTENT,
  type EventTable,
  formatList,
  IS_SAMPLE,
  isKeyAfter,
  MAX_SEQ,
  type Row,
  selectListedRows,
} from "./event_table.ts";
import type { Direction } from "./summaries.ts";
import { findTopicIds, hasFewNames, matchesAll } from "./topic_names.ts";

/** Number of long steps that a lookup may take without a pause. */
const SHORT_LOOKUP_STEPS = 8;

/** Number of steps in which a scan fills the page of a busy type, at most. */
const BUSY_PAGE_STEPS = 8;

/** Number of rows that a scan passes sooner than a lookup of many names could. A busy worker reads such ranges. */
const SHORT_RANGE_ROWS = 4 * STEP_SIZE;

const FIND_HIGHEST_KEY = "SELECT max(seq) AS number FROM log WHERE key = (SELECT max(key) FROM log)";

/** The statements that read a page, by order. */
const PAGE_QUERIES = {
  afterSeq: buildPageQueries("seq", "ASC"),
  beforeSeq: buildPageQueries("seq", "DESC"),
  afterKey: buildPageQueries("key", "ASC"),
  beforeKey: buildPageQueries("key", "DESC"),
};

/** An order of rows: by number or by key, forwards or backwards. */
export type Order = keyof typeof PAGE_QUERIES;

/** The value after which an order begins. */
export type Start<Name extends Order> = Name extends `${string}Seq` ? number : string;

/** The rows that a query selects. The tombstone that stands for all topics matches any filter. */
export interface RowQuery {
  readonly filters: readonly string[];
  /** The compiled filters, if the caller has them. Thousands take milliseconds to compile. */
  readonly matches?: (topic: string) => boolean;
  /** The ids of the topics to search, in place of those that the filters select. */
  readonly topics?: ReadonlySet<number>;
  /** The last number to return. */
  readonly upTo: number;
  /** Tombstones up to this number are left out. */
  readonly removedAfter: number;
  /** Events that have expired by this time are left out, in milliseconds since 1970. */
  readonly expiredBy?: number;
  readonly limit: number;
  /** Whether the rows of small events have their content. `@default {false}` */
  readonly withContent?: boolean;
}

/** The rows that count in a search for the first or the last event of a topic. */
export type EndQuery = Pick<RowQuery, "upTo" | "expiredBy">;

/** Returns the rows that follow a start in an order: a number in order of arrival, or a key by date. */
export function readPage<Name extends Order>(
  table: EventTable,
  order: Name,
  start: Start<Name>,
  query: RowQuery,
): Row[] {
  return table.database.withSnapshot(() => runToEnd(searchPage(table, order, start, query)));
}

/** Reads a page in steps, between which other processes may commit (invariant 9). */
export function* searchPage<Name extends Order>(
  table: EventTable,
  order: Name,
  start: Start<Name>,
  query: RowQuery,
): Steps<Row[]> {
  table.verify();
  const { filters, topics, limit } = query;
  if (topics !== undefined) return yield* readByTopics(table, order, start, query, topics);
  if (matchesAll(filters)) return readInRange(table, order, "all", start, query, limit);
  // The next rows soon fill the page of a busy type, and a quiet type is faster to find by its topics.
  const found = hasFewNames(table.database, filters)
    ? yield* findTopicIds(table.database, filters, query.matches)
    : order === "afterSeq" && query.upTo - Number(start) <= SHORT_RANGE_ROWS
    ? yield* scanPage(table, order, start, query)
    : yield* race(scanPage(table, order, start, query), lookUpTopics(table, query));
  return Array.isArray(found) ? found : yield* readByTopics(table, order, start, query, found);
}

/** Looks the topics of a page up. A short lookup ends in one step, so that no scan runs beside it. */
function* lookUpTopics(table: EventTable, { filters, matches }: RowQuery): Steps<Set<number>> {
  const lookup = findTopicIds(table.database, filters, matches);
  return hasFewNames(table.database, filters, SHORT_LOOKUP_STEPS) ? runToEnd(lookup) : yield* lookup;
}

/** Reads a page by matching the topic of each row. */
function* scanPage(table: EventTable, order: Order, start: string | number, query: RowQuery): Steps<Row[]> {
  const { filters, matches = compileFilters(filters), upTo, removedAfter, expiredBy = null, limit } = query;
  const { listNext, [query.withContent ? "withContent" : "plain"]: statements } = PAGE_QUERIES[order];
  const rows: Row[] = [];
  /** Returns the start of the next step; `null` at the end of the range. */
  const readStep = (start: string | number) => {
    const [[json]] = table.database.allArrays<[string]>(listNext, start, upTo, removedAfter, expiredBy, STEP_SIZE);
    const [seqs, names, last]: [number[], (string | null)[], string | number] = JSON.parse(json);
    const wanted = seqs.filter((_, at) => names[at] === null || matches(decodeTopic(names[at])));
    if (wanted.length > 0) {
      rows.push(...table.readRows(statements.picked, formatList(wanted.slice(0, limit - rows.length))));
    }
    return seqs.length < STEP_SIZE ? null : last;
  };
  for (;;) {
    const before = rows.length;
    const next = table.database.withSnapshot(() => readStep(start));
    if (next === null || rows.length === limit) return rows;
    start = next;
    // While the page fills quickly, a lookup of its topics would be wasted.
    if (rows.length - before < limit / BUSY_PAGE_STEPS) yield* endLongStep();
  }
}

/** Reads a page of some topics through the summaries. */
function* readByTopics(
  table: EventTable,
  order: Order,
  start: string | number,
  query: RowQuery,
  topics: ReadonlySet<number>,
): Steps<Row[]> {
  const { column, direction } = PAGE_QUERIES[order];
  const { upTo, removedAfter, limit } = query;
  let rows: Row[] = [];
  for (const found of searchSummaries(table, topics, order, start, upTo)) {
    if (found.length > 0) {
      const seqs = new Float64Array(found.flatMap(({ seqs }) => seqs)).sort();
      const list = formatList(direction === "ASC" ? seqs : seqs.reverse());
      rows.push(...readInRange(table, order, "listed", start, query, limit - rows.length, list));
      if (rows.length === limit) break;
    }
    yield;
  }
  const isAfter = (a: Row, b: Row) => column === "seq" ? a.seq > b.seq : isKeyAfter(a.key, b.key);
  const merge = (statement: "late" | "tombstones", ids: readonly number[]) => {
    const others = readInRange(table, order, statement, start, query, limit, formatList(ids));
    if (others.length === 0) return;
    // Invariant 9. A tombstone replaces the row that was read before its removal, since it stands for earlier events.
    const bySeq = new Map([...rows, ...others].map((row) => [row.seq, row]));
    rows = [...bySeq.values()].sort((a, b) => isAfter(a, b) === (direction === "ASC") ? 1 : -1).slice(0, limit);
  };
  const [hasLate, hasTombstones] = [column === "key" && table.hasLateEvents, removedAfter < MAX_SEQ];
  if (!hasLate && !hasTombstones) return rows;
  // The tombstones of deleted topics move to the topic 0, so that comes last.
  for (const ids of splitIntoSteps([...topics, 0])) {
    if (hasLate) merge("late", ids);
    if (hasTombstones) merge("tombstones", ids);
    if (ids.length === STEP_SIZE) yield* endLongStep();
  }
  return rows;
}

/** Runs a statement of {@linkcode buildPageQueries} on the range of a query. */
function readInRange(
  table: EventTable,
  order: Order,
  statement: "all" | "listed" | "late" | "tombstones",
  start: string | number,
  { upTo, removedAfter, expiredBy, withContent }: RowQuery,
  ...values: [limit: number] | [limit: number, list: string]
): Row[] {
  const sql = PAGE_QUERIES[order][withContent ? "withContent" : "plain"][statement];
  return table.readRows(sql, start, upTo, removedAfter, expiredBy ?? null, ...values);
}

/** Searches the summaries for the events after a start, and a few before it. By date, it leaves out the late ones. */
function searchSummaries(
  table: EventTable,
  topics: ReadonlySet<number>,
  order: Order,
  start: string | number,
  upTo: number,
) {
  const { column, direction, findSample } = PAGE_QUERIES[order];
  // By invariant 3, a sample turns a date into a number.
  const bound = typeof start === "number" ? start : table.database.getNumber(findSample, start);
  // All rows after the highest key are late. If that key is dated in the future, they may be millions.
  if (column === "key") upTo = Math.min(upTo, table.database.getNumber(FIND_HIGHEST_KEY) ?? 0);
  const range = direction === "ASC" ? { after: bound ?? 0, upTo } : { after: 0, upTo: Math.min(upTo, bound ?? upTo) };
  return table.summaries.find({ topics, withLate: column === "seq", direction, ...range });
}

/** Returns the ids of the topics of some filters, if their lookup ends within some long steps. */
export function tryFindTopics(
  table: EventTable,
  filters: readonly string[],
  longSteps: number,
): ReadonlySet<number> | undefined {
  return matchesAll(filters) ? undefined : runBriefly(findTopicIds(table.database, filters), longSteps);
}

/** Returns the first stored event of each topic in an order by date, by the id of the topic. */
export function* findEnds(
  table: EventTable,
  topics: ReadonlySet<number>,
  order: "afterKey" | "beforeKey",
  start: string,
  { upTo, expiredBy }: EndQuery,
): Steps<Map<number, Row>> {
  const { direction, plain: statements } = PAGE_QUERIES[order];
  const readFirst = (sql: string, list: Iterable<number>) =>
    table.readRows(sql, start, upTo, MAX_SEQ, expiredBy ?? null, 1, formatList(list)).at(0);
  const ends = new Map<number, Row>();
  const pending = new Set(topics);
  for (const found of searchSummaries(table, pending, order, start, upTo)) {
    for (const { topic, seqs } of found) {
      const row = readFirst(statements.listed, direction === "ASC" ? seqs : seqs.reverse());
      if (row !== undefined && pending.delete(topic)) ends.set(topic, row);
      yield;
    }
    yield;
  }
  if (!table.hasLateEvents) return ends;
  const withLate = `SELECT value AS number FROM json_each(?)
    WHERE EXISTS (SELECT 1 FROM log INDEXED BY late WHERE late AND removed = 0 AND topic = value)`;
  for (const ids of splitIntoSteps(topics)) {
    for (const topic of table.database.allNumbers(withLate, formatList(ids))) {
      const [late, other] = [readFirst(statements.late, [topic]), ends.get(topic)];
      if (late && (!other || isKeyAfter(late.key, other.key) === (direction === "DESC"))) ends.set(topic, late);
      yield;
    }
    yield* endLongStep();
  }
  return ends;
}

/** Returns the ids, among some, of the topics that have gained an event or a tombstone after a number. */
export function* findChangedTopics(table: EventTable, topics: ReadonlySet<number>, after: number): Steps<Set<number>> {
  const withTombstone = `SELECT topic AS number FROM log INDEXED BY tombstones
    WHERE removed > 0 AND topic IN (SELECT value FROM json_each(?)) AND removed > ? + 0`;
  const changed = new Set(table.database.allNumbers(withTombstone, formatList(topics), after));
  for (const found of searchSummaries(table, topics, "afterSeq", after, table.readEnd().upTo)) {
    for (const { topic } of found) changed.add(topic);
    yield;
  }
  return changed;
}

/** Returns the first retained event of a topic that follows a start in an order, even if expired. */
export function readFirstRetained(
  table: EventTable,
  order: Order,
  start: string | number,
  topic: number,
  upTo: number,
): Row | undefined {
  return table.readRows(PAGE_QUERIES[order].plain.retained, start, upTo, 0, null, 1, topic).at(0);
}

/**
 * Builds the statements of one order. Their parameters are the start, `upTo`, `removedAfter`, `expiredBy`, `limit`, and
 * the numbers or topics to select. `picked` takes only the numbers.
 */
function buildPageQueries(column: "seq" | "key", direction: Direction) {
  const [follows, precedes, opposite] = direction === "ASC" ? [">", "<=", "DESC"] : ["<", ">=", "ASC"];
  // Without `+ 0`, SQLite would plan by the value of a parameter, and so compile the statement for each call. The
  // other plus keeps it from searching by number where the order is by date.
  const condition = `${column} ${follows} ?1 AND ${column === "seq" ? "" : "+"}seq <= ?2
    AND (removed = 0 OR removed > ?3 + 0) AND ifnull(expires > ?4, true)`;
  const page = `${condition} ORDER BY ${column} ${direction} LIMIT ?5 + 0`;
  const listNext =
    `SELECT json_array(json_group_array(seq), json_group_array((SELECT name FROM topics WHERE id = topic)),
    ${direction === "ASC" ? "max" : "min"}(start)) FROM (SELECT seq, topic, ${column} AS start FROM log WHERE ${page})`;
  const inTopics = "topic IN (SELECT value FROM json_each(?6))";
  const build = (columns: string) => ({
    all: `SELECT ${columns} FROM log WHERE ${page}`,
    picked: `SELECT ${columns} FROM ${selectListedRows("?")}`,
    listed: `SELECT ${columns} FROM ${selectListedRows("?6")} WHERE removed = 0 AND ${condition} LIMIT ?5 + 0`,
    late: `SELECT ${columns} FROM log INDEXED BY late WHERE late AND removed = 0 AND ${inTopics} AND ${page}`,
    tombstones: `SELECT ${columns} FROM log INDEXED BY tombstones WHERE removed > 0 AND ${inTopics} AND ${page}`,
    retained:
      `SELECT ${columns} FROM log INDEXED BY retained WHERE retained AND removed = 0 AND topic = ?6 AND ${page}`,
  });
  const findSample = `SELECT seq AS number FROM log INDEXED BY samples WHERE ${IS_SAMPLE} AND key ${precedes} ?
    ORDER BY key ${opposite} LIMIT 1`;
  return { column, direction, findSample, listNext, plain: build(COLUMNS), withContent: build(COLUMNS_WITH_CONTENT) };
}
