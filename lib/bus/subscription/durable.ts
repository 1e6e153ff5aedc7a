/**
 * A subscription with a cursor: it resumes where the last one with the same cursor stopped. Each event is delivered at
 * least once, and again only if it was not acknowledged.
 *
 * @module
 */
import { Queue } from "../../internal/async/queue.ts";
import type { SubscribeOptions, Subscription } from "../bus.ts";
import type { Cursor } from "../position/cursor.ts";
import type { CursorStore } from "../position/cursor_store.ts";
import { BusError, GapError, OversizedEventError, UnreadableEventError } from "../errors.ts";
import { BusEvent, type EventKey } from "../event/event.ts";
import type { Position, StartPosition } from "../position/position.ts";
import { REJECT, warn } from "./subscription.ts";
import { timeAt } from "../event/time.ts";

/**
 * How far back a cursor remembers events one by one, in milliseconds, where the bus does not report when events
 * arrived.
 */
const WINDOW_MS = 5000;

/** Options of a {@linkcode DurableSubscription}. */
export type DurableOptions = SubscribeOptions & { readonly cursor: string | CursorStore };

/** An event that can be acknowledged. */
class DurableEvent extends BusEvent {
  readonly #subscription: DurableSubscription;
  #acknowledged: Promise<void> | undefined;

