/**
 * Finds the newest event, the retained one, and the counts of each topic in an {@linkcode EventTable}. A generator
 * yields after each short step, so that its caller can pause. The invariants are listed in `log.ts`.
 *
 * @module
 */
import type { BusTotals, ListedTopic, OnPage, TopicCount } from "../../core/bus/catalog.ts";
import { hasPassed } from "../../core/event/headers.ts";
import { isLiteral } from "../../core/filter/filter.ts";
import { endLongStep, race, runToEnd, splitIntoSteps, STEP_SIZE, type Steps } from "../../platform/async/steps.ts";
import { COLUMNS, type EventTable, formatList, MAX_KEY, MAX_SEQ, type Row, ROWS_PER_PAGE } from "./event_table.ts";
import type { Direction, TopicTotals } from "./summaries.ts";
import { type EndQuery, findEnds, type Order, readFirstRetained, readPage } from "./table_pages.ts";
import { findTopicIds, matchesAll, selectTopicIds } from "./topic_names.ts";

/** Maximum number of topics that have only a tombstone. Older ones are merged into one tombstone for all topics. */
const MAX_EMPTY_TOPICS = 100_000;

/** Number of topics that a scan counts together. Each page may have to read the summaries of all chunks. */
const TOPICS_PER_PAGE = 8192;

type CountsByTopic = Map<number, Omit<TopicTotals, "size">>;
type ExpiredCount = readonly [topic: number, events: number, bytes: number];

const COUNT_EXPIRED = "SELECT topic, count(*), sum(bytes) FROM log INDEXED BY expiring WHERE expires <= ? GROUP BY 1";

/** Selects the last retained event by date of each topic in a list, up to a number. */
const LAST_RETAINED = `SELECT ${COLUMNS} FROM (SELECT value FROM json_each(?1)) CROSS JOIN log ON seq = (
  SELECT seq FROM log INDEXED BY retained WHERE retained AND removed = 0 AND topic = value AND +seq <= ?2
  ORDER BY key DESC LIMIT 1)`;

/** Selects the topics in a list whose newest event may not be the last by date. */
const SELECT_SKEWED = `SELECT id AS number FROM (SELECT value FROM json_each(?)) CROSS JOIN topics ON id = value
  WHERE skewed NOT NULL`;

/** The events of a topic that count: all, or only the retained ones. */
export type Scope = "all" | "retained";

// The newest events.

/** Returns the ids of the topics that match, and that have a stored event, or a retained one. */
function* findStoredTopics(table: EventTable, filters: readonly string[], scope: Scope): Steps<Set<number>> {
  const ids = scope === "all" ? (yield* table.summaries.countByTopic()).keys() : listRetainedTopics(table);
  return yield* selectTopicIds(table.database, filters, ids);
}

function* listRetainedTopics(table: EventTable): Generator<number> {
  const sql = `SELECT DISTINCT topic AS number FROM log INDEXED BY retained
    WHERE retained AND removed = 0 AND topic > ? ORDER BY topic LIMIT ${STEP_SIZE}`;
  for (let ids = [0]; (ids = table.database.allNumbers(sql, ids[ids.length - 1])).length > 0;) yield* ids;
}

/** Returns the ids of the topics that match, in the quickest way. It may leave out those without an event. */
function findTopicsToSearch(table: EventTable, filters: readonly string[], scope: Scope): Steps<Set<number>> {
  if (filters.every(isLiteral)) return findTopicIds(table.database, filters);
  const stored = findStoredTopics(table, filters, scope);
  // The names are usually fewer, but retention may have emptied most of their topics.
  return matchesAll(filters) ? stored : race(findTopicIds(table.database, filters), stored);
}

/** Returns the newest stored event of each topic that matches, or the newest retained one, even if expired. */
export function* findLatest(
  table: EventTable,
  filters: readonly string[],
  upTo: number,
  scope: Scope = "all",
): Steps<Row[]> {
  table.verify();
  const rows = yield* findLatestInTopics(table, yield* findTopicsToSearch(table, filters, scope), upTo, scope);
  if (scope === "all" || table.findUnreadableRetained === undefined) return rows;
  return [...rows, ...yield* table.findUnreadableRetained(rows, upTo)];
}

/** Like {@linkcode findLatest}, for the ids of some topics. */
export function* findLatestInTopics(
  table: EventTable,
  topics: ReadonlySet<number>,
  upTo: number,
  scope: Scope,
): Steps<Row[]> {
  if (scope === "all") return yield* findNewest(table, topics, { upTo });
  const rows: Row[] = [];
  for (const ids of splitIntoSteps(topics)) {
    rows.push(...findNewestRetained(table, ids, upTo));
    yield* endLongStep();
  }
  return rows;
}

/** Returns the newest stored event of each of some topics. Without `expiredBy`, it may have expired. */
export function* findNewest(table: EventTable, topics: ReadonlySet<number>, query: EndQuery): Steps<Row[]> {
  const newest = yield* findEnds(table, topics, "beforeKey", MAX_KEY, query);
  if (!table.hasLateEvents) return [...newest.values()];
  const rows: Row[] = [];
  for (const [topic, row] of newest) {
    const lastQuery = { ...query, filters: [], topics: new Set([topic]), removedAfter: MAX_SEQ, limit: 1 };
    rows.push(correctSkew(table, row, (order, start) => readPage(table, order, start, lastQuery).at(0)));
    yield;
  }
  return rows;
}

