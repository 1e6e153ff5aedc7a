/** Compares the events that each subscriber should have received with those that it has. */
import { isNameAfter } from "../../../lib/backends/directory/names/name.ts";
import { isOfThePast, type KnownEvent, type Ledger, millisecondsOf } from "./ledger.ts";
import type { ReportedGap, Subscriber } from "./subscriber.ts";

/**
 * An event that has not arrived counts as missed once the subscriber has received another one that appeared this many
 * milliseconds later. This does not depend on the subscriber's speed.
 */
const PASSED_MS = 10_000;

/**
 * Maximum difference between the date of a late event and those of the other events in its gap, in milliseconds.
 */
const WINDOW_MS = 5000;

/** The verdict on one subscriber. */
export interface Verdict {
  readonly name: string;
  /** Number of events that it had to receive, and has. */
  readonly delivered: number;
  /**
   * Events that it has not received, and that no removal explains. No reported gap includes them, and they were there
   * to be received: they still exist at the end, or the subscriber had missed them before they were removed.
   */
  readonly lost: readonly KnownEvent[];
  /** Events that were removed before it could receive them, within a gap that it reported. */
  readonly gone: number;
  /** Late events that it had missed before they were removed, within a gap that it reported. */
  readonly late: number;
  /** Events that were removed before it could receive them, and that no reported gap includes, although one should. */
  readonly untold: readonly KnownEvent[];
  /**
   * Number of events that were removed before it could receive them, and for which `docs/reference/files.md` promises no gap.
   * They are files with old names that were copied while the subscriber or its server was down, and removed before the
   * subscriber could find them.
   */
  readonly unseen: number;
  /** Number of repeated deliveries that no kill explains. */
  readonly doubled: number;
  /** Number of repeated deliveries of events that were in flight at a kill. */
  readonly repeatedAtKills: number;
  /** Number of correct gaps, of gaps that were reported again, and of wrong ones. */
  readonly trueGaps: number;
  readonly repeatedGaps: number;
  readonly falseGaps: readonly ReportedGap[];
}

/**
 * Judges one subscriber.
 *
 * @param subscriber the subscriber
 * @param ledger all events, listed once more after the last one was published
 */
export function judge(subscriber: Subscriber, ledger: Ledger): Verdict {
  const { options, doubled, repeatedAtKills, owedSince } = subscriber;
  const { server } = options;
  const gaps = subscriber.gaps.map((reported) => new Gap(reported));
  const lost: KnownEvent[] = [];
  const removed: KnownEvent[] = [];
  const untold: KnownEvent[] = [];
  let [delivered, gone, late, unseen] = [0, 0, 0, 0];
  ledger.events.forEach((event, number) => {
    if (!options.wants(event.topic) || event.appeared < owedSince) return;
    if (subscriber.timesDelivered(number) > 0) {
      delivered++;
      return;
    }
    const { appeared, removedAfter = Infinity } = event;
    if (removedAfter < Infinity) removed.push(event);
    const { time = Infinity, foundSince = Infinity } = subscriber.progressAfter(appeared + PASSED_MS) ?? {};
    const isPassed = time < removedAfter;
    const wasFound = server?.found.some(({ since, until }) => since <= appeared && appeared + PASSED_MS < until);
    const isTold = removedAfter < Infinity && gaps.some((gap) => gap.has(event));
    if (isTold && isPassed) late++;
    else if (isTold) gone++;
    else if (removedAfter === Infinity || isPassed) lost.push(event);
    else if (isOfThePast(event) && !wasFound && foundSince >= (server === undefined ? removedAfter : appeared)) {
      unseen++;
    } else untold.push(event);
  });
  return {
    name: options.name,
    delivered,
    lost,
    gone,
    late,
    untold,
    unseen,
    doubled,
    repeatedAtKills,
    ...judgeGaps(gaps, removed),
  };
}

/** A gap and the events in it. */
class Gap {
  readonly reported: ReportedGap;
  /** The earliest date of an event that may belong to it, in milliseconds since 1970. */
  readonly #first: number;

  constructor(reported: ReportedGap) {
    const { after, until } = reported;
    this.reported = reported;
    this.#first = after === undefined ? -Infinity : Math.min(millisecondsOf(after), millisecondsOf(until)) - WINDOW_MS;
  }

  /** Returns whether a removed event that was not delivered belongs to it. */
  has({ name, dated, removedAfter = Infinity }: KnownEvent): boolean {
    const { time, until } = this.reported;
    return removedAfter <= time && dated >= this.#first && !isNameAfter(name, until);
  }

  /**
   * Returns whether the removal of an event justifies the gap. An event with an old name lies in many gaps that it has
   * not caused, since it comes before nearly all others. So it justifies only a gap that ends with it.
   */
  isAbout(event: KnownEvent): boolean {
    return this.has(event) && (event.name === this.reported.until || !isOfThePast(event));
  }
}

function judgeGaps(
  gaps: readonly Gap[],
  removed: readonly KnownEvent[],
): Pick<Verdict, "trueGaps" | "repeatedGaps" | "falseGaps"> {
  const falseGaps: ReportedGap[] = [];
  let [trueGaps, repeatedGaps] = [0, 0];
  const told = new Set<KnownEvent>();
  for (const gap of gaps) {
    const about = removed.filter((event) => gap.isAbout(event));
    if (about.some((event) => !told.has(event))) trueGaps++;
    else if (about.length > 0) repeatedGaps++;
    else falseGaps.push(gap.reported);
    for (const event of about) told.add(event);
  }
  return { trueGaps, repeatedGaps, falseGaps };
}