  constructor(event: BusEvent, subscription: DurableSubscription) {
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

/** An event that has been returned. */
interface Returned {
  readonly event: EventKey;
  /** {@linkcode Subscription.settled} when it was returned. */
  readonly settled: string | undefined;
  /** {@linkcode Subscription.listed} at that time. */
  readonly listed: string | undefined;
  isHandled: boolean;
}

/** A subscription with a cursor. */
export class DurableSubscription implements Subscription {
  readonly ready: Promise<Position | undefined>;
  readonly #isManual: boolean;
  readonly #onGap: (gap: GapError) => void;
  readonly #onUnreadable: (error: UnreadableEventError) => void;
  readonly #opened: Promise<Subscription | undefined>;
  /** The cursor, until it is closed. */
  #cursor: Cursor | undefined;
  /** The last change of the cursor. It is saved after all changes before it. */
  #saved: void | Promise<void> = undefined;
  #subscription: Subscription | undefined;
  /** The events that have been returned, beginning with the oldest that has not been handled. */
  readonly #returned = new Queue<Returned>();
  /**
   * Those of them that are dated before all that follow, so the first is the oldest. That may be a handled event from a
   * clock that is behind. A client of a hub on NATS must not resume after it, since it would miss an unhandled one.
   */
  readonly #oldest: EventKey[] = [];
  readonly #unhandled = new Map<string, Returned>();
  /** The events that the following calls of `next()` acknowledge, one each. */
  readonly #toAcknowledge = new Queue<BusEvent>();
  /** Resolves when the last call of `next()` has been answered. */
  #answered = Promise.resolve();
  #isCancelled = false;
  /** Whether there are no more events. */
  #hasEnded = false;

  /**
   * Opens the cursor, then subscribes.
   *
   * @param options of the subscription
   * @param subscribe subscribes to the bus without a cursor
   */
  constructor(options: DurableOptions, subscribe: (options: SubscribeOptions) => Subscription) {
    this.#isManual = options.ack === "manual";
    this.#onGap = options.onGap ?? warn;
    this.#onUnreadable = options.onUnreadable ?? warn;
    const opening = this.#open(options, subscribe);
    this.ready = opening.then((subscription) => subscription?.ready);
    // A failure reaches next(), too.
    this.ready.catch(() => {});
    this.#opened = opening;
  }

  get caughtUp(): boolean | undefined {
    return this.#subscription === undefined ? false : this.#subscription.caughtUp;
  }

  get settled(): string | undefined {
    return this.#subscription?.settled;
  }

  get listed(): string | undefined {
    return this.#subscription?.listed;
  }

  async next(): Promise<IteratorResult<BusEvent, undefined>> {
    // One call at a time: `settled` of the subscription belongs to the event that it returned last.
    const before = this.#answered;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#answered = promise;
    try {
      await this.#acknowledgeNext();
      await before;
      return await this.#next();
    } finally {
      resolve(before);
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

  async #next(): Promise<IteratorResult<BusEvent, undefined>> {
    const subscription = await this.#opened;
    const value = subscription && await this.#take(subscription);
    if (value === undefined) return { done: true, value };
    const { id, time } = value;
    const { settled, listed } = subscription ?? {};
    const returned: Returned = { event: { id, time }, settled, listed, isHandled: false };
    this.#returned.push(returned);
    this.#oldest.length = this.#oldest.findLastIndex((earlier) => earlier.time < time) + 1;
    this.#oldest.push(returned.event);
    this.#unhandled.set(id, returned);
    this.#cursor?.returned(returned.event);
    const event = new DurableEvent(value, this);
    if (!this.#isManual) this.#toAcknowledge.push(event);
    return { done: false, value: event };
  }

  /** Takes the next event of the subscription. Returns `undefined` if there are no more. */
  async #take(subscription: Subscription): Promise<BusEvent | undefined> {
    for (;;) {
      try {
        const { value } = await subscription.next();
        if (value === undefined) await this.#end();
        return value;
      } catch (error) {
        if (error instanceof GapError) {
          this.#onGap(error);
          await this.#save((cursor) => cursor.recordGap(error.until));
        } else if (error instanceof UnreadableEventError) {
          this.#onUnreadable(error);
          // The payload will always be too long, so never deliver the event again. An event that is unreadable for
          // another reason may be readable at the next start.
          if (error instanceof OversizedEventError) await this.ack(error.event);
        } else {
          await this.#end();
          throw error;
        }
      }
    }
  }

  async ack(event: EventKey): Promise<void> {
    if (this.#cursor === undefined) {
      throw new BusError(
        `cannot acknowledge the event ${
          JSON.stringify(event.id)
        }: its subscription has ended; acknowledge events before you cancel it`,
      );
    }
    const returned = this.#unhandled.get(event.id);
    if (returned !== undefined) {
      returned.isHandled = true;
      this.#unhandled.delete(event.id);
    }
    // The moment that the bus reported with an event is valid once all events before it have been handled, too.
    let last: Returned | undefined;
    let passed = 0;
    for (let first; (first = this.#returned.first)?.isHandled;) {
      last = first;
      this.#returned.shift();
      if (this.#oldest[passed] === first.event) passed++;
    }
    this.#oldest.splice(0, passed);
    const settled = last?.settled;
    // While a bus returns a list of its events, others may arrive that come before them.
    const isNext = last !== undefined && (settled === undefined ? last.listed === undefined : last === returned);
    await this.#save((cursor) =>
      cursor.record(event, {
        settled,
        listed: last?.listed,
        isNext,
        unhandledCount: this.#unhandled.size,
        unhandledSince: () => this.#oldest.at(0)?.time,
      })
    );
    if (this.#hasEnded) await this.#end();
  }

  async return(): Promise<IteratorResult<BusEvent, undefined>> {
    this.#isCancelled = true;
    this.#toAcknowledge.clear();
    // This also ends the wait for a bus that is away.
    await this.#subscription?.return();
    await this.#opened.catch(() => {});
    await this.#close();
    return { done: true, value: undefined };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async #save(change: (cursor: Cursor) => void | Promise<void>): Promise<void> {
    if (this.#cursor === undefined) return;
    await (this.#saved = change(this.#cursor));
  }

  /**
   * Closes the cursor once every event is handled. A `for await` does not call `return()` after the last event or an
   * error.
   */
  async #end(): Promise<void> {
    this.#hasEnded = true;
    if (this.#unhandled.size === 0) await this.#close();
  }

  /** Closes the cursor once it is saved, so that another subscription can open it. */
  async #close(): Promise<void> {
    const cursor = this.#cursor;
    this.#cursor = undefined;
    // The caller of ack() receives the error.
    await Promise.allSettled([this.#saved]);
    cursor?.[Symbol.dispose]();
  }

  async #open(
    options: DurableOptions,
    subscribe: (options: SubscribeOptions) => Subscription,
  ): Promise<Subscription | undefined> {
    const { windowMs = WINDOW_MS, from = "start", signal, until } = options;
    checkStartPosition(from);
    const cursor = await openCursor(options.cursor, windowMs);
    this.#cursor = cursor;
    if (this.#isCancelled) return undefined;
    const { position } = cursor;
    try {
      const subscription = subscribe({ signal, from: position ?? from, until, windowMs, ...REJECT });
      this.#subscription = subscription;
      const reported = await subscription.ready;
      const start = reported === undefined && position === undefined && typeof from === "object" && "since" in from
        ? await positionBefore(from.since, (period) => subscribe({ signal, ...period }))
        : reported;
      if (start !== undefined) {
        await cursor.begin(start);
      } else if (position === undefined && signal?.aborted !== true && !this.#isCancelled) {
        throw new BusError(
          "cannot begin a cursor with new events: the bus does not report which events it has; " +
            "begin with the stored events, or after one of them",
        );
      }
      return subscription;
    } catch (error) {
      await this.#subscription?.return();
      await this.#close();
      throw error;
    }
  }
}

/**
 * Returns the position before the first event dated at a time or later, for a bus that does not report this position.
 * Hubs and 9P servers do not report it.
 *
 * @param time in the form of `formatTime`
 * @param subscribe subscribes to the same events
 */
async function positionBefore(time: string, subscribe: (options: SubscribeOptions) => Subscription): Promise<Position> {
  const keysIn = async (from: StartPosition, before: string) => {
    const keys: EventKey[] = [];
    // Ignore removed and unreadable events. They are dated before the time, too, so the subscriber does not want them.
    const events = subscribe({ from, until: { before }, onGap() {}, onUnreadable() {} });
    for await (const { id, time } of events) keys.push({ id, time });
    return keys;
  };
  // The bus repeats an event that arrived just before the subscription, unless the position names it.
  const recent = timeAt(Date.now() - 2 * WINDOW_MS);
  const edge = time < recent ? time : recent;
  const [after] = await keysIn({ last: 1 }, edge);
  return { after, seen: edge < time ? await keysIn({ since: edge }, time) : [] };
}

/**
 * Refuses a beginning that skips earlier events. A cursor records that all events up to a position have been handled.
 */
function checkStartPosition(from: NonNullable<SubscribeOptions["from"]>): void {
  const asked = from === "latest"
    ? "the latest event of each topic"
    : typeof from === "object" && "last" in from
    ? `the last ${from.last} events`
    : undefined;
  if (asked === undefined) return;
  throw new BusError(
    `cannot begin a cursor with ${asked}: a cursor covers all events up to a position; leave the cursor out, or begin with "start", "now" or a time`,
  );
}

async function openCursor(cursor: string | CursorStore, windowMs: number): Promise<Cursor> {
  if (typeof cursor === "string") {
    const { CursorFile } = await import("../position/cursor_file.ts");
    return await CursorFile.open(cursor, windowMs);
  }
  const { StoredCursor } = await import("../position/cursor_store.ts");
  return await StoredCursor.open(cursor, windowMs);
}
