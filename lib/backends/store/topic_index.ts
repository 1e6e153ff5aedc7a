/**
 * The SQL that finds the rows of a topic in a table of events.
 *
 * In an ordinary index, each topic has its own pages, so a commit would write a page for each event. This one has
 * tiers, as a log-structured merge tree has. A new row enters a tier of a few pages, which joins the large one when it
 * is full. The counts in `topics` are brought up to date then, too.
 *
 * The index is in order of arrival. That is also the order by date, except for a late row: one whose key is not the
 * highest when it arrives. Late rows have a third tier, and an ordinary index by date.
 *
 * The arguments of all functions are SQL, too.
 *
 * @module
 */

const [MERGED, RECENT, LATE] = [0, 1, 2];

/** Number of rows at which the recent tier is merged. More would spread each commit over more pages. */
export const MAX_RECENT_ROWS = 4096;

/** The last sequence number that is merged, and counted in `topics`. */
export const LAST_MERGED_SEQ = "(SELECT merged FROM state)";

/** The rows of the sparse index that maps a date to a number. With a prime, topics that alternate all have some. */
const IS_SAMPLE = "NOT late AND seq % 31 = 0";

const IS_OLD_ENTRY = `tier = iif(old.late, ${LATE}, iif(old.seq <= ${LAST_MERGED_SEQ}, ${MERGED}, ${RECENT}))
  AND topic = old.topic AND seq = old.seq`;

/** The index, and the triggers that keep it complete. */
export const TOPIC_INDEX_SCHEMA: readonly string[] = [
  "CREATE TABLE by_topic (tier INTEGER, topic INTEGER, seq INTEGER, PRIMARY KEY (tier, topic, seq)) " +
  "STRICT, WITHOUT ROWID",
  "CREATE INDEX late ON log (topic, key) WHERE late",
  `CREATE INDEX samples ON log (key) WHERE ${IS_SAMPLE}`,
  `CREATE TRIGGER add_entry AFTER INSERT ON log
    BEGIN INSERT INTO by_topic VALUES (iif(new.late, ${LATE}, ${RECENT}), new.topic, new.seq); END`,
  `CREATE TRIGGER move_entry AFTER UPDATE OF topic ON log
    BEGIN UPDATE by_topic SET topic = new.topic WHERE ${IS_OLD_ENTRY}; END`,
  `CREATE TRIGGER remove_entry AFTER DELETE ON log BEGIN DELETE FROM by_topic WHERE ${IS_OLD_ENTRY}; END`,
];

/** The stored events that `topics` does not count yet. */
export const UNCOUNTED_ROWS = `(SELECT topic, bytes FROM log WHERE seq > ${LAST_MERGED_SEQ} AND removed = 0)`;

/** Their counts by topic. */
export const RECENT_COUNTS =
  `(SELECT topic, count(*) AS events, sum(bytes) AS bytes FROM ${UNCOUNTED_ROWS} GROUP BY topic)`;

/** Whether a row of `topics` may have such events. */
export const HAS_UNMERGED_ROWS = `EXISTS (SELECT 1 FROM by_topic
  WHERE tier IN (${RECENT}, ${LATE}) AND topic = topics.id AND seq > ${LAST_MERGED_SEQ})`;

/** Whether a row of `topics` has an event or a tombstone. */
export const HAS_ROWS =
  `EXISTS (SELECT 1 FROM by_topic WHERE tier IN (${MERGED}, ${RECENT}, ${LATE}) AND topic = topics.id)`;

/** Empties the recent tier. */
export const MERGE_TIERS = `
  UPDATE topics SET events = topics.events + recent.events, bytes = topics.bytes + recent.bytes
    FROM ${RECENT_COUNTS} AS recent WHERE id = recent.topic;
  INSERT OR FAIL INTO by_topic SELECT ${MERGED}, topic, seq FROM by_topic WHERE tier = ${RECENT};
  DELETE FROM by_topic WHERE tier = ${RECENT};
  UPDATE state SET merged = last`;