/** Returns the newest retained event of each of some topics. One that has expired still replaces the earlier ones. */
function findNewestRetained(table: EventTable, topics: readonly number[], upTo: number): Row[] {
  const rows = table.readRows(LAST_RETAINED, formatList(topics), upTo);
  if (rows.length === 0) return rows;
  const skewed = new Set(table.database.allNumbers(SELECT_SKEWED, formatList(topics)));
  return rows.map((row) => {
    if (!skewed.has(row.topicId)) return row;
    return correctSkew(table, row, (order, start) => readFirstRetained(table, order, start, row.topicId, upTo));
  });
}

/** Returns the newest event of a topic, given its last one by date (invariant 8). */
function correctSkew(
  table: EventTable,
  row: Row,
  findLast: (order: Order, start: string | number) => Row | undefined,
): Row {
  const sql = "SELECT future FROM topics WHERE id = ? AND skewed >= ?";
  const { future } = table.database.get<{ future: string }>(sql, row.topicId, row.seq) ?? {};
  if (future === undefined) return row;
  const lastArrived = findLast("beforeSeq", MAX_SEQ) ?? row;
  return lastArrived.key > future ? lastArrived : findLast("beforeKey", future) ?? lastArrived;
}

/** Returns the events, among some, that are the newest of their topics and hide an unexpired one (invariant 7). */
export function* findHiding(table: EventTable, rows: readonly Row[]): Steps<Row[]> {
  const query = { upTo: MAX_SEQ, expiredBy: Date.now() };
  const last = yield* findEnds(table, new Set(rows.map(({ topicId }) => topicId)), "beforeKey", MAX_KEY, query);
  const first = yield* findEnds(table, new Set(last.keys()), "afterKey", "", query);
  const newest = yield* findNewest(table, new Set(last.keys()), { upTo: MAX_SEQ });
  const hiding = newest.filter(({ topicId, seq }) => [first, last].some((ends) => ends.get(topicId)?.seq !== seq));
  const seqs = new Set(hiding.map(({ seq }) => seq));
  return rows.filter(({ seq }) => seqs.has(seq));
}

/** Returns the newest event of each topic in which it may not be the last by date. */
export function* findNewestOfSkewedTopics(table: EventTable, expiredBy?: number): Steps<Row[]> {
  if (!table.hasLateEvents) return [];
  const topics = table.database.allArrays<[number]>("SELECT id FROM topics WHERE skewed NOT NULL").flat();
  return yield* findNewest(table, new Set(topics), { upTo: MAX_SEQ, expiredBy });
}

/** Whether an event is the newest retained one of its topic. An empty or expired one must also hide another. */
export function isEffectiveRetained(table: EventTable, row: Row): boolean {
  if (!row.isRetained || findNewestRetained(table, [row.topicId], MAX_SEQ).at(0)?.seq !== row.seq) return false;
  return (row.bytes > 0 && !hasPassed(row.expires)) || hasOtherRetained(table, row);
}

/** Whether the topic of an event has another retained event that has not expired. */
export function hasOtherRetained(table: EventTable, row: Row): boolean {
  const sql = `SELECT 1 FROM log INDEXED BY retained
    WHERE topic = ? AND seq != ? AND retained AND removed = 0 AND ifnull(expires > ?, true)`;
  return table.database.get(sql, row.topicId, row.seq, Date.now()) !== undefined;
}

// Counts.

/** Counts the stored events of each topic that matches, without the expired ones. */
export function summarizeTopics(table: EventTable, filters: readonly string[]): TopicCount[] {
  return table.database.withSnapshot(() => {
    const query = { upTo: MAX_SEQ, expiredBy: Date.now() };
    const counts = deductExpired(runToEnd(countByTopic(table, filters)), countExpired(table, query.expiredBy));
    const ids = new Set(counts.keys());
    const firstRows = runToEnd(findEnds(table, ids, "afterKey", "", query));
    return runToEnd(findNewest(table, ids, query)).map((row) => ({
      ...toListedTopic(table, row, counts),
      first: table.ids.parseTime((firstRows.get(row.topicId) ?? row).id),
    }));
  });
}

/** Passes on the counts of {@linkcode summarizeTopics} in pages. Of the other topics, it holds only the ids. */
export function scanTopics(table: EventTable, filters: readonly string[], onPage: OnPage<ListedTopic>): void {
  const { database } = table;
  database.withSnapshot(() => {
    table.verify();
    const query = { upTo: MAX_SEQ, expiredBy: Date.now() };
    const expired = countExpired(table, query.expiredBy);
    // Topics with neighbouring ids are often in the same few chunks, so a page can skip the other summaries.
    const ids = matchesAll(filters)
      ? database.allNumbers("SELECT id AS number FROM topics ORDER BY id")
      : [...runToEnd(findTopicIds(database, filters))].sort((a, b) => a - b);
    for (let start = 0; start < ids.length; start += TOPICS_PER_PAGE) {
      const page = new Set(ids.slice(start, start + TOPICS_PER_PAGE));
      const counts = deductExpired(runToEnd(table.summaries.countByTopic(page)), expired);
      const rows = runToEnd(findNewest(table, new Set(counts.keys()), query));
      onPage(rows.map((row) => toListedTopic(table, row, counts)));
    }
  });
}

