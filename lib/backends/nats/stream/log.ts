/**
 * A JetStream stream as a log.
 *
 * A stream has its events in the order in which NATS stored them, and NATS can search it for the time when it stored an
 * event. The event has the time of its publisher, which may differ: the publisher's clock may be ahead, or the event
 * may have been queued while NATS was unreachable.
 *
 * @module
 */
import {
  emptyOnRelease,
  type Log,
  type LogQuery,
  type LogStart,
  type Page,
} from "../../../core/bus/subscription/log.ts";
import type { Tails } from "../../../core/bus/subscription/tail.ts";
import { GapError } from "../../../core/event/errors.ts";
import { RawEvent } from "../../../core/event/event.ts";
import { isExpired } from "../../../core/event/headers.ts";
import { formatEpochMs, parseEpochMs } from "../../../platform/time/clock.ts";
import {
  createOffset,
  type EventIdParts,
  formatPosition,
  type Offset,
  parseEventId,
  parsePosition,
} from "../event_id.ts";
import { isMarker } from "../message.ts";
import type { MovedLog } from "../move/moved_log.ts";
import { isMovedPosition, MovedReplay } from "../move/moved_replay.ts";
import type { NatsRetainedEvents } from "../retained_events.ts";
import { createRemovedGap, toPage } from "./gap.ts";
import { findSequenceBeforeLast } from "./last_search.ts";
import { findLatest, type LatestEvents } from "./latest.ts";
import type { Purges } from "./purges.ts";
import { type Batch, StreamReplay } from "./replay.ts";
import { fetchOffset, findResumption } from "./rollback.ts";
import type { StreamSource } from "./sources.ts";
import type { Stream, StreamState } from "./stream.ts";
import { findSequenceBefore, findSequenceBeforeTime, replayHeaders } from "./time_search.ts";

/**
 * Assumed maximum time until NATS stores an event, in milliseconds. A cluster may do so after the publish timed out.
 */
const MAX_STORE_DELAY_MS = 120_000;

/** Assumed maximum difference between the clocks of a publisher and the server, in milliseconds. */
const CLOCK_TOLERANCE_MS = 2000;

/** The parts of the bus that a log uses. */
export interface NatsLogOptions extends StreamSource {
  readonly stream: Stream;
  readonly retained: NatsRetainedEvents;
  /** The log of the bus that had moved here when this one was opened. */
  readonly moved: MovedLog | undefined;
  /** The newest event that this bus has published. A subscription with `from: "now"` begins after it. */
  readonly published: EventIdParts | undefined;
}

/** The log of a stream, for one subscription. */
export class NatsLog implements Log<Offset> {
  readonly name: string;
  readonly tails: Tails<Offset>;
  readonly format = formatPosition;
  readonly #query: LogQuery;
  readonly #options: NatsLogOptions;
  readonly #stream: Stream;
  /** The last event that was stored when the subscription began. */
  #lastStored = 0;
  /** Whether a scan has begun. The tail has watched the ranges of all later ones. */
  #hasScanned = false;
  /** Whether the first scan of a subscription from the start has yet to find an event. */
  #mayBeginLater = false;
  /** The start of the subscription, if that is on the bus that has moved here. */
  #movedReplay: MovedReplay | undefined;

  constructor(query: LogQuery, options: NatsLogOptions) {
    this.#query = query;
    this.#options = options;
    this.#stream = options.stream;
    this.name = options.stream.connection.address;
    this.tails = options.tails;
  }