/** Whether the index has exactly the rows of the log. */
export const IS_INDEX_COMPLETE = `(SELECT count(*) FROM by_topic) = (SELECT count(*) FROM log)
  AND NOT EXISTS (SELECT 1 FROM log AS old WHERE NOT EXISTS (SELECT 1 FROM by_topic WHERE ${IS_OLD_ENTRY}))`;

/** An order, and the comparison that holds for the values which follow another in it. */
export const FOLLOWS = { ASC: ">", DESC: "<" } as const;
export type Direction = keyof typeof FOLLOWS;

/** A search for rows. */
export interface Search {
  /** A condition on the column `topic`. */
  readonly topics: string;
  /** A condition on any columns of `log`. */
  readonly condition: string;
  readonly direction: Direction;
}

/** Returns a condition on `seq` that all rows meet whose keys follow a key, unless they are late. */
export function boundSeqByKey(direction: Direction, key: string): string {
  const samples = `SELECT seq FROM log INDEXED BY samples WHERE ${IS_SAMPLE}`;
  return direction === "ASC"
    ? `seq > ifnull((${samples} AND key <= ${key} ORDER BY key DESC LIMIT 1), 0)`
    : `seq < ifnull((${samples} AND key >= ${key} ORDER BY key LIMIT 1), ${Number.MAX_SAFE_INTEGER})`;
}

/**
 * Selects the numbers of the first rows in order of arrival.
 *
 * @param range a condition on `seq`
 */
export function selectByArrival(search: Search, range: string, limit: string, tiers = [MERGED, RECENT, LATE]): string {
  // With a join in place of the subquery, SQLite would read each topic to its end.
  return `SELECT seq FROM by_topic WHERE tier IN (${tiers}) AND ${search.topics} AND ${range}
    AND (SELECT ${search.condition} FROM log WHERE seq = by_topic.seq) ORDER BY seq ${search.direction} LIMIT ${limit}`;
}

/**
 * Selects the numbers of the first rows by date, and of some more, in no order.
 *
 * @param range a condition on `seq`, for the rows that are not late
 */
export function selectByDate(search: Search, range: string, limit: string): string {
  return `SELECT seq FROM (${selectByArrival(search, range, limit, [MERGED, RECENT])})
    UNION ALL SELECT seq FROM (${selectLate("seq", search)} LIMIT ${limit})`;
}

/**
 * Returns an expression for the first key of one topic; `NULL` if there is none.
 *
 * @param range a condition on `seq`, for the rows that are not late
 */
export function selectFirstKey(search: Search, range = "true"): string {
  const { direction } = search;
  const [pick, none, tiers] = direction === "ASC" ? ["min", "'~'", [MERGED, RECENT]] : ["max", "''", [RECENT, MERGED]];
  const keys = tiers.map((tier) => `(${selectTier("key", tier, search, range)})`);
  return `nullif(${pick}(coalesce(${keys}, ${none}), ifnull((${selectLate("key", search)}), ${none})), ${none})`;
}

/** Selects the first rows of one topic in each tier, in no order. It needs no temporary table, so it starts fast. */
export function selectFirstOfTiers(columns: string, search: Search, limit: string): string {
  const tiers = [MERGED, RECENT].map((tier) => selectTier(columns, tier, search));
  const queries = [...tiers, selectLate(columns, search)];
  return queries.map((query) => `SELECT * FROM (${query} LIMIT ${limit})`).join(" UNION ALL ");
}

function selectTier(columns: string, tier: number, { topics, condition, direction }: Search, range = "true"): string {
  return `SELECT ${columns} FROM by_topic CROSS JOIN log USING (seq, topic)
    WHERE tier = ${tier} AND ${topics} AND ${range} AND ${condition} ORDER BY seq ${direction}`;
}

function selectLate(column: string, { topics, condition, direction }: Search): string {
  return `SELECT ${column} FROM log INDEXED BY late
    WHERE late AND ${topics} AND ${condition} ORDER BY key ${direction}`;
}
