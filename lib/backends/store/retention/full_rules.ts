/**
 * Finds the rules for which retention cannot make room, since work groups hold their events.
 *
 * The event of an unfinished job stays beyond all limits, so one old dead job keeps a bus above its limit for ever.
 * That must not stop publishers. A rule is full only once the held events beyond its limit exceed that limit by
 * themselves.
 * The rule then has about twice its limit.
 *
 * @module
 */
import { compileFilters } from "../../../core/filter/filter.ts";
import { quoteShellWord } from "../../../platform/encoding/printable.ts";
import type { EventTable, Row } from "../event_table.ts";
import type { Counts } from "../summaries.ts";
import type { Hold } from "../work/group_position.ts";
import type { Quota, Rule, RuleEvents } from "./rules.ts";

/** Time that a group has for a job before its event counts as held, in milliseconds. A dead job counts at once. */
export const GRACE_MS = 10_000;

/** A quota in which retention cannot make room. */
export interface FullQuota {
  readonly rule: Rule;
  /** The topic, if the rule limits each topic by itself. */
  readonly topic: string | undefined;
  /** The limit that the held events exceed, as `--retention` takes it, such as `keep=100`. */
  readonly limit: string;
  /** The jobs that hold the most events. */
  readonly hold: Hold;
}

/** Counts the events of a rule that work groups hold beyond its limits, during one run. */
export class HeldEvents {
  readonly fullQuotas: FullQuota[] = [];
  readonly #table: EventTable;
  readonly #events: RuleEvents;
  readonly #counts = new Map<Quota, Counts & { readonly eventsByHold: Map<Hold, number> }>();
  readonly #holdsByTopic = new Map<number, Hold>();

  constructor(table: EventTable, events: RuleEvents) {
    this.#table = table;
    this.#events = events;
  }

  /** Counts the event of an unfinished job, unless a worker may be about to finish it. */
  addJob(row: Row, hold: Hold): void {
    const quota = this.#findOpenQuota(row);
    if (quota === undefined) return;
    if (hold.state !== "dead" && Date.now() - (this.#table.readTimes(row.id).arrived ?? Infinity) < GRACE_MS) return;
    this.#holdsByTopic.set(row.topicId, hold);
    this.#add(quota, row, hold);
  }

  /** Counts an event that stays to hide an older one of its topic, if a job holds that one. */
  addHiding(row: Row): void {
    const [quota, hold] = [this.#findOpenQuota(row), this.#holdsByTopic.get(row.topicId)];
    if (quota !== undefined && hold !== undefined) this.#add(quota, row, hold);
  }

  /** Returns the quota of an event, unless that is full already, or has only a limit of age. */
  #findOpenQuota(row: Row): Quota | undefined {
    const { keep, maxBytes } = this.#events.rule;
    const quota = (keep ?? maxBytes) === undefined ? undefined : this.#events.findQuota(row);
    const counts = quota && this.#counts.get(quota);
    return counts !== undefined && this.#events.exceeds(counts) ? undefined : quota;
  }

  #add(quota: Quota, row: Row, hold: Hold): void {
    const counts = this.#counts.getOrInsertComputed(
      quota,
      () => ({ events: 0, size: 0, eventsByHold: new Map<Hold, number>() }),
    );
    counts.events++;
    counts.size += row.size;
    counts.eventsByHold.set(hold, (counts.eventsByHold.get(hold) ?? 0) + 1);
    if (!this.#events.exceeds(counts)) return;

    const { rule } = this.#events;
    const [[mainHold]] = [...counts.eventsByHold].sort(([, a], [, b]) => b - a);
    this.fullQuotas.push({
      rule,
      topic: rule.isPerTopic ? row.topic : undefined,
      limit: formatExceededLimit(rule, counts),
      hold: mainHold,
    });
  }
}

/** Returns the limit of a rule that some events exceed, as `--retention` takes it. */
export function formatExceededLimit({ keep, maxBytes, isPerTopic }: Rule, { events }: Counts): string {
  const [name, value] = events > (keep ?? Infinity) ? ["keep", keep] : ["max-bytes", maxBytes];
  return `${name}${isPerTopic ? "-per-topic" : ""}=${value}`;
}

/** Returns a function that finds the full quota of a topic. Only the first rule that matches a topic applies to it. */
export function compileFullQuotas(
  rules: readonly Rule[],
  fullQuotas: readonly FullQuota[],
): (topic: string) => FullQuota | undefined {
  const compiled = rules.map((rule) => ({
    matches: compileFilters(rule.filters),
    byTopic: new Map(fullQuotas.filter((quota) => quota.rule === rule).map((quota) => [quota.topic, quota])),
  }));
  return (topic) => {
    const { byTopic } = compiled.find(({ matches }) => matches(topic)) ?? {};
    return byTopic?.get(undefined) ?? byTopic?.get(topic);
  };
}

/** Returns the reason for a refused client. It names no group and no topic, since the client may not know them. */
export function formatRefusal({ limit }: FullQuota): string {
  return `the retention limit ${limit} is reached, and jobs prevent pruning; retry later, or ask the operator`;
}

/** Returns the warning for the operator, with the commands that make room. */
export function formatWarning({ rule, topic, limit, hold: { group, state } }: FullQuota, busName: string): string {
  const bus = quoteShellWord(busName);
  const command = (action: string) => `"ollie jobs ${action} -g ${group} ${bus}"`;
  const [jobs, remedy] = {
    dead: ["dead jobs of the group", `run ${command("retry")} or ${command("drop")}`],
    paused: ["waiting jobs of the paused group", `run ${command("resume")}`],
    waiting: [
      "waiting jobs of the group",
      `start more workers; if "ollie jobs ${bus}" shows no worker for a filter whose jobs you do not need, ` +
      `run ${command("remove-filter -e FILTER")}`,
    ],
  }[state];
  const ruleName = [...rule.filters.map((filter) => `topic=${filter}`), limit].join();
  const topics = topic === undefined ? "its topics" : JSON.stringify(topic);
  return `${busName}: the retention rule ${ruleName} has reached its limit, so restricted users cannot publish ` +
    `on ${topics}: ${jobs} ${group} prevent pruning; ${remedy}`;
}
