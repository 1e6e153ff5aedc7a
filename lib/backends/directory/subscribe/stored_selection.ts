/**
 * Selects the stored events with which a subscription to a directory begins, and finds its position before them.
 *
 * A listing shows the events in the directory, and the log those that arrive meanwhile. A subscription that resumes has
 * received some of both.
 *
 * @module
 */
import type { SubscribeOptions } from "../../../bus/bus.ts";
import { millisecondsOf, timeAt } from "../../../bus/event/time.ts";
import { IdDigest } from "../../../bus/position/id_digest.ts";
import { BEFORE_ALL, type Position, type Settled, startPosition } from "../../../bus/position/position.ts";
import { findLateEvents } from "../arrivals/late_events.ts";
import type { PastArrivals } from "../arrivals/past_arrivals.ts";
import type { ArrivalsSince, DirectoryRecords } from "../arrivals/records.ts";
import type { ListedNames } from "../follow/listing_schedule.ts";
import {
  countUpTo,
  filterInSlices,
  isAmong,
  keyOf,
  lastOf,
  mergeInSlices,
  sortInSlices,
  withoutInSlices,
} from "../names/lists.ts";
import { isDatedBefore, isNameAfter, sortNames, timeOf } from "../names/name.ts";
import { SharedSearch } from "../names/shared_search.ts";
import type { Tombstones } from "../prune/tombstones.ts";
import { findGaps, splitAtGaps, withOpenStart } from "./gaps.ts";
import { edgeOf, type Listing, type Remaining, remainingAfter } from "./resumption.ts";
import type { DirectorySubscription, StoredEvents } from "./subscription.ts";

/**
 * Maximum number of events whose files a subscription tries to read, to find out whether the events were removed. That
 * takes some 30 µs each, in which no other client has its turn. If there may be more, a listing shows them.
 */
const MAX_UNLISTED = 500;

/** The selection for one subscription. */
export class StoredSelection {
  readonly #records: DirectoryRecords;
  readonly #subscription: DirectorySubscription;
  readonly #options: SubscribeOptions;

  /**
   * Create it before the directory is listed.
   *
   * @param records the records of the directory
   * @param subscription the subscription, which has yet to begin
   * @param options its options; `from` is not `"latest"`
   */
  constructor(records: DirectoryRecords, subscription: DirectorySubscription, options: SubscribeOptions) {
    this.#records = records;
    this.#subscription = subscription;
    this.#options = options;
  }