function toListedTopic(table: EventTable, newest: Row, counts: CountsByTopic): ListedTopic {
  const { events = 0, bytes = 0 } = counts.get(newest.topicId) ?? {};
  return { topic: newest.topic ?? "", events, bytes, last: table.ids.parseTime(newest.id) };
}

/** Returns the sums of {@linkcode summarizeTopics} over all topics, without reading a row of each. */
export function sumTopics(table: EventTable): BusTotals {
  return table.database.withSnapshot(() => {
    const now = Date.now();
    const counts = deductExpired(runToEnd(countByTopic(table)), countExpired(table, now));
    const findEndKey = (direction: Direction, skipped: readonly Row[]) => {
      const sql = `SELECT key FROM log INDEXED BY by_key WHERE removed = 0 AND ifnull(expires > ?, true)
        AND topic NOT IN (SELECT value FROM json_each(?)) ORDER BY key ${direction} LIMIT 1`;
      return table.database.get<Pick<Row, "key">>(sql, now, formatList(skipped.map(({ topicId }) => topicId)))?.key;
    };
    const toTime = (key: string | undefined) => key ? table.ids.parseTime(table.ids.toId(key)) : undefined;
    const skewed = runToEnd(findNewestOfSkewedTopics(table, now));
    return {
      events: counts.values().reduce((sum, { events }) => sum + events, 0),
      topics: counts.size,
      bytes: counts.values().reduce((sum, { bytes }) => sum + bytes, 0),
      first: toTime(findEndKey("ASC", [])),
      last: toTime([findEndKey("DESC", skewed) ?? "", ...skewed.map(({ key }) => key)].sort().at(-1)),
      pruned: toTime(table.findKey(table.findLastTombstoneSeq())),
    };
  });
}

function countExpired(table: EventTable, now: number): ExpiredCount[] {
  return table.database.allArrays(COUNT_EXPIRED, now);
}

function deductExpired(counts: CountsByTopic, expired: readonly ExpiredCount[]): CountsByTopic {
  for (const [id, events, bytes] of expired) {
    const all = counts.get(id);
    if (all === undefined || all.events === events) counts.delete(id);
    else counts.set(id, { events: all.events - events, bytes: all.bytes - bytes });
  }
  return counts;
}

/**
 * Returns the counts of each topic that matches and has stored events, by its id. It needs a snapshot.
 *
 * @param except the filters of the topics to leave out
 */
export function* countByTopic(
  table: EventTable,
  filters: readonly string[] = [">"],
  except: readonly string[] = [],
): Steps<Map<number, TopicTotals>> {
  table.verify();
  const topics = matchesAll(filters) ? undefined : yield* findTopicIds(table.database, filters);
  if (topics?.size === 0) return new Map();
  const counts = yield* table.summaries.countByTopic(topics);
  if (except.length === 0) return counts;
  const { database } = table;
  const excluded = yield* race(findTopicIds(database, except), selectTopicIds(database, except, counts.keys()));
  for (const id of excluded) counts.delete(id);
  return counts;
}

/** Whether so many topics have no event that {@linkcode findUnusedTopics} should not wait. */
export function hasTooManyEmptyTopics(table: EventTable): boolean {
  const count = table.database.getNumber("SELECT count(*) AS number FROM topics") ?? 0;
  return count > MAX_EMPTY_TOPICS && count > 1.1 * MAX_EMPTY_TOPICS + table.readTotals().events;
}

/** Returns the ids of the topics without a row, and of the oldest ones with only a tombstone. It needs a snapshot. */
export function* findUnusedTopics(table: EventTable): Steps<number[]> {
  const counts = yield* countByTopic(table);
  const empty: [id: number, tombstone: number][] = [];
  const selectIds = `SELECT id AS number FROM topics WHERE id > ? ORDER BY id LIMIT ${ROWS_PER_PAGE}`;
  const selectTombstones = `SELECT ifnull((SELECT max(seq) FROM log WHERE topic = value AND removed > 0), 0) AS number
    FROM json_each(?)`;
  for (let ids = [0]; (ids = table.database.allNumbers(selectIds, ids[ids.length - 1])).length > 0; yield) {
    const emptyIds = ids.filter((id) => !counts.has(id));
    table.database.allNumbers(selectTombstones, formatList(emptyIds)).forEach((seq, at) =>
      empty.push([emptyIds[at], seq])
    );
  }
  // The merged tombstone is a gap for all subscribers before it, so it should be as early as possible.
  return empty.sort((a, b) => a[1] - b[1])
    .filter(([, tombstone], at) => tombstone === 0 || at < empty.length - MAX_EMPTY_TOPICS).map(([id]) => id);
}
