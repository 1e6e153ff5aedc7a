/**
 * The position of a work group in a table of events. In a directory, the processes of a group may have different
 * indexes, and an index can be removed. So the position has an offset in each table that was used lately.
 *
 * In a table that knows none of them, the group begins anew. It skips the events that it has made jobs of, since it
 * remembers these for as long as they are stored. A SQLite bus changes the position and the events together, so there
 * the position is always exact.
 *
 * The group has made no jobs of the events that it passed before a filter widened it. It skips these by their dates.
 *
 * @module
 */
import { hasPassed } from "../../../core/event/headers.ts";
import { compileFilter, FilterTree } from "../../../core/filter/filter.ts";
import { compileSelector } from "../../../core/work/announcements.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import { formatEpochMs } from "../../../platform/time/clock.ts";
import type { EventTable, Row } from "../event_table.ts";
import { formatPosition, locatePosition, type Offset, parsePosition } from "../log.ts";
import { addJobs } from "./backlog.ts";
import type { GroupCursor } from "./group_host.ts";
import { findGroup, listGroups } from "./job_tables.ts";

/** Maximum number of indexes. While the shared one has stalled, each process has its own. */
const MAX_OFFSETS = 100;

/**
 * A position, as one table sees it. Its text is the group's start and the offsets. The start says which of the events
 * that were stored at the group's creation belong to it: all (`-`), none (`CREATED`), or those dated from a time on
 * (`CREATED/SINCE`). Both times are as `toKeyPrefix` returns them.
 */
export class GroupPosition {
  /** The offset in this table. */
  readonly offset: Offset;
  readonly #table: EventTable;
  readonly #start: string;
  readonly #created: string;
  readonly #otherOffsets: readonly string[];
  readonly #group: Partial<GroupCursor>;

  /**
   * Returns the text of a new group's position.
   *
   * @param start the group's start, other than `-`
   * @param since the `SINCE` of that start, if it has one
   */
  static formatInitial(table: EventTable, start: string, since: string | undefined): string {
    const head = table.head();
    if (head.seq === 0) return "-";
    const position = new GroupPosition(table, { position: start });
    const first = since === undefined ? undefined : table.findFirstSeqAfter(since);
    return position.formatWithOffset(first === undefined ? head : { ...position.offset, seq: first - 1 });
  }

  /** @param isExact whether the position is stored in the database of the table */
  constructor(table: EventTable, group: Pick<GroupCursor, "position"> & Partial<GroupCursor>, isExact = false) {
    const [start, ...offsets] = group.position.split(" ");
    const [created, since = created] = start.split("/");
    const ownOffset = offsets.find((text) => {
      if (isExact) return true;
      const offset = parsePosition(text, table.ids);
      // If the table has lost rows, they may be those of events before the group began.
      return locatePosition(table, offset) === offset;
    });
    this.#table = table;
    this.#group = group;
    this.#start = start;
    this.#created = created;
    this.#otherOffsets = offsets.filter((offset) => offset !== ownOffset);
    this.offset = ownOffset === undefined ? this.#createInitialOffset(since) : parsePosition(ownOffset, table.ids);
  }