  /**
   * Selects the events for a subscriber that resumes, without a listing: those that arrived after the last one that it
   * received. A client that polls resumes every few seconds, and a listing takes seconds in a large directory.
   *
   * @returns `undefined` if only a listing shows the events
   */
  async selectArrived(): Promise<StoredEvents | undefined> {
    const { from } = this.#options;
    const { recent, settled, tombstones } = this.#records;
    if (typeof from !== "object" || !("seen" in from) || from.settled?.last === undefined) return undefined;
    const { time, digest } = from.settled;
    // A new digest takes the names of all events, which only a listing shows.
    if (digest !== undefined) return undefined;
    const since = await recent.afterSettled(from.settled, this.#subscription);
    if (since === undefined) return undefined;
    const stored = { late: [], arrivedSince: time, position: withSettled(from, time, undefined), settled };
    // The subscription continues with the events in the log, unless it ends with the stored ones.
    const arrived = this.#options.until === "now" ? new Set() : this.#arrived;
    const wanted = await filterInSlices(since, (name) => !arrived.has(name) && this.#subscription.wants(name));
    const rest = await this.#untilEnd(wanted);
    if (rest.length <= MAX_UNLISTED) return { ...stored, rest };
    const { last } = tombstones.read();
    const early = await filterInSlices(rest, (name) => last !== undefined && !isNameAfter(name, last));
    return early.length <= MAX_UNLISTED ? { ...stored, rest } : undefined;
  }

  /**
   * Selects the events.
   *
   * @param listed all events in the directory
   */
  async select({ names, began }: ListedNames): Promise<StoredEvents> {
    const { log, tombstones } = this.#records;
    const { from = "now", windowMs } = this.#options;
    if (from === "now") {
      // The subscription continues with the events in the log.
      const before = await withoutInSlices(names, this.#arrived);
      const position = await this.#positionAfter(before, began, Date.now() - (windowMs ?? 0));
      return { late: [], rest: [], position, settled: this.#records.settled };
    }
    const since = typeof from === "object" && "since" in from ? from.since : undefined;
    const isRecent = (name: string) => since === undefined || !isDatedBefore(name, since);
    const listing = await sorted(since === undefined ? names : await filterInSlices(names, isRecent));
    const { all } = listing;
    const start = startPosition(from);
    const arrivals = await this.#records.arrivalsSince(start?.settled, this.#subscription);
    const { digest, ...remaining } = await this.#remaining(listing, start ?? BEFORE_ALL, arrivals);
    // Events that arrive from here on are in the log after its present end.
    const arrived = this.#arrived;
    const end = { log: log.end, settled: this.#records.settled };
    // Read the tombstones after the listing. Prune writes one before it removes an event, so each pruned event that the
    // listing missed has one.
    const removed = start === undefined || "arrived" in remaining ? undefined : tombstones.read();
    const { late, rest } = await this.#withArrived(remaining, arrived);
    const stored = { late, rest: await this.#untilEnd(rest), ...end };
    const isThere = (name: string) => arrived.has(name) || isAmong(all, name);
    if (typeof from === "object" && "last" in from) {
      return { ...stored, rest: stored.rest.slice(Math.max(0, stored.rest.length - from.last)) };
    }

    const position = since === undefined || windowMs === undefined
      ? withSettled(start ?? { ...BEFORE_ALL, ...goneUpTo(tombstones.last()) }, began, digest)
      : await this.#positionAfter(
        await filterInSlices(names, (name) => isDatedBefore(name, since)),
        began,
        millisecondsOf(since) + 1,
      );
    if ("arrived" in remaining) {
      return { ...stored, ...await splitAtGaps(stored.rest, isThere), arrivedSince: start?.settled?.time, position };
    }
    if (start === undefined || removed === undefined) return { ...stored, position };
    const missed = await this.#missedSince(start, removed, isThere, arrivals.past);
    const { after } = remaining;
    const isLate = (name: string) => after !== undefined && !isNameAfter(name, after);
    const gaps = await findGaps(missed, isLate, stored);
    return { ...stored, gaps: arrivals.areForgotten ? gaps.map(withOpenStart) : gaps, position };
  }

  /** Drops the events after the end. Otherwise, they would count as some of the last events. */
  async #untilEnd(names: readonly string[]): Promise<readonly string[]> {
    const { until } = this.#options;
    return typeof until === "object" ? await filterInSlices(names, (name) => isDatedBefore(name, until.before)) : names;
  }

  /**
   * The events that have arrived since the subscription was created, in order of arrival. Unwanted ones may be missing.
   */
  get #arrived(): ReadonlySet<string> {
    return new Set(this.#subscription.unread);
  }

  /** Whether the subscription may resume later, with a position that includes a digest. */
  get #mayResume(): boolean {
    const { from, windowMs } = this.#options;
    return windowMs !== undefined || (typeof from === "object" && "seen" in from);
  }

  /**
   * Selects the listed events that the subscription has yet to receive. If it may resume later, also returns a digest
   * of those that it has received.
   */
  async #remaining(
    listing: Listing,
    start: Position,
    arrivals: ArrivalsSince,
  ): Promise<Remaining & { readonly digest?: string }> {
    const { after, settled } = start;
    if (after === undefined || !this.#mayResume || (settled !== undefined && settled.digest === undefined)) {
      const remaining = await remainingAfter(start, listing, this.#records, arrivals, this.#subscription);
      return after === undefined ? { ...remaining, digest: IdDigest.empty().toString() } : remaining;
    }
    const { all, search } = listing;
    const split = countUpTo(after.id, all);
    const arrived = this.#arrived;
    const isUpTo = (name: string) => {
      return !arrived.has(name) &&
        (name === after.id ? this.#subscription.matches(name) : this.#subscription.wants(name));
    };
    const { late, digest } = await findLateEvents(
      `${this.#records.path}/events`,
      await filterInSlices(all.slice(0, split), isUpTo),
      start,
    );
    const rest = await search.find(split, this.#subscription);
    return { late, rest, after: after.id, digest: digest.toString() };
  }

  /**
   * Adds the events that arrived meanwhile to the listed ones, in order. So no event before a stored one is missing.
   */
  async #withArrived(
    remaining: Remaining,
    arrived: ReadonlySet<string>,
  ): Promise<Pick<StoredEvents, "late" | "rest">> {
    const isWanted = (name: string) => this.#subscription.wants(name);
    const isStored = (name: string) => !arrived.has(name) && isWanted(name);
    const news = await filterInSlices([...arrived], isWanted);
    if ("arrived" in remaining) {
      return { late: [], rest: [...await filterInSlices(remaining.arrived, isStored), ...news] };
    }
    const { late, rest, after } = remaining;
    const isLate = (name: string) => after !== undefined && !isNameAfter(name, after);
    return {
      late: await mergeInSlices(await filterInSlices(late, isStored), sortNames(news.filter(isLate))),
      rest: await mergeInSlices(
        await filterInSlices(rest, isStored),
        sortNames(news.filter((name) => !isLate(name))),
      ),
    };
  }

  /** Finds the removed events that the subscription has missed before it resumes, in no order. */
  async #missedSince(
    start: Position,
    tombstones: Tombstones,
    isThere: (name: string) => boolean,
    past: PastArrivals | undefined,
  ): Promise<readonly string[]> {
    const { settled } = start;
    const isUnread = (name: string) => this.#subscription.wants(name) && !isReceived(name, start, past);
    const unread = await past?.unread(this.#subscription, (name) => this.#subscription.wants(name) && !isThere(name)) ??
      [];
    const removed = settled === undefined || (settled.last === undefined && past === undefined)
      ? await tombstones.missedSince(start, (name) => this.#subscription.matches(name), isThere)
      : await tombstones.missedSince(settledPosition(start, settled), isUnread, isThere);
    return [...unread, ...removed];
  }

  /**
   * Returns the position after some events and the removed ones.
   *
   * @param names the events
   * @param began when they were listed
   * @param edge the time from which on events are named one by one, in milliseconds since 1970
   */
  async #positionAfter(names: readonly string[], began: string, edge: number): Promise<Position> {
    const gone = this.#records.tombstones.last();
    const edgeTime = timeAt(Math.max(0, edge));
    let after = gone === undefined || timeOf(gone) >= edgeTime ? undefined : gone;
    const seen = gone === undefined || after !== undefined ? [] : [keyOf(gone)];
    const before = await filterInSlices(names, (name) => {
      const key = keyOf(name);
      if (key.time >= edgeTime) {
        seen.push(key);
        return false;
      }
      if (after === undefined || isNameAfter(name, after)) after = name;
      return this.#subscription.matches(name);
    });
    const { digest } = await findLateEvents(`${this.#records.path}/events`, before, { settled: undefined });
    const settled = { time: began, digest: digest.toString() };
    return { after: after === undefined ? undefined : keyOf(after), seen, ...goneUpTo(gone), settled };
  }
}

/** The sorted listings. Subscriptions that resume at the same time share them. */
const sortings = new WeakMap<readonly string[], Promise<Listing>>();

function sorted(names: readonly string[]): Promise<Listing> {
  let sorting = sortings.get(names);
  if (sorting === undefined) {
    sorting = sortInSlices(names).then((all) => ({ all, search: SharedSearch.in(all) }));
    sortings.set(names, sorting);
  }
  return sorting;
}

/** Adds the digest to a position, and the start of the listing as its settled moment if it has none. */
function withSettled(position: Position, began: string, digest: string | undefined): Position {
  const { after, settled } = position;
  return {
    ...position,
    after: after && keyOf(after.id),
    settled: { time: began, ...settled, ...digest === undefined ? {} : { digest } },
  };
}

/** Whether a subscriber has received an event from another server, as far as that is known. */
function isReceived(name: string, { after, settled }: Position, past: PastArrivals | undefined): boolean {
  if (past?.has(name) !== true) return false;
  // Without `last`, the subscriber was still reading the listed events in order. So it has received only those up to
  // `after`.
  return settled?.last !== undefined || (after !== undefined && !isNameAfter(name, after.id));
}

/**
 * Returns a position up to which the subscriber has missed no events, except late ones. All others had arrived before
 * the settled moment.
 */
function settledPosition({ after, gone }: Position, settled: Settled): Position {
  const edge = edgeOf(settled);
  const isBehind = settled.last === undefined && (after === undefined || isNameAfter(edge, after.id));
  return { after: undefined, seen: [], ...goneUpTo(lastOf([gone?.id, isBehind ? after?.id : edge])) };
}

/** Returns the part of a position that records removed events as known. */
function goneUpTo(name: string | undefined): Pick<Position, "gone"> {
  return name === undefined ? {} : { gone: keyOf(name) };
}
