/**
 * The rules that decide which limits apply to an event, and the stored events of each rule.
 *
 * The first rule that matches a topic applies to it. So the rules divide the topics, and the table can count and read
 * the events of one rule without those of the others.
 *
 * @module
 */
import { compileFilters, filterCovers, toFilterList } from "../../../core/filter/filter.ts";
import type { Counts, EventTable, Row, RowQuery } from "../event_table.ts";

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
  /** Maximum number of events of each topic. Its rule cannot have `keep` or `maxBytes`, which topics share. */
  readonly keepPerTopic?: number;
  /** Maximum bytes of the payloads of each topic. Its rule cannot have `keep` or `maxBytes`. */
  readonly maxBytesPerTopic?: number;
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
export interface Rule extends Omit<PruneLimits, "keepPerTopic" | "maxBytesPerTopic"> {
  readonly filters: readonly string[];
  /** Whether `keep` and `maxBytes` apply to each topic by itself. */
  readonly isPerTopic: boolean;
}

/** Number of events that are read from the table and removed at once. */
export const PRUNE_BATCH_SIZE = 256;

/** Each page of rows takes a search in each topic of a rule. Larger pages bound the searches for each row to this. */
const MAX_SEARCHES_PER_ROW = 16;

/** Number of topics that are counted at once, in a few milliseconds. */
const TOPICS_PER_PAGE = 2048;

/** Whether a rule can remove events. */
export function hasLimit({ olderThanMs, keep, maxBytes, keepPerTopic, maxBytesPerTopic }: PruneLimits): boolean {
  return (olderThanMs ?? keep ?? maxBytes ?? keepPerTopic ?? maxBytesPerTopic) !== undefined;
}

/**
 * Returns the rules of a policy in their order.
 *
 * @throws {FilterError} If a filter is invalid.
 * @throws {RangeError} If a rule can never apply, or has both shared limits and limits per topic.
 */
export function listRules(policy: PrunePolicy): Rule[] {
  const rules: Rule[] = [];
  for (const rule of [...policy.rules ?? [], ...hasLimit(policy) ? [policy] : []]) {
    const { filter = ">", olderThanMs, keepPerTopic, maxBytesPerTopic, keepLatest } = rule;
    const filters = toFilterList(filter);
    const createError = (reason: string) =>
      new RangeError(`cannot use the rule for ${JSON.stringify(filters.join(" "))}: ${reason}`);
    const earlier = rules.flatMap(({ filters }) => filters);
    if (filters.length > 0 && filters.every((narrow) => earlier.some((wide) => filterCovers(wide, narrow)))) {
      throw createError("earlier rules match all of its events; put it before them, or join their limits in one rule");
    }
    const isPerTopic = (keepPerTopic ?? maxBytesPerTopic) !== undefined;
    if (isPerTopic && (rule.keep ?? rule.maxBytes) !== undefined) {
      throw createError(
        "with keep or max-bytes, one topic could still push out the others; use keep-per-topic and max-bytes-per-topic",
      );
    }
    const { keep = keepPerTopic, maxBytes = maxBytesPerTopic } = rule;
    rules.push({ filters, olderThanMs, keep, maxBytes, keepLatest, isPerTopic });
  }
  return rules;
}

type TableEnd = ReturnType<EventTable["readEnd"]>;

/** The topics of a {@linkcode RuleEvents}, and their counts. */
interface Selection extends Counts {
  readonly applies: (topic: string) => boolean;
  /** The ids of the topics; `undefined` if it is faster to read the rows of all topics. */
  readonly topicIds?: readonly number[];
  /** Whether they are all topics of the table. */
  readonly areAll?: boolean;
  /** Number of rows that will probably be read. */
  readonly expectedRows?: number;
}

/** Events that share the limits of a rule, as a table had them at one moment. */
export class RuleEvents {
  readonly limits: PruneLimits;
  readonly selection: Selection;
  readonly #table: EventTable;
  readonly #end: TableEnd;

