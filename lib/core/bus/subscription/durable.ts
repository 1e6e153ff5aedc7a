/**
 * A subscription with a cursor: it resumes where the last one with the same cursor stopped. Each event is delivered at
 * least once, and again only if it was not acknowledged.
 *
 * Acknowledgements can come in any order. So each returned event stays in a queue, and the cursor's position advances
 * over the handled events at its front. The cursor records a handled event behind an unhandled one by its id.
 *
 * @module
 */
import { Queue } from "../../../platform/async/queue.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { warn } from "../../../platform/runtime/errors.ts";
import { parseEpochMs, programTime, realTime, type Timer } from "../../../platform/time/clock.ts";
import { GapError, OversizedEventError, UnreadableEventError } from "../../event/errors.ts";
import { type EventKey, RawEvent } from "../../event/event.ts";
import { filterCovers, isLiteral } from "../../filter/filter.ts";
import { quoteFilters } from "../../work/group_filters.ts";
import type { RawSubscribeOptions, RawSubscription } from "../bus.ts";
import type { Cursor, CursorRecord } from "../position/cursor.ts";
import type { CursorStore } from "../position/cursor_store.ts";
import type { Position } from "../position/position.ts";
import { REJECT_ON_LOSS } from "./subscription.ts";

/**
 * Number of later events after which a cursor passes an unreadable event. Until then, the cursor names each of them,
 * and each run tries the event again.
 */
const MAX_EVENTS_AFTER_UNREADABLE = 10_000;

/** Maximum number of a cursor's filters that an error names. */
const MAX_LISTED_FILTERS = 5;

/** Options of a {@linkcode DurableSubscription}. */
export interface DurableOptions extends RawSubscribeOptions {
  readonly cursor: string | CursorStore;
  /** Called when the subscription is cancelled, also by its bus. Events can be acknowledged until it resolves. */
  readonly drain?: () => Promise<unknown>;
}

/** An event that can be acknowledged. */
class DurableEvent extends RawEvent {
  readonly #subscription: DurableSubscription;
  #acknowledged: Promise<void> | undefined;

  constructor(event: RawEvent, subscription: DurableSubscription) {
    super(event);
    this.#subscription = subscription;
  }

  /** Records the event once, however often it is called. After a failure, another call tries again. */
  override ack(): Promise<void> {
    this.#acknowledged ??= this.#subscription.ack(this).catch((error) => {
      this.#acknowledged = undefined;
      throw error;
    });
    return this.#acknowledged;
  }
}

/** An event or a gap that the bus has returned. */
interface InFlightEntry {
  /** The position after the event or gap. */
  readonly position: Position | undefined;
  /** The number of the event in the cursor. A gap has the number of the event before it. */
  readonly number: number;
  isHandled: boolean;
}

/** A subscription with a cursor. */
export class DurableSubscription implements RawSubscription {
  readonly ready: Promise<void>;
  readonly #closed = Promise.withResolvers<void>();
  /** Resolves when another subscription can open the cursor. */
  readonly closed: Promise<void> = this.#closed.promise;
  readonly #isManualAck: boolean;
  readonly #onGap: (gap: GapError) => void;
  readonly #onUnreadable: (error: UnreadableEventError) => void;
  readonly #drain: DurableOptions["drain"];
  readonly #opened: Promise<RawSubscription | undefined>;
  /** The cursor, until it is closed. */
  #cursor: Cursor | undefined;
  /** The last change of the cursor. It is saved after all changes before it. */
  #lastSave: void | Promise<void> = undefined;
  #subscription: RawSubscription | undefined;
  /** The events and gaps after the position of the cursor. */
  readonly #inFlight = new Queue<InFlightEntry>();
  /** The in-flight events that the subscriber has yet to acknowledge, by id. */
  readonly #unacknowledged = new Map<string, InFlightEntry>();
  /** The in-flight events that could not be read, by id. The subscriber need not acknowledge these. */
  readonly #unreadable = new Map<string, InFlightEntry>();
  /** The number of the last returned event. */
  #lastEventNumber = 0;
  /** The events that the following calls of `next()` acknowledge, one each. */
  readonly #toAcknowledge = new Queue<RawEvent>();
  /** Resolves when the last call of `next()` has been answered. */
  #previousRead = Promise.resolve();
  #isCancelled = false;
  /** Whether there are no more events. */
  #hasEnded = false;
  /**
   * The end time of the subscription. It is not passed to the bus: the bus's position would move past later events, and
   * the next run would miss them.
   */
  readonly #endTime: string | undefined;
  #endTimer: Timer | undefined;
  /** Subscribes to the remaining stored events; set once the end time has come. */
  #subscribeToRest: (() => RawSubscription) | undefined;

