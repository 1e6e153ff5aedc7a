/**
 * The rules that decide which limits apply to an event, and the stored events of each rule.
 *
 * The first rule that matches a topic applies to it. So the rules divide the topics, and the table can count and read
 * the events of one rule without those of the others.
 *
 * @module
 */
import { compileFilters, filterCovers, toFilterList } from "../../../core/filter/filter.ts";
import type { EventTable, Row, RowQuery } from "../event_table.ts";

/** Limits of a bus. An event over any of them is removed, unless it is the retained one of its topic. */
export interface PruneLimits {
  /**
   * Maximum age of an event in milliseconds. Both its date and the time when it was written to this bus must be older.
   * So a new copy of an old event stays.
   */
  readonly olderThanMs?: number;
  /** Maximum number of events. The newest stay. */
  readonly keep?: number;
  /** Maximum bytes of all payloads together. The newest events stay. */
  readonly maxBytes?: number;
  /** Whether the last event of each topic stays, even beyond the limits. `@default {false}` */
  readonly keepLatest?: boolean;
}

/** Limits for some topics. They count only the events to which the rule applies. Without a limit, these all stay. */
export interface PruneRule extends PruneLimits {
  /** One filter or several. `@default {">"}` */
  readonly filter?: string | readonly string[];
}

/** One rule, or several. The first rule that matches an event applies, and an event that no rule matches stays. */
export interface PrunePolicy extends PruneRule {
  /** Rules in their order. Limits beside this list are one more rule, after these. */
  readonly rules?: readonly PruneRule[];
}

/** A rule whose filters have been checked. */
export interface Rule extends PruneLimits {
  readonly filters: readonly string[];
}

/** Number of events that are read from the table and removed at once. */
export const PRUNE_BATCH_SIZE = 256;

/** Each page of rows takes a search in each topic of a rule. Larger pages bound the searches for each row to this. */
const MAX_SEARCHES_PER_ROW = 16;

/** Whether a rule can remove events. */
export function hasLimit({ olderThanMs, keep, maxBytes }: PruneLimits): boolean {
  return (olderThanMs ?? keep ?? maxBytes) !== undefined;
}

/**
 * Returns the rules of a policy in their order.
 *
 * @throws {FilterError} If a filter is invalid.
 * @throws {RangeError} If a rule can never apply.
 */
export function listRules(policy: PrunePolicy): Rule[] {
  const rules: Rule[] = [];
  for (const rule of [...policy.rules ?? [], ...hasLimit(policy) ? [policy] : []]) {
    const { filter = ">", olderThanMs, keep, maxBytes, keepLatest } = rule;
    const filters = toFilterList(filter);
    const earlier = rules.flatMap(({ filters }) => filters);
    if (filters.length > 0 && filters.every((narrow) => earlier.some((wide) => filterCovers(wide, narrow)))) {
      throw new RangeError(
        `cannot use the rule for ${JSON.stringify(filters.join(" "))}: earlier rules match all of its events; ` +
          "put it before them, or join their limits in one rule",
      );
    }
    rules.push({ filters, olderThanMs, keep, maxBytes, keepLatest });
  }
  return rules;
}

/** The events to which one rule applies, as a table had them at one moment. */
export class RuleEvents {
  /** Their number. */
  events = 0;
  /** Bytes of their payloads. */
  bytes = 0;
  /** Whether they are all events of the table. */
  areAll = false;
  readonly #table: EventTable;
  readonly #upTo: number;
  readonly #applies: (topic: string) => boolean;
  /** The ids of their topics; `undefined` if it is faster to read the rows of all topics. */
  #topicIds: number[] | undefined;

  private constructor(table: EventTable, upTo: number, applies: (topic: string) => boolean) {
    this.#table = table;
    this.#upTo = upTo;
    this.#applies = applies;
  }

  /**
   * Counts the events of a rule. Call it in a snapshot of the table.
   *
   * @param earlier the rules before it
   * @param afterBatch is awaited after each batch of topics
   */
  static async count(
    table: EventTable,
    rule: Rule,
    earlier: readonly Rule[],
    afterBatch: () => unknown,
  ): Promise<RuleEvents> {
    const matches = compileFilters(rule.filters);
    const matchesEarlierRule = compileFilters(earlier.flatMap(({ filters }) => filters));
    const totals = table.readTotals();
    const ruleEvents = new RuleEvents(table, totals.upTo, (topic) => matches(topic) && !matchesEarlierRule(topic));
    if (earlier.length === 0 && rule.filters.includes(">")) {
      ruleEvents.areAll = true;
      ruleEvents.events = totals.events;
      ruleEvents.bytes = totals.bytes;
      return ruleEvents;
    }
    const ids: number[] = [];
    for (const topics of table.countTopics(PRUNE_BATCH_SIZE)) {
      for (const { id, topic, events, bytes } of topics) {
        if (!ruleEvents.#applies(topic)) continue;
        ids.push(id);
        ruleEvents.events += events;
        ruleEvents.bytes += bytes;
      }
      await afterBatch();
    }
    if (ids.length <= totals.events - ruleEvents.events) ruleEvents.#topicIds = ids;
    return ruleEvents;
  }

  /** Returns the events after a key, by date and in pages. */
  readByDate(key: string): Generator<Row[]> {
    return this.#readPages((last, query) => this.#table.readAfterKey(last?.key ?? key, query));
  }

  /** Returns the events in order of arrival, in pages. */
  readByArrival(): Generator<Row[]> {
    return this.#readPages((last, query) => this.#table.readAfterSeq(last?.seq ?? 0, query));
  }

  *#readPages(read: (last: Row | undefined, query: RowQuery) => Row[]): Generator<Row[]> {
    const topics = this.#topicIds;
    const limit = Math.max(PRUNE_BATCH_SIZE, Math.ceil((topics?.length ?? 0) / MAX_SEARCHES_PER_ROW));
    const query = { filters: [">"], topics, upTo: this.#upTo, removedAfter: Number.MAX_SAFE_INTEGER, limit };
    let last: Row | undefined;
    do {
      const rows = read(last, query);
      yield rows.filter(({ topic }) => topic !== undefined && this.#applies(topic));
      last = rows[limit - 1];
    } while (last !== undefined);
  }
}
