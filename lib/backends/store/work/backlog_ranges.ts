/**
 * Counts and lists the backlog of a group in ranges. A dashboard asks again and again, while most of a long backlog
 * stays the same. So the totals of each range are remembered, until one of its events is removed, expires, or becomes a
 * job ahead of the group's position.
 *
 * @module
 */
import { compareByTime } from "../../../core/event/event.ts";
import { hasPassed } from "../../../core/event/headers.ts";
import { compileSelector } from "../../../core/work/announcements.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { BoundedMap } from "../../../platform/runtime/bounded_map.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import { findKnownIds } from "./backlog.ts";
import type { BacklogEvent, GroupCursor, GroupHost, IdPage } from "./group_host.ts";

/** Number of groups whose ranges are remembered. */
const MAX_GROUPS = 1000;

/** Number of events from which a range is dense. After any other, a page skips the log of other topics more cheaply. */
const MIN_DENSE_EVENTS = 32;

/** The totals of a range of the backlog. */
export interface BacklogRange extends Pick<IdPage, "position" | "isLast" | "nextExpiry"> {
  /** The position before the range, and whether the range before it was dense. */
  readonly start: { readonly position: string; readonly isDense: boolean };
  readonly waiting: number;
  readonly expired: number;
  /** The times of the oldest and the newest waiting event. */
  readonly oldest: string | undefined;
  readonly newest: string | undefined;
  /** The events of the range, including those that have become jobs. */
  readonly ids: IdSpan;
  /** The result of {@linkcode sumKnown} for them. */
  readonly known: number;
}

/** Some ids: their number, and two texts between which they all lie. */
interface IdSpan {
  readonly count: number;
  readonly low: string;
  readonly high: string;
}

/** A group, as one snapshot has shown it. */
export interface BacklogView {
  readonly sql: Sqlite;
  readonly group: GroupCursor;
  /** The number of the last job. Later ones still count as events of the backlog. */
  readonly lastJob: number;
}

/** The backlogs of the groups of one bus. */
export class BacklogRanges {
  readonly #host: GroupHost;
  /** The ranges of each group's last count, by their starts, and the state of the group and the log that they need. */
  readonly #counted = new BoundedMap<string, { state: string; ranges: Map<string, BacklogRange> }>(MAX_GROUPS);
  /** The waiting events of the ranges that a listing has read. Those are at the ends of a backlog. */
  readonly #listedIds = new WeakMap<BacklogRange, readonly string[]>();

  constructor(host: GroupHost) {
    this.#host = host;
  }