  #createInitialOffset(since: string): Offset {
    const { epoch, seq: upTo } = this.#table.head();
    return {
      epoch,
      seq: 0,
      selection: { upTo, floor: since === "-" ? undefined : { time: since, seq: 0 } },
    };
  }

  /** Whether an event is before the group's position. */
  hasPassed(id: string): boolean {
    const seq = this.#table.findSeq(id) ?? Infinity;
    return seq <= this.offset.seq || this.excludes(id, seq);
  }

  /**
   * Whether an event predates its filter, or the start of its group. A later copy has an old date, too.
   */
  excludes(id: string, seq: number): boolean {
    const { floor, upTo = 0 } = this.offset.selection ?? {};
    if (seq > upTo) return false;
    if (this.#otherOffsets.length > 0 && this.#predatesFilters(id)) return true;
    if (floor === undefined || this.#table.ids.toKey(id) >= floor.time) return false;
    const { written = 0 } = this.#table.readTimes(id);
    return this.#table.ids.toKeyPrefix(formatEpochMs(written)) <= this.#created;
  }

  /** Whether the group had passed an event before it got any filter that matches the event. */
  #predatesFilters(id: string): boolean {
    const { filters = [], starts = [] } = this.#group;
    const { ids } = this.#table;
    const passed = starts.filter(({ key }) => ids.toKey(id) <= key);
    if (passed.length === 0) return false;
    const topic = ids.parseTopic?.(id) ?? "";
    return filters.filter((filter) => compileFilter(filter)(topic)).every((filter) => {
      const start = passed.find((start) => start.filter === filter);
      return start !== undefined && (this.#table.readTimes(id).written ?? 0) <= start.added;
    });
  }

  /** Returns the text of the position with another offset in this table. */
  formatWithOffset(offset: Offset): string {
    return [this.#start, formatPosition(offset), ...this.#otherOffsets.slice(0, MAX_OFFSETS - 1)].join(" ");
  }
}

// Work groups and prune. Prune keeps the events that a group has not finished: events that have yet to become jobs,
// jobs that have not ended, and dead jobs, which an operator may retry. It removes an expired event, whose job needs
// only its row to end.

/** The reason why a group keeps an event. `waiting` includes the jobs that are running or retrying. */
export interface Hold {
  readonly group: string;
  readonly state: "dead" | "paused" | "waiting";
}

/** Returns the hold on an event; `undefined` if all groups have finished it. Equal holds are the same object. */
export type HoldFinder = (row: Row) => Hold | undefined;

/** The state of a group's job; `NULL` if only the group's position shows whether it has finished the event. */
const FIND_STATE = `SELECT coalesce((SELECT state FROM jobs WHERE name = ?1 AND id = ?2),
  (SELECT 'done' FROM forgotten WHERE name = ?1 AND id = ?2))`;

/**
 * Returns a function that finds the hold on an event, preferably that of a dead job. An event costs one lookup for each
 * group that selects it.
 *
 * @param sql the database of the groups, which must stay open
 * @param table the event table of the groups' bus
 */
export function compileHolds(sql: Sqlite, table: EventTable): HoldFinder {
  const tree = loadGroupTree(sql);
  const finders = new Map<string, HoldFinder>();
  return (row) => {
    let firstHold: Hold | undefined;
    for (const name of [...tree.match(row.topic ?? "")].sort()) {
      const findHold = finders.getOrInsertComputed(name, () => compileGroupHolds(sql, table, name));
      const hold = findHold(row);
      if (hold?.state === "dead") return hold;
      firstHold ??= hold;
    }
    return firstHold;
  };
}

function compileGroupHolds(sql: Sqlite, table: EventTable, name: string): HoldFinder {
  // Read the position before the jobs. An event that becomes a job meanwhile is after it.
  const group = findGroup(sql, name);
  if (group === undefined) return () => undefined;
  const position = new GroupPosition(table, group, sql === table.database);
  const isSelected = compileSelector(group);
  const dead: Hold = { group: name, state: "dead" };
  const pending: Hold = { group: name, state: group.paused ? "paused" : "waiting" };
  return ({ id, topic = "" }) => {
    if (!isSelected(topic)) return undefined;
    const [[state]] = sql.allArrays<[string | null]>(FIND_STATE, name, id);
    if (state === "dead") return dead;
    const isFinished = state === null ? position.hasPassed(id) : ["done", "cancelled", "expired"].includes(state);
    return isFinished ? undefined : pending;
  };
}

/** The last tree of each database, with the definitions that it was built from. */
const groupTrees = new WeakMap<Sqlite, { readonly definitions: string | null; readonly tree: FilterTree<string> }>();

/** Returns the names of the groups by their current filters. Prune asks for each batch, and they rarely change. */
function loadGroupTree(sql: Sqlite): FilterTree<string> {
  return sql.withSnapshot(() => {
    const [[definitions]] = sql.allArrays<[string | null]>("SELECT group_concat(name || definition) FROM groups");
    const last = groupTrees.get(sql);
    if (last?.definitions === definitions) return last.tree;
    const tree = new FilterTree<string>();
    for (const { name, filters } of listGroups(sql)) {
      for (const filter of filters) tree.add(filter, name);
    }
    groupTrees.set(sql, { definitions, tree });
    return tree;
  });
}

/** Makes jobs of the expired ones among some events that prune is about to remove. Call it in a transaction. */
export function addExpiredJobs(sql: Sqlite, table: EventTable, rows: readonly Row[]): void {
  const events = rows.filter(({ expires }) => hasPassed(expires))
    .map((row) => ({ ...row, topic: row.topic ?? "", time: table.ids.parseTime(row.id) }));
  if (events.length === 0) return;
  const tree = loadGroupTree(sql);
  const names = new Set(events.flatMap(({ topic }) => [...tree.match(topic)]));
  for (const group of [...names].flatMap((name) => findGroup(sql, name) ?? [])) {
    const position = new GroupPosition(table, group, sql === table.database);
    addJobs(sql, group, events.filter(({ id }) => !position.hasPassed(id)));
  }
}