  /** Opens the cursor, then subscribes. `subscribe` must select the events of `filters`. */
  constructor(
    filters: readonly string[],
    options: DurableOptions,
    subscribe: (options: RawSubscribeOptions) => RawSubscription,
  ) {
    this.#endTime = typeof options.until === "object" ? options.until.before : undefined;
    this.#isManualAck = options.ack === "manual";
    this.#onGap = options.onGap ?? warn;
    this.#onUnreadable = options.onUnreadable ?? warn;
    this.#drain = options.drain;
    this.#opened = this.#open(filters, options, subscribe);
    this.ready = this.#opened.then(() => {});
    // Mark the rejection as handled: next() reports the same error.
    this.ready.catch(() => this.#closed.resolve());
  }

  get caughtUp(): boolean | undefined {
    return this.#subscription === undefined ? false : this.#subscription.caughtUp;
  }

  get position(): Position | undefined {
    return this.#subscription?.position;
  }

  async next(): Promise<IteratorResult<RawEvent, undefined>> {
    // One call at a time: the position of the subscription belongs to the event that it returned last.
    const previousRead = this.#previousRead;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#previousRead = promise;
    try {
      await this.#acknowledgeNext();
      await previousRead;
      const subscription = await this.#opened;
      const value = subscription && await this.#take();
      if (value === undefined) return { done: true, value };
      const event = new DurableEvent(value, this);
      if (!this.#isManualAck) this.#toAcknowledge.push(event);
      return { done: false, value: event };
    } finally {
      resolve(previousRead);
    }
  }

  async #acknowledgeNext(): Promise<void> {
    try {
      await this.#toAcknowledge.shift()?.ack();
    } catch (error) {
      // A `for await` ends here without a call of `return()`.
      await this.return();
      throw error;
    }
  }

  /** Takes the next event that no earlier run has handled. Returns `undefined` if there are no more. */
  async #take(): Promise<RawEvent | undefined> {
    for (;;) {
      let event: RawEvent | undefined;
      try {
        event = (await this.#subscription?.next())?.value;
      } catch (error) {
        await this.#reportReadError(error);
        continue;
      }
      if (event === undefined) {
        if (this.#subscribeToRest === undefined || this.#isCancelled) break;
        this.#subscription = this.#subscribeToRest();
        this.#subscribeToRest = undefined;
      } else if (this.#endTime !== undefined && event.time >= this.#endTime && !this.#cursor?.state.has(event)) {
        // Leave an event after the end time unhandled, so that the next run delivers it.
        this.#inFlight.push({ position: undefined, number: ++this.#lastEventNumber, isHandled: false });
      } else if (this.#track(event, this.#unacknowledged)) {
        return event;
      } else {
        // Pass the handled event. Otherwise its removal would be a gap.
        await this.#save(this.#advancePosition());
      }
    }
    await this.#closeIfAllHandled();
    return undefined;
  }

  /** Passes a gap or an unreadable event to its callback. Throws any other error, which ends the subscription. */
  async #reportReadError(error: unknown): Promise<void> {
    if (error instanceof GapError) {
      this.#onGap(error);
      this.#inFlight.push({ position: this.position, number: this.#lastEventNumber, isHandled: true });
      await this.#save(this.#advancePosition());
    } else if (error instanceof UnreadableEventError) {
      if (error.event !== undefined && !this.#track(error.event, this.#unreadable)) return;
      this.#onUnreadable(error);
      // The payload will always be too long, so never deliver the event again. An event that is unreadable for another
      // reason may be readable at the next start.
      if (error instanceof OversizedEventError) await this.ack(error.event);
    } else {
      await this.#closeIfAllHandled();
      throw error;
    }
  }

  /**
   * Queues the event that the bus has just returned. Adds it to `pendingById` and returns true unless it is handled.
   */
  #track(event: EventKey, pendingById: Map<string, InFlightEntry>): boolean {
    const isHandled = this.#cursor?.state.has(event) ?? false;
    const entry = { position: this.position, number: ++this.#lastEventNumber, isHandled };
    this.#inFlight.push(entry);
    if (isHandled) return false;
    // A bus that does not recognize a position redelivers events. The acknowledgement then counts for the later one.
    const earlier = pendingById.get(event.id);
    if (earlier !== undefined) earlier.isHandled = true;
    pendingById.set(event.id, entry);
    return true;
  }

  /** Dequeues the handled events and gaps at the front. Returns the position after them, if there are any. */
  #advancePosition(): CursorRecord | undefined {
    for (const [id, entry] of this.#unreadable) {
      if (this.#lastEventNumber - entry.number < MAX_EVENTS_AFTER_UNREADABLE) break;
      entry.isHandled = true;
      this.#unreadable.delete(id);
    }
    let last: InFlightEntry | undefined;
    while (this.#inFlight.first?.isHandled) last = this.#inFlight.shift();
    return last?.position === undefined ? undefined : { position: last.position, number: last.number };
  }

  async ack({ id, time }: EventKey): Promise<void> {
    if (this.#cursor === undefined) {
      const reason = "its subscription has ended; acknowledge events before you cancel it";
      throw new BusError("invalid", `cannot acknowledge the event ${JSON.stringify(id)}: ${reason}`);
    }
    const entry = this.#unacknowledged.get(id) ?? this.#unreadable.get(id);
    this.#unacknowledged.delete(id);
    this.#unreadable.delete(id);
    if (entry === undefined) {
      // The event is acknowledged already, but the cursor may have failed to store that.
      await this.#save(this.#cursor.state.committed);
    } else {
      entry.isHandled = true;
      const reached = this.#advancePosition();
      const isOutOfOrder = entry.number >= (this.#inFlight.first?.number ?? Infinity);
      await Promise.all([
        this.#save(reached),
        this.#save(isOutOfOrder ? { id, time, number: entry.number } : undefined),
      ]);
    }
    if (this.#hasEnded) await this.#closeIfAllHandled();
  }

  async return(): Promise<IteratorResult<RawEvent, undefined>> {
    this.#isCancelled = true;
    this.#toAcknowledge.clear();
    // This also ends the wait for a bus that is unreachable.
    await this.#subscription?.return();
    await this.#opened.catch(() => {});
    if (this.#unacknowledged.size > 0) await this.#drain?.();
    await this.#closeCursor();
    return { done: true, value: undefined };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async #save(record: CursorRecord | undefined): Promise<void> {
    if (this.#cursor === undefined || record === undefined) return;
    await (this.#lastSave = this.#cursor.record(record));
  }

  /**
   * Closes the cursor once every event is handled. A `for await` does not call `return()` after the last event or an
   * error.
   */
  async #closeIfAllHandled(): Promise<void> {
    this.#hasEnded = true;
    realTime.clearTimeout(this.#endTimer);
    if (this.#unacknowledged.size === 0) await this.#closeCursor();
  }

  /** Closes the cursor once it is saved, so that another subscription can open it. */
  async #closeCursor(): Promise<void> {
    realTime.clearTimeout(this.#endTimer);
    const cursor = this.#cursor;
    this.#cursor = undefined;
    // The caller of ack() receives the error.
    await Promise.allSettled([this.#lastSave]);
    cursor?.[Symbol.dispose]();
    this.#closed.resolve();
  }

  get #remainingMs(): number {
    return this.#endTime === undefined ? 0 : parseEpochMs(this.#endTime) + 1 - Date.now();
  }

  /** Replaces the live subscription by one to the remaining stored events when the end has come. */
  #scheduleEnd(subscribeToRest: () => RawSubscription): void {
    if (this.#isCancelled) return;
    if (this.#remainingMs > 0) {
      this.#endTimer = realTime.setTimeout(
        () => this.#scheduleEnd(subscribeToRest),
        programTime.toRealDelay(this.#remainingMs),
      );
    } else {
      this.#subscribeToRest = subscribeToRest;
      this.#subscription?.return();
    }
  }

  async #open(
    filters: readonly string[],
    options: DurableOptions,
    subscribe: (options: RawSubscribeOptions) => RawSubscription,
  ): Promise<RawSubscription | undefined> {
    const { from = "start", signal, until, includeExpired, onIdle } = options;
    checkStartPosition(from);
    const cursor = await openCursor(options.cursor);
    this.#cursor = cursor;
    if (this.#isCancelled) return undefined;
    const { committed } = cursor.state;
    this.#lastEventNumber = committed?.number ?? 0;
    try {
      if (!options.widenCursor) checkFilters(filters, cursor.state.filters, options.cursor);
      const start = committed === undefined ? from : { after: committed.position };
      const sharedOptions = { signal, includeExpired, onIdle, resumable: true, ...REJECT_ON_LOSS };
      const endsLater = this.#remainingMs > 0;
      const endsNow = until !== undefined && !endsLater;
      const subscription = subscribe({ ...sharedOptions, from: start, until: endsNow ? "now" : undefined });
      this.#subscription = subscription;
      await subscription.ready;
      if (endsLater) {
        this.#scheduleEnd(() => subscribe({ ...sharedOptions, from: { after: this.position ?? "" }, until: "now" }));
      }
      if (committed === undefined) {
        // They are saved with the first position.
        cursor.state.add({ filters });
        await this.#saveStart(subscription.position, signal);
      } else if (JSON.stringify(filters) !== JSON.stringify(cursor.state.filters)) {
        await this.#save({ filters });
      }
      return subscription;
    } catch (error) {
      await this.#subscription?.return();
      await this.#closeCursor();
      throw error;
    }
  }

  /** Saves the first position of a new cursor, so that the next run misses no event published in between. */
  async #saveStart(position: Position | undefined, signal: AbortSignal | undefined): Promise<void> {
    if (position !== undefined) return await this.#save({ position, number: 0 });
    if (signal?.aborted || this.#isCancelled) return;
    throw new BusError(
      "unsupported",
      "cannot save the first position of a cursor: the bus keeps no events; " +
        "leave the cursor out, or use a directory or a stream",
    );
  }
}

/**
 * Refuses a start position that skips earlier events. A cursor records that all events up to a position have been
 * handled.
 */
function checkStartPosition(from: NonNullable<RawSubscribeOptions["from"]>): void {
  const isPerTopic = from === "latest" || from === "retained";
  const isLast = typeof from === "object" && "last" in from;
  if (!isPerTopic && !isLast) return;
  const description = isLast ? `the last ${from.last} events` : `the ${from} event of each topic`;
  throw new BusError(
    "invalid",
    `cannot begin a cursor with ${description}: the cursor would mark the skipped events as handled; ` +
      `leave the cursor out, or begin with "start", "now" or a time`,
  );
}

/** Refuses a filter whose events the cursor may have passed without delivering them. */
function checkFilters(
  filters: readonly string[],
  recorded: readonly string[] | undefined,
  cursor: string | CursorStore,
): void {
  if (recorded === undefined) return;
  const known = new Set(recorded);
  const wildcards = recorded.filter((filter) => !isLiteral(filter));
  const added = filters.find((filter) => !known.has(filter) && !wildcards.some((wide) => filterCovers(wide, filter)));
  if (added === undefined) return;
  const name = typeof cursor === "string" ? ` ${cursor}` : "";
  const listed = quoteFilters(recorded.slice(0, MAX_LISTED_FILTERS)) +
    (recorded.length > MAX_LISTED_FILTERS ? " and others" : "");
  throw new BusError(
    "conflict",
    `cannot use the cursor${name} with the filter ${quoteFilters([added])}: its last run read only ${listed}, ` +
      "so it would skip earlier events; give this filter a cursor of its own, " +
      "or go on from here with --widen-cursor (in a program, widenCursor: true)",
  );
}

async function openCursor(cursor: string | CursorStore): Promise<Cursor> {
  if (typeof cursor === "string") {
    const { CursorFile } = await import("../position/cursor_file.ts");
    return await CursorFile.open(cursor);
  }
  const { StoredCursor } = await import("../position/cursor_store.ts");
  return await StoredCursor.open(cursor);
}