  /** Returns the totals of all ranges, in their order. */
  async count(view: BacklogView): Promise<BacklogRange[]> {
    const { group } = view;
    const logState = this.#host.describeLogAfter?.(group);
    const state = JSON.stringify([logState, group.filters, group.starts]);
    const last = this.#counted.get(group.name);
    const ranges: BacklogRange[] = [];
    for (let start = { position: group.position, isDense: false };;) {
      const remembered = last?.state === state ? last.ranges.get(start.position) : undefined;
      const range = remembered && isCurrent(view, remembered) ? remembered : this.#readRange(view, start)?.range;
      if (range !== undefined) {
        ranges.push(range);
        start = { position: range.position, isDense: range.ids.count >= MIN_DENSE_EVENTS };
        if (range.isLast) break;
      } else if (this.#host.needsUpdate) await this.#host.update();
      else break;
      if (isTurnOver()) await waitForTurn();
    }
    const complete = new Map(ranges.flatMap((range) => range.isLast ? [] : [[range.start.position, range]]));
    if (logState !== undefined && complete.size > 0) this.#counted.set(group.name, { state, ranges: complete });
    else this.#counted.delete(group.name);
    return ranges;
  }

  /** Returns the oldest or the newest waiting events, in that order. It reads only the ranges that may have them. */
  async listWaiting(view: BacklogView, limit: number, order: "oldest" | "newest"): Promise<BacklogEvent[]> {
    const sign = order === "oldest" ? 1 : -1;
    const compare = (a = "", b = "") => a === b ? 0 : a < b ? -sign : sign;
    const ranges = (await this.count(view)).filter(({ waiting }) => waiting > 0);
    let found: BacklogEvent[] = [];
    for (const range of ranges.sort((a, b) => compare(a[order], b[order]))) {
      if (found.length === limit && compare(range[order], found.at(-1)?.time) > 0) break;
      const ids = this.#listedIds.get(range) ?? this.#readRange(view, range.start)?.waitingIds ?? [];
      this.#listedIds.set(range, ids);
      const events = (order === "oldest" ? ids : ids.toReversed()).slice(0, limit)
        .flatMap((id) => this.#host.findBacklogEvent(view.group, id) ?? []);
      found = [...found, ...events].sort((a, b) => sign * compareByTime(a, b)).slice(0, limit);
      if (isTurnOver()) await waitForTurn();
    }
    return found;
  }

  /** Forgets a group that is deleted. Its successor may have the same position and filters. */
  forget(name: string): void {
    this.#counted.delete(name);
  }

  #readRange(view: BacklogView, start: BacklogRange["start"]) {
    const cursor = { ...view.group, position: start.position };
    const page = (start.isDense ? this.#host.readNextIds?.(cursor) : undefined) ?? this.#readPageIds(cursor);
    if (page === undefined) return undefined;
    const { live, expired, ...end } = page;
    const all = [...live, ...expired];
    const ids = toIdSpan(all);
    // The checksum comes first, so that it does not vouch for a job that is made between the two queries.
    const known = sumKnown(view, ids);
    const knownIds = known === 0 ? new Set() : findKnownIds(view.sql, cursor.name, all, view.lastJob);
    const waitingIds = live.filter((id) => !knownIds.has(id));
    const [oldest, newest] = [waitingIds.at(0), waitingIds.at(-1)]
      .map((id) => id && this.#host.findBacklogEvent(cursor, id)?.time);
    const totals = { waiting: waitingIds.length, expired: expired.filter((id) => !knownIds.has(id)).length };
    return { range: { ...end, ...totals, start, oldest, newest, ids, known }, waitingIds };
  }

  #readPageIds(cursor: GroupCursor): IdPage | undefined {
    const page = this.#host.readNextPage(cursor);
    if (page === undefined) return undefined;
    const isSelected = compileSelector(cursor);
    const events = page.events.filter(({ topic }) => isSelected(topic)).sort(compareByTime);
    const { live = [], expired = [] } = Object.groupBy(
      events,
      ({ expires }) => hasPassed(expires) ? "expired" : "live",
    );
    return {
      live: live.map(({ id }) => id),
      expired: expired.map(({ id }) => id),
      nextExpiry: Math.min(...live.map(({ expires }) => expires ?? Infinity)),
      position: page.position,
      isLast: page.isLast,
    };
  }
}

/** Whether the totals of a range still hold. An expired event leaves no tombstone, so its range is always read. */
function isCurrent(view: BacklogView, { expired, nextExpiry, ids, known }: BacklogRange): boolean {
  return expired === 0 && !hasPassed(nextExpiry) && sumKnown(view, ids) === known;
}

function toIdSpan(ids: readonly string[]): IdSpan {
  const sorted = ids.toSorted();
  // SQLite and JavaScript agree only on the order of ASCII.
  const [low, high] = [sorted.at(0), sorted.at(-1)].map((id = "") => id.replace(/[^ -~].*/s, ""));
  return { count: ids.length, low, high };
}

/**
 * Returns a checksum of the jobs, and the forgotten ones, whose ids lie in a span. Usually there are none, and it is 0.
 * It adds up the numbers of the jobs, which no other group has. The span of a late event may have millions of jobs,
 * so the result is `NaN` once the sum would cost more than a lookup of each id.
 */
function sumKnown({ sql, group, lastJob }: BacklogView, { count, low, high }: IdSpan): number {
  if (count === 0) return 0;
  const inSpan = "WHERE name = ?1 AND id BETWEEN ?2 AND ?3 || x'ff'";
  const query = `SELECT count(*), total(number) FROM (SELECT number FROM jobs ${inSpan} AND +number <= ?4
    UNION ALL SELECT 1 FROM forgotten ${inSpan} LIMIT ?5 + 1)`;
  const [[known, sum]] = sql.allArrays<[number, number]>(query, group.name, low, high, lastJob, 2 * count);
  return known > 2 * count ? NaN : sum;
}
