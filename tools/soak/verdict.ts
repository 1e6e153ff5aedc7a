/** Compares the events that each subscriber should have received with those that it has. */
import { isBackdated, type Ledger, type LedgerEvent } from "./ledger.ts";
import type { ReportedGap, Subscriber } from "./subscriber.ts";

/** The verdict on one subscriber. */
export interface Verdict {
  readonly name: string;
  /** Number of events that the subscriber had to receive since the faults began. */
  readonly expected: number;
  /** Number of the expected events that the subscriber has received. */
  readonly delivered: number;
  /**
   * Events that the subscriber has not received, although they still exist, or existed when it received a later one.
   */
  readonly lost: readonly LedgerEvent[];
  /** Number of events that were removed before it could receive them, within a gap that it reported. */
  readonly inGaps: number;
  /** Events that were removed before it could receive them, and that no reported gap includes. */
  readonly unreported: readonly LedgerEvent[];
  /** Gaps that do not end with an event that it had to receive, and that was removed before it could. */
  readonly falseGaps: readonly ReportedGap[];
}

/**
 * Checks one subscriber's deliveries and gaps against the ledger.
 *
 * @param ledger all events, listed once more after the last one was published
 * @param start when the faults began, on the clock of `performance.now()`
 */
export function verifySubscriber(subscriber: Subscriber, ledger: Ledger, start: number): Verdict {
  const events = ledger.events.filter((event) => subscriber.mustReceive(event));
  const validGaps = subscriber.gaps.filter((gap) => isValidGap(gap, subscriber));
  const lost: LedgerEvent[] = [];
  const unreported: LedgerEvent[] = [];
  let inGaps = 0;
  // The loop goes back from the last event. It remembers when the subscriber first received a later one, and the
  // number of the next delivered event of each topic.
  let passedAt = Infinity;
  const nextSeqByTopic = new Map<string, number>();
  for (const event of events.sort((a, b) => (b.seq ?? Number.MAX_SAFE_INTEGER) - (a.seq ?? Number.MAX_SAFE_INTEGER))) {
    const receivedAt = subscriber.received.get(event);
    if (receivedAt !== undefined) {
      if (event.seq === undefined) continue;
      passedAt = Math.min(passedAt, receivedAt);
      // Prune goes by date. So it removes the events of other publishers in their order, but copies in any order.
      if (!isBackdated(event)) nextSeqByTopic.set(event.topic, event.seq);
    } else if (event.removedAfter === undefined || event.removedAfter > passedAt) lost.push(event);
    else if (validGaps.some((gap) => gapCoversEvent(gap, event, nextSeqByTopic.get(event.topic)))) inGaps++;
    else unreported.push(event);
  }
  const expected = events.filter(({ appearedAt }) => appearedAt >= start);
  return {
    name: subscriber.options.name,
    expected: expected.length,
    delivered: expected.filter((event) => subscriber.received.has(event)).length,
    lost: lost.reverse(),
    inGaps,
    unreported: unreported.reverse(),
    falseGaps: subscriber.gaps.filter((gap) => !validGaps.includes(gap)),
  };
}

/**
 * Whether a gap ends with a removed event that the subscriber has missed. Only a kill excuses a second report of it.
 */
function isValidGap({ until, time, run }: ReportedGap, subscriber: Subscriber): boolean {
  if (until === undefined || !subscriber.mustReceive(until) || (until.removedAfter ?? Infinity) > time) return false;
  const isRepeat = subscriber.gaps.some((gap) => gap.until === until && gap.time < time && gap.run === run);
  return !isRepeat && (!subscriber.received.has(until) || subscriber.lastBeforeKills.has(until));
}

/**
 * Whether a gap reports a removed event. The gap must end between that event and the next delivered one of its topic.
 *
 * @param gap a true gap
 * @param event the removed event
 * @param next the number of the next delivered event
 */
function gapCoversEvent(
  { until, time }: ReportedGap,
  { seq, removedAfter = Infinity }: LedgerEvent,
  next = Infinity,
): boolean {
  if (time < removedAfter) return false;
  // The ledger lacks the number of an event that was numbered and removed between two of its reads.
  return seq === undefined || until?.seq === undefined || (seq <= until.seq && until.seq < next);
}
