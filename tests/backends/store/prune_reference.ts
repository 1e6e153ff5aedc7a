/** A plain reference for the events that a prune removes, with arrays in place of pages and summaries. */
import type { PruneRule } from "../../../mod.ts";

/** An event as the reference knows it. Its times are in milliseconds since 1970. */
export interface ModelEvent {
  readonly id: string;
  readonly topic: string;
  readonly date: number;
  readonly writtenAt: number;
  readonly arrivedAt: number;
  readonly expiresAt: number;
  readonly size: number;
  readonly isRetained: boolean;
}

/** A rule, and the topics that its filter matches. */
export interface ModelRule extends PruneRule {
  readonly pattern: RegExp;
}

/** Returns the bytes that some events count. */
export function sumSizes(events: readonly ModelEvent[]): number {
  return events.reduce((sum, { size }) => sum + size, 0);
}

/** Returns some events with the oldest first. */
export function sortByDate(events: readonly ModelEvent[]): ModelEvent[] {
  return events.toSorted((a, b) => a.date - b.date);
}

/** One prune. An event that is dated in the future must be alone in its topic, and an expired one not retained. */
export class ReferencePrune {
  /** The stored events, in order of arrival. */
  stored: readonly ModelEvent[];
  /** The numbers of events that stay for a reason which the result of a prune reports. */
  readonly spared = { retained: 0, latest: 0 };
  readonly #now: number;

  constructor(stored: readonly ModelEvent[], now: number) {
    this.stored = stored;
    this.#now = now;
  }

  /** Removes the expired events, except for one that hides an older value of its topic. */
  removeExpired(): void {
    const isHiding = (event: ModelEvent) =>
      this.#isLatest(event) && this.#listTopic(event).some((other) => !this.#hasExpired(other));
    this.stored = this.stored.filter((event) => !this.#hasExpired(event) || isHiding(event));
  }

  /** Removes the events that are beyond the limits of the first rule for their topic. */
  applyRules(rules: readonly ModelRule[]): void {
    for (const rule of rules) {
      const { keep = rule.keepPerTopic, maxBytes = rule.maxBytesPerTopic, olderThanMs } = rule;
      if ((keep ?? maxBytes ?? olderThanMs) === undefined) continue;
      const isErasure = rule.keep === 0 && rule.filter !== undefined && !rule.keepLatest;
      const isPerTopic = (rule.keepPerTopic ?? rule.maxBytesPerTopic) !== undefined;
      const events = this.stored.filter(({ topic }) => rules.find(({ pattern }) => pattern.test(topic)) === rule);
      const limits = { ...rule, keep, maxBytes: isErasure ? 0 : maxBytes };
      const quotas = Map.groupBy(events, ({ topic }) => isPerTopic ? topic : "").values().map((quota) => {
        // Events dated in the future count in order of arrival, and push out none of the others.
        const byDate = this.#findExcess(sortByDate(quota.filter((event) => !this.#isAhead(event))), limits);
        const ahead = this.#findExcess(quota.some((event) => this.#isAhead(event)) ? quota : [], limits);
        const excess = [...byDate.excess, ...ahead.excess.filter((event) => this.#isAhead(event))];
        return { quota, excess, missingBytes: Math.max(byDate.missingBytes, ahead.missingBytes) };
      }).toArray();
      const beyond = new Set(quotas.flatMap(({ excess }) => excess));
      for (const event of this.#findOld(events, beyond, olderThanMs)) beyond.add(event);
      for (const { quota, missingBytes } of quotas) {
        this.#remove(sortByDate(quota.filter((event) => beyond.has(event))), rule, missingBytes);
      }
    }
  }

  /** Returns the first events that exceed the limits, and the bytes by which the states of topics alone do. */
  #findExcess(events: readonly ModelEvent[], rule: PruneRule): { excess: ModelEvent[]; missingBytes: number } {
    const { keep = Infinity, maxBytes = Infinity } = rule;
    const [excess, held]: ModelEvent[][] = [[], []];
    for (const [at, event] of events.entries()) {
      const rest = events.slice(at);
      const count = rest.filter((event) => !this.#hasExpired(event)).length;
      if (count <= keep && sumSizes([...held, ...rest]) <= maxBytes) break;
      excess.push(event);
      const hidesHeld = this.#isLatest(event) && held.some(({ topic }) => topic === event.topic);
      if (hidesHeld || this.#isState(event, rule)) held.push(event);
    }
    return { excess, missingBytes: sumSizes(held) - maxBytes };
  }

  /** Returns the events that are too old. One dated in the future is so if a later arrival is. */
  #findOld(events: readonly ModelEvent[], excess: ReadonlySet<ModelEvent>, olderThanMs = Infinity): ModelEvent[] {
    const isOld = (time: number) => this.#now - time > olderThanMs;
    const lastOld = events.findLastIndex((event) => isOld(event.date) && isOld(event.arrivedAt) && !excess.has(event));
    return events.filter((event, at) =>
      this.#isAhead(event) ? isOld(event.writtenAt) || at < lastOld : isOld(event.date) && isOld(event.writtenAt)
    );
  }

  /** Removes some events in their order. The state of a topic goes only while bytes are missing. */
  #remove(events: readonly ModelEvent[], rule: PruneRule, missingBytes: number): void {
    for (const event of events.filter((event) => !this.#hasExpired(event))) {
      const others = this.#listTopic(event).filter((other) => other !== event);
      const isState = this.#isState(event, rule);
      const isSpared = isState && missingBytes <= 0;
      // The latest event of a topic can go once its retained one has.
      const freed = rule.keepLatest || this.#isLatest(event) ? [event] : [event, ...others.slice(-1)];
      if (isState) missingBytes -= sumSizes(freed);
      if (isSpared || (this.#isLastRetained(event) && others.some(({ isRetained }) => isRetained))) {
        if (!(rule.keepLatest && this.#isLatest(event))) this.spared.retained++;
      } else if (this.#isLatest(event) && others.some((other) => !this.#hasExpired(other))) this.spared.latest++;
      else this.stored = this.stored.filter((other) => other !== event);
    }
  }

  #listTopic({ topic }: ModelEvent): ModelEvent[] {
    return sortByDate(this.stored.filter((event) => event.topic === topic));
  }

  #isState(event: ModelEvent, { keepLatest = false }: PruneRule): boolean {
    return !this.#hasExpired(event) && (this.#isLastRetained(event) || (keepLatest && this.#isLatest(event)));
  }

  #isLatest(event: ModelEvent): boolean {
    return this.#listTopic(event).at(-1) === event;
  }

  #isLastRetained(event: ModelEvent): boolean {
    return this.#listTopic(event).findLast(({ isRetained }) => isRetained) === event;
  }

  #isAhead({ date }: ModelEvent): boolean {
    return date > this.#now;
  }

  #hasExpired({ expiresAt }: ModelEvent): boolean {
    return expiresAt <= this.#now;
  }
}
