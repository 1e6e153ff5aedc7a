/**
 * Counts the events that have arrived since the last run of retention, to decide whether the next run can wait. To
 * remove one event writes about as much as to remove fifty.
 *
 * @module
 */
import { compileFilters } from "../../../core/filter/filter.ts";
import { type EventTable, type Row, ROWS_PER_PAGE } from "../event_table.ts";
import type { Counts } from "../summaries.ts";
import { readPage } from "../table_pages.ts";
import { exceedsLimits, type Rule } from "./rules.ts";

/** The new events of one rule. */
interface RuleArrivals {
  readonly rule: Rule;
  readonly matches: (topic: string) => boolean;
  /** The counts under the key 0. With limits per topic, those of each topic by its id. */
  readonly quotas: Map<number, Counts>;
}

/** Counts the new events of one bus, for each quota. */
export class ArrivalCounter {
  readonly #rules: readonly RuleArrivals[];
  readonly #batchShare: number;
  /** The end of the rows that have been counted. */
  #counted: { readonly table: EventTable; readonly seq: number } | undefined;

  /** @param batchShare the share of a limit above which new events are a batch */
  constructor(rules: readonly Rule[], batchShare: number) {
    this.#rules = rules.map((rule) => ({ rule, matches: compileFilters(rule.filters), quotas: new Map() }));
    this.#batchShare = batchShare;
  }

  /** Counts the events that a table has gained since the last call. Returns whether a quota may have a batch now. */
  detectBatch(table: EventTable): boolean {
    const last = this.#counted;
    const { seq } = this.#counted = { table, seq: table.head().seq };
    // A busy bus has its batch without counting.
    if (last?.table !== table || seq - last.seq > ROWS_PER_PAGE) return true;
    if (seq === last.seq) return false;
    const query = { filters: [">"], upTo: seq, removedAfter: seq, limit: ROWS_PER_PAGE };
    return readPage(table, "afterSeq", last.seq, query).some((row) => this.#count(row));
  }

  /** Begins the next batch. */
  reset(): void {
    for (const { quotas } of this.#rules) quotas.clear();
  }

  /** Counts an event, and returns whether its quota has a batch. */
  #count({ topic, topicId, size }: Row): boolean {
    const arrivals = this.#rules.find(({ matches }) => topic !== undefined && matches(topic));
    if (arrivals === undefined) return false;
    const { rule, quotas } = arrivals;
    const key = rule.isPerTopic ? topicId : 0;
    const before = quotas.get(key) ?? { events: 0, size: 0 };
    const counts = { events: before.events + 1, size: before.size + size };
    quotas.set(key, counts);
    return exceedsLimits(rule, { events: counts.events / this.#batchShare, size: counts.size / this.#batchShare });
  }
}