  /** The log of the bus that has moved here, unless the stream has been replaced since. */
  get #moved(): MovedLog | undefined {
    return this.#stream.moveMark && this.#options.moved;
  }

  compare(a: Offset, b: Offset): number {
    return a.passed - b.passed;
  }

  async head(): Promise<Offset> {
    return (await this.#readState()).head;
  }

  scan(after: Offset, end: Offset, hadEvents: boolean): AsyncIterable<Page<Offset>> {
    const pages = this.#scanStream(after, end, hadEvents);
    return this.#movedReplay?.translate(pages) ?? pages;
  }

  async *#scanStream(after: Offset, end: Offset, hadEvents: boolean): AsyncGenerator<Page<Offset>> {
    const wasWatched = this.#hasScanned;
    this.#hasScanned = true;
    this.#mayBeginLater = !wasWatched && this.#query.from === "start";
    // The tail also drops its entries when the stream has lost events.
    let unchecked = hadEvents ? after : yield* this.#scanRange(after, end, wasWatched);
    while (unchecked !== undefined) {
      const state = await this.#readState(unchecked);
      const { after, gap } = await findResumption(this.#stream, state, unchecked, this.#query.signal);
      this.#mayBeginLater &&= gap === undefined;
      yield this.#toGapPage(after, gap);
      // The old end may be lost, too, so its time does not count.
      end = gap === undefined && end.passed < state.last ? createOffset(this.#stream.id, end.passed) : state.head;
      unchecked = yield* this.#scanRange(after, end, false);
    }
  }

  /**
   * Reads up to an offset. After an interruption, it stops and returns the offset that it has reached.
   *
   * @param wasQuiet whether the tail has watched the range, and seen no event for the subscription
   */
  async *#scanRange(after: Offset, end: Offset, wasQuiet: boolean): AsyncGenerator<Page<Offset>, Offset | undefined> {
    const { isLive, signal, reservePage } = this.#query;
    if (after.passed >= end.passed) return;
    const last = await this.#findEnd(end.passed);
    if (after.passed >= last) return;
    const subjects = this.#options.listSubjects();
    // The ranges of live subscriptions all end near the head, so one read can serve them.
    while (isLive && !wasQuiet && after.passed < last) {
      const batch = await this.#options.sharedReads?.read(this.#query, after.passed, last);
      if (batch === undefined) break;
      if (batch.wasInterrupted) return after;
      const page = this.#toStoredPage(after, subjects, batch);
      yield emptyOnRelease(page, batch.arrivals);
      after = page.reached;
    }
    if (after.passed < last) {
      const replay = new StreamReplay(this.#stream, subjects, { after: after.passed }, { signal, reservePage });
      // If no event has come since, any removed ones had other topics.
      const ignoresGaps = wasQuiet && await replay.countPending() === 0;
      for await (const batch of replay.readBatches(last)) {
        if (replay.wasInterrupted) return after;
        const page = this.#toStoredPage(after, subjects, { ...batch, ...batch.isLast && { last } }, ignoresGaps);
        yield emptyOnRelease(page, batch.arrivals, batch.messages);
        after = page.reached;
        // A slow subscriber may have lost its consumer meanwhile. The next batch would be read in vain.
        if (replay.wasInterrupted) return after;
      }
    }
    // Prefer the time of the newer event, which the stream keeps for longer.
    const isEndNewer = after.passed === end.passed && end.sequence > after.sequence && end.storedAt !== undefined;
    if (isEndNewer) yield { entries: [], reached: { ...end, purges: after.purges } };
  }

  /** Converts the batch after an offset to a page, without the events that are dated before the subscription's start. */
  #toStoredPage(
    after: Offset,
    subjects: readonly string[],
    batch: Pick<Batch, "arrivals" | "last" | "purges">,
    ignoresGaps = false,
  ): Page<Offset> {
    const { from } = this.#query;
    const since = typeof from === "object" && "since" in from ? from.since : "";
    const isInRange = (event: RawEvent) => event.time >= since || parseSequence(event) > this.#lastStored;
    const arrivals = batch.arrivals.filter((arrival) => arrival instanceof Error ? !ignoresGaps : isInRange(arrival));
    const purges = ignoresGaps ? undefined : batch.purges;
    const page = toPage(this.#stream, after, { subjects, arrivals, scannedSequence: batch.last, purges });
    return this.#mayBeginLater ? this.#skipInitialGaps(page) : page;
  }

  /** Drops the gaps before the first event, unless they include an event from after the subscription began. */
  #skipInitialGaps(page: Page<Offset>): Page<Offset> {
    const entries = page.entries.filter(({ offset, content }) => {
      if (content instanceof RawEvent && this.#query.matches(content.topic)) this.#mayBeginLater = false;
      if (!(this.#mayBeginLater && content instanceof GapError)) return true;
      return Math.max(offset.passed, parseEventId(content.until.id).sequence) > this.#lastStored;
    });
    return { ...page, entries };
  }

  #toGapPage(after: Offset, gap?: GapError, purges?: Purges): Page<Offset> {
    const subjects = this.#options.listSubjects();
    return toPage(this.#stream, after, { subjects, arrivals: gap === undefined ? [] : [gap], purges });
  }

  // Where a subscription begins.

  async locate(head: Offset): Promise<LogStart<Offset>> {
    const { from, isLive, signal } = this.#query;
    const { published, retained } = this.#options;
    const { id } = this.#stream;
    const last = this.#lastStored = Math.max(
      head.passed,
      isLive && published?.streamId === id ? published.sequence : 0,
    );
    const findOffset = async (sequence: number) =>
      sequence === head.passed ? head : await fetchOffset(this.#stream, sequence, signal);
    if (from === "now") return { after: await findOffset(last) };
    if (from === "retained") {
      return { after: await findOffset(last), snapshot: { pages: retained.read(this.#query, last) } };
    }
    if (typeof from === "object" && "after" in from) {
      if (this.#moved === undefined || !isMovedPosition(from.after)) {
        return await this.#resumeAt(parsePosition(from.after));
      }
      this.#movedReplay = new MovedReplay(this.#stream, this.#moved, this.#query);
      return await this.#movedReplay.locate(from.after);
    }
    // Events that were removed before now are no gap for this subscription.
    const { first, purges } = await this.#readState();
    const startAfter = async (sequence: number) => ({ after: { ...await findOffset(sequence), purges } });
    if (from === "latest") {
      const { batches } = await findLatest(this.#stream, this.#query);
      return { ...await startAfter(last), snapshot: { pages: this.#toLatestPages(batches, purges) } };
    }
    if (from === "start") return { after: { ...createOffset(id, first - 1), purges } };
    if ("since" in from) {
      const search = { since: from.since, last, signal, filters: this.#query.filters };
      return await startAfter(await findSequenceBeforeTime(this.#stream, this.#moved, search));
    }
    return await startAfter(from.last === 0 ? last : await this.#findSequenceBeforeLast(from.last, from.before));
  }

  /** Converts the latest events to pages. A subscriber that resumes after one of them gets all later events. */
  async *#toLatestPages(batches: LatestEvents["batches"], purges: Purges): AsyncGenerator<Page<Offset>> {
    const subjects = this.#options.listSubjects();
    let reached: Offset = { ...createOffset(this.#stream.id, 0), purges };
    for await (const batch of batches) {
      const page = toPage(this.#stream, reached, { ...batch, subjects });
      const newest = await this.#moved?.selectNewest(page.entries, this.#query.signal) ?? page.entries;
      const entries = newest.filter(({ content }) => content !== undefined);
      reached = batch.followsOmission ? { ...reached, purges: page.reached.purges } : page.reached;
      if (entries.length === 0) continue;
      yield {
        entries: batch.followsOmission ? entries.map(({ content }) => ({ offset: reached, content })) : entries,
        reached,
      };
    }
  }

  async #resumeAt(position: Offset): Promise<LogStart<Offset>> {
    const stream = this.#stream;
    const state = await this.#readState(position);
    const { purges } = state;
    const resume = (after: Offset, gap?: GapError) => {
      const page = this.#toGapPage(after, gap, purges);
      const snapshot = page.entries.length === 0
        ? { before: { ...position, purges }, pages: [] }
        : { before: position, pages: [page] };
      return { after: page.reached, snapshot };
    };
    const lastRemoved = state.first - 1;
    const { after, gap } = await findResumption(stream, state, position, this.#query.signal);
    if (gap !== undefined || after.passed >= lastRemoved) return resume(after, gap);
    const removed = { after: after.sequence, until: lastRemoved, time: state.firstTime };
    return resume(after, createRemovedGap(stream, removed));
  }

  /** Returns the sequence before the last few events that match. */
  async #findSequenceBeforeLast(count: number, beforeId: string | undefined): Promise<number> {
    const { filters, matches, before, includeExpired, signal } = this.#query;
    const state = await this.#readState();
    const end = beforeId === undefined ? undefined : await this.#locateId(beforeId);
    // An event of a replaced stream is older than all stored ones.
    if (end !== undefined && (end.streamId !== this.#stream.id || end.sequence <= state.first)) return state.first - 1;
    const last = await this.#findEnd(Math.min(state.last, (end?.sequence ?? Infinity) - 1));
    const isCounted = (event: RawEvent) =>
      !isMarker(event) && matches(event.topic) &&
      (before === undefined || event.time < before) && (includeExpired || !isExpired(event));
    const replayAfter = (after: number) => replayHeaders(this.#stream, { after }, signal, filters);
    return await findSequenceBeforeLast(
      { floor: state.first - 1, last, head: state.last, replayAfter, isCounted },
      count,
    );
  }

  /** Returns the sequence and the stream of an event's id, which may be from the bus that has moved here. */
  async #locateId(id: string): Promise<EventIdParts> {
    const before = await this.#moved?.findSequenceBefore(id, this.#query.signal);
    return before === undefined ? parseEventId(id) : { sequence: before + 1, streamId: this.#stream.id };
  }

  /** Returns a sequence up to `last` after which the subscriber wants no event, because of its `until`. */
  async #findEnd(last: number): Promise<number> {
    const { before, signal } = this.#query;
    if (before === undefined) return last;
    const latestStoreTime = parseEpochMs(before) + MAX_STORE_DELAY_MS + CLOCK_TOLERANCE_MS;
    if (latestStoreTime >= Date.now()) return last;
    const start = { since: formatEpochMs(Math.max(0, latestStoreTime)) };
    const end = await findSequenceBefore(replayHeaders(this.#stream, start, signal), last);
    const moved = this.#moved;
    return moved === undefined || end >= moved.end.last ? end : Math.min(last, await moved.findEnd(before, signal));
  }

  #readState(delivered?: Offset): Promise<StreamState> {
    const source = this.#options.sharedReads ?? this.#stream;
    return this.#stream.requestWithRetry(() => source.fetchState(delivered), () => !this.#query.signal.aborted);
  }
}

function parseSequence({ id }: RawEvent): number {
  return parseEventId(id).sequence;
}
