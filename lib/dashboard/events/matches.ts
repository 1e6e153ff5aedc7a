/**
 * The tally of a search: the number of its events and of their topics, and the values of one topic.
 *
 * @module
 */
import { copyString } from "../../platform/encoding/bytes.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { parseNumericPayload } from "./payload.ts";
import type { PageEvent } from "./ring.ts";
import type { Tally } from "./scan.ts";
import { type Point, ValueSeries } from "./values.ts";

/** Maximum number of topics that are counted. Their names take about 20 MB. */
const MAX_TOPICS = 200_000;

/** The events that match, until they expire. */
export class Matches implements Tally {
  count = 0;
  /** Whether there were too many topics to count. */
  hasTooManyTopics = false;
  values: ValueSeries | undefined;
  /** A series cannot remove a value, so it is made again from those that never expire, and those that have yet to. */
  readonly #lastingValues = new ValueSeries();
  #expiringValues: (Point & { readonly expiry: number })[] = [];
  /** When the last event of each topic expires, on the clock of `performance.now()`. */
  readonly #deadlinesByTopic = new Map<string, number>();
  /** Number of the events that expire by each whole second of that clock. */
  readonly #expiringCounts = new Map<number, number>();

  /** @param hasPlot whether to collect the payloads that are numbers */
  constructor(hasPlot: boolean) {
    if (hasPlot) this.values = new ValueSeries();
  }

  /** Number of topics. */
  get topicCount(): number {
    return this.#deadlinesByTopic.size;
  }

  add({ topic, time, line, deadline = Infinity }: PageEvent): void {
    this.count++;
    const expiry = Math.ceil(deadline / 1000) * 1000;
    if (this.values !== undefined) {
      const point = { timeMs: parseEpochMs(time), value: parseNumericPayload(line) ?? null, expiry };
      this.values.add(point);
      if (expiry < Infinity) this.#expiringValues.push(point);
      else this.#lastingValues.add(point);
    }
    if (expiry < Infinity) this.#expiringCounts.set(expiry, (this.#expiringCounts.get(expiry) ?? 0) + 1);
    const known = this.#deadlinesByTopic.get(topic);
    if (known !== undefined) this.#deadlinesByTopic.set(topic, Math.max(known, expiry));
    // The name may be a slice that would keep its whole frame in memory.
    else if (this.topicCount < MAX_TOPICS) this.#deadlinesByTopic.set(copyString(topic), expiry);
    else this.hasTooManyTopics = true;
  }

  /** Stops counting the events that have expired. Returns whether there were any. */
  dropExpired(): boolean {
    const [now, earlierCount] = [performance.now(), this.count];
    for (const [expiry, count] of this.#expiringCounts) {
      if (expiry > now) continue;
      this.count -= count;
      this.#expiringCounts.delete(expiry);
    }
    if (this.count === earlierCount) return false;
    for (const [topic, expiry] of this.#deadlinesByTopic) if (expiry <= now) this.#deadlinesByTopic.delete(topic);
    this.#expiringValues = this.#expiringValues.filter(({ expiry }) => expiry > now);
    this.values &&= this.#lastingValues.copy();
    for (const point of this.#expiringValues) this.values?.add(point);
    return true;
  }
}