  private constructor(table: EventTable, end: TableEnd, limits: PruneLimits, selection: Selection) {
    this.#table = table;
    this.#end = end;
    this.limits = limits;
    this.selection = selection;
  }

  /**
   * Counts the events of a rule. Call it in a snapshot of the table.
   *
   * @param earlier the rules before it
   * @param afterBatch is awaited after each batch of topics
   * @returns one group. With limits per topic, one for each topic above them, and one for the age of the other topics
   */
  static async count(
    table: EventTable,
    rule: Rule,
    earlier: readonly Rule[],
    afterBatch: () => unknown,
  ): Promise<RuleEvents[]> {
    const { filters, olderThanMs, keep = Infinity, maxBytes = Infinity, isPerTopic } = rule;
    const matches = compileFilters(filters);
    const matchesEarlierRule = compileFilters(earlier.flatMap(({ filters }) => filters));
    const end = table.readEnd();
    const fullTopics = new Map<string, RuleEvents>();
    const applies = (topic: string) => matches(topic) && !matchesEarlierRule(topic) && !fullTopics.has(topic);
    if (isPerTopic) {
      for (const topics of table.countTopics(TOPICS_PER_PAGE, { events: keep, bytes: maxBytes })) {
        for (const { id, topic, events, bytes } of topics.filter(({ topic }) => applies(topic))) {
          const expectedRows = 1 + Math.ceil(Math.max(events - keep, events * (1 - maxBytes / (bytes || 1))));
          const isThisTopic = (other: string) => other === topic;
          const selection = { events, bytes, applies: isThisTopic, topicIds: [id], expectedRows };
          fullTopics.set(topic, new RuleEvents(table, end, rule, selection));
        }
        await afterBatch();
      }
      if (olderThanMs === undefined) return [...fullTopics.values()];
    }
    const totals = table.readTotals();
    let selection: Selection = { ...totals, applies, areAll: true };
    if (earlier.length > 0 || !filters.includes(">") || fullTopics.size > 0) {
      const ids: number[] = [];
      let [events, bytes] = [0, 0];
      for (const topics of table.countTopics(TOPICS_PER_PAGE)) {
        for (const counts of topics.filter(({ topic }) => applies(topic))) {
          ids.push(counts.id);
          events += counts.events;
          bytes += counts.bytes;
        }
        await afterBatch();
      }
      selection = { events, bytes, applies, topicIds: ids.length <= totals.events - events ? ids : undefined };
    }
    return [...fullTopics.values(), new RuleEvents(table, end, isPerTopic ? { olderThanMs } : rule, selection)];
  }

  /** Returns the events after a key, by date and in pages. */
  readByDate(key: string): Iterable<Row[]> {
    if (key > this.#end.maxKey) return [];
    return this.#readPages((last, query) => {
      const after = last?.key ?? key;
      return after === "" && query.topics?.length === 1
        ? this.#table.readOldest(query.topics[0], query)
        : this.#table.readAfterKey(after, query);
    });
  }

  /** Returns the events in order of arrival, in pages. */
  readByArrival(): Generator<Row[]> {
    return this.#readPages((last, query) => this.#table.readAfterSeq(last?.seq ?? 0, query));
  }

  *#readPages(read: (last: Row | undefined, query: RowQuery) => Row[]): Generator<Row[]> {
    const { topicIds: topics, applies, expectedRows = Infinity } = this.selection;
    const maxLimit = Math.max(PRUNE_BATCH_SIZE, Math.ceil((topics?.length ?? 0) / MAX_SEARCHES_PER_ROW));
    const query = { filters: [">"], topics, upTo: this.#end.upTo, removedAfter: Number.MAX_SAFE_INTEGER };
    let limit = Math.min(expectedRows, maxLimit);
    let last: Row | undefined;
    do {
      const rows = read(last, { ...query, limit });
      yield rows.filter(({ topic }) => topic !== undefined && applies(topic));
      last = rows[limit - 1];
      limit = Math.min(2 * limit, maxLimit);
    } while (last !== undefined);
  }
}
