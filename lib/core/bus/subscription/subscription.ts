/**
 * The base class of the subscriptions of all backends. It answers calls of `next()` in order, skips expired events,
 * reports gaps and unreadable events, and ends by a call, by a signal, or with an error. A backend only provides the
 * next event.
 *
 * @module
 */
import type { BusError } from "../../../platform/errors/bus_error.ts";
import { warn } from "../../../platform/runtime/errors.ts";
import {
  formatTime,
  parseEpochMs,
  programTime,
  realTime,
  systemClock,
  type Timer,
} from "../../../platform/time/clock.ts";
import { GapError, UnreadableEventError } from "../../event/errors.ts";
import type { EventKey, RawEvent } from "../../event/event.ts";
import { isExpired } from "../../event/headers.ts";
import type { RawSubscribeOptions } from "../bus.ts";
import type { Position } from "../position/position.ts";

/** An event, or the error that is reported in its place. */
export type EventOrError = RawEvent | UnreadableEventError | GapError;

/** Approximate memory of a queued event besides its payload, in bytes. */
export const EVENT_OVERHEAD_BYTES = 256;

/**
 * Returns the approximate memory of an event in a queue, in bytes.
 *
 * @param delivery an event, or the error that is reported in its place
 */
export function estimateQueuedBytes(delivery: EventOrError): number {
  return (delivery instanceof Error ? 0 : delivery.payload.length) + EVENT_OVERHEAD_BYTES;
}

/** A call of `next()` that waits. */
export interface PendingRead<Event> {
  resolve(result: IteratorResult<Event, undefined>): void;
  reject(error: unknown): void;
}

/** Options of a subscription that concern all backends. */
export type ReaderOptions = Omit<RawSubscribeOptions, "from" | "resumable" | "cursor" | "widenCursor" | "ack">;

/** Callbacks that make `next()` reject with each gap and each unreadable event. The next call continues after it. */
export const REJECT_ON_LOSS: Readonly<Record<"onGap" | "onUnreadable", (error: BusError) => never>> = {
  onGap: rethrow,
  onUnreadable: rethrow,
};

function rethrow(error: BusError): never {
  throw error;
}

/** A subscription that is read by pulling: it takes an event from the backend when a subscriber asks for one. */
export abstract class PullSubscription<Event extends EventKey = RawEvent> {
  /** Whether the subscription has begun or failed to; `undefined` until then. */
  #startResult: "begun" | { readonly error: unknown } | undefined;
  /**
   * The promise of {@linkcode ready}, created on first use: there may be tens of thousands of subscriptions, and few
   * callers read it.
   */
  #ready: PromiseWithResolvers<void> | undefined;
  #pendingReads: PendingRead<Event>[] = [];
  /** Whether the waiting calls will be answered in a later time slice. */
  #isWakeScheduled = false;
  #ended = false;
  #failure: { readonly error: unknown } | undefined;
  readonly #onGap: (gap: GapError) => void;
  readonly #onUnreadable: (error: UnreadableEventError) => void;
  readonly #onIdle: (() => void) | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #onAbort: (() => void) | undefined;
  readonly #until: RawSubscribeOptions["until"];
  readonly #includeExpired: boolean | undefined;
  #untilTimer: Timer | undefined;

  /**
   * @param options `signal` cancels the subscription. If it is aborted already, the backend calls {@linkcode end}
   * itself.
   */
  constructor({ signal, onGap = warn, onUnreadable = warn, onIdle, until, includeExpired }: ReaderOptions) {
    this.#includeExpired = includeExpired;
    this.#until = until;
    this.#onGap = onGap;
    this.#onUnreadable = onUnreadable;
    this.#onIdle = onIdle;
    if (signal === undefined) return;
    this.#signal = signal;
    this.#onAbort = () => this.end();
    signal.addEventListener("abort", this.#onAbort, { once: true });
  }

  get ready(): Promise<void> {
    if (this.#ready === undefined) {
      this.#ready = Promise.withResolvers();
      // Mark the rejection as handled: next() reports the same error.
      this.#ready.promise.catch(() => {});
      this.#settleReady();
    }
    return this.#ready.promise;
  }

  /** Settles {@linkcode ready}, once it has been read and the result is known. */
  #settleReady(): void {
    if (this.#startResult === undefined) return;
    if (this.#startResult === "begun") this.#ready?.resolve();
    else this.#ready?.reject(this.#startResult.error);
  }

  /**
   * Takes the next event from the backend.
   *
   * @returns `undefined` while there is none
   * @throws {GapError} In place of removed events. Another call continues after them.
   * @throws {UnreadableEventError} In place of one event. Another call continues after it.
   */
  protected abstract take(): Event | undefined;

  /**
   * Whether the subscription returns only events that were stored when it began. Then {@linkcode take} returns no live
   * event.
   */
  protected get isStoredOnly(): boolean {
    return this.#until === "now";
  }

  /** Whether `until` excludes all events that are published from now on. */
  protected get isPastEndTime(): boolean {
    return this.#until === "now" || (this.#until !== undefined && formatTime(systemClock()) >= this.#until.before);
  }

  /**
   * Whether {@linkcode take} returns `undefined` because the backend has no more events at the moment, and not because
   * it is still reading them.
   */
  protected get isDrained(): boolean {
    return true;
  }

  /** Takes the next event that has not expired. Gaps and unreadable events go to the callbacks. */
  #takeNext(): Event | undefined {
    for (;;) {
      try {
        const event = this.take();
        if (event !== undefined && !this.#includeExpired && isExpired(event)) continue;
        const until = this.#until;
        if (until === undefined) return event;
        if (event === undefined && this.#shouldEnd()) this.end();
        if (event === undefined || until === "now" || event.time < until.before) return event;
      } catch (error) {
        if (error instanceof GapError) this.#onGap(error);
        else if (error instanceof UnreadableEventError) this.#onUnreadable(error);
        else throw error;
      }
    }
  }

  /** Whether `until` ends the subscription now that the backend returns no event. */
  #shouldEnd(): boolean {
    return this.isPastEndTime && this.#startResult !== undefined && this.#failure === undefined && this.isDrained;
  }

  /** Wakes the waiting calls at the time of `until`. */
  #scheduleEnd(): void {
    if (typeof this.#until !== "object" || this.#ended) return;
    if (this.isPastEndTime) return this.wake();
    // `Date.now()` can be a little ahead of the clock of `isPastEndTime`.
    const remainingMs = Math.max(1, parseEpochMs(this.#until.before) + 1 - Date.now());
    this.#untilTimer = realTime.setTimeout(() => this.#scheduleEnd(), programTime.toRealDelay(remainingMs));
  }

  /** Releases the subscription's resources in its backend. Called once, when it ends. */
  protected abstract release(): void;

  /** Records that the subscription has begun: no event can be missed from here on. */
  protected markReady(): void {
    this.#startResult ??= "begun";
    this.#settleReady();
    this.wake();
    if (this.#untilTimer === undefined) this.#scheduleEnd();
  }

  get caughtUp(): boolean | undefined {
    return this.#pendingReads.length > 0 && !this.#isWakeScheduled && this.#startResult !== undefined;
  }

  /** The position of the subscription; `undefined` unless a backend that keeps events overrides it. */
  get position(): Position | undefined {
    return undefined;
  }

  next(): Promise<IteratorResult<Event, undefined>> {
    // Fast path: with a backlog, the call need not be queued.
    if (this.#pendingReads.length === 0 && !this.#ended) {
      try {
        const value = this.#takeNext();
        if (value !== undefined) return Promise.resolve({ done: false, value });
      } catch (error) {
        return Promise.reject(error);
      }
    }
    return new Promise((resolve, reject) => {
      this.#pendingReads.push({ resolve, reject });
      this.wake();
    });
  }

  /** Answers the waiting calls of `next()`, as far as there are events. The backend calls it when there may be more. */
  wake(): void {
    this.#isWakeScheduled = false;
    for (let pendingRead; (pendingRead = this.#pendingReads.shift()) !== undefined;) {
      try {
        const value = this.#ended ? undefined : this.#takeNext();
        if (value !== undefined) {
          pendingRead.resolve({ done: false, value });
        } else if (this.#failure !== undefined) {
          pendingRead.reject(this.#failure.error);
          this.end();
        } else if (this.#ended) {
          pendingRead.resolve({ done: true, value: undefined });
        } else {
          this.#pendingReads.unshift(pendingRead);
          break;
        }
      } catch (error) {
        pendingRead.reject(error);
      }
    }
    if (this.#pendingReads.length > 0) this.#onIdle?.();
  }

  /**
   * Calls {@linkcode wake} in a given time slice.
   *
   * @param timeSlice resolves when the time slice begins; `undefined` means at once
   */
  scheduleWake(timeSlice: Promise<void> | undefined): void {
    if (timeSlice === undefined) return this.wake();
    if (this.#isWakeScheduled || this.#pendingReads.length === 0) return;
    this.#isWakeScheduled = true;
    timeSlice.then(() => this.wake());
  }

  /** Ends the subscription with an error. `next()` first returns the events that can still be taken, then rejects. */
  fail(error: unknown): void {
    if (this.#ended || this.#failure !== undefined) return;
    this.#failure = { error };
    this.#startResult ??= { error };
    this.#settleReady();
    this.wake();
  }

  /** Ends the subscription. Waiting calls of `next()` return `done`. */
  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#failure = undefined;
    this.#startResult ??= "begun";
    this.#settleReady();
    if (this.#onAbort !== undefined) this.#signal?.removeEventListener("abort", this.#onAbort);
    realTime.clearTimeout(this.#untilTimer);
    this.release();
    this.wake();
  }

  ack(_event: EventKey): Promise<void> {
    return Promise.resolve();
  }

  return(): Promise<IteratorResult<Event, undefined>> {
    this.end();
    return Promise.resolve({ done: true, value: undefined });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

/** Returns the time of an event, or of the event for which an error stands. */
export function findEventTime(content: EventKey | GapError | UnreadableEventError | undefined): string | undefined {
  if (content instanceof GapError) return content.until.time;
  return content instanceof UnreadableEventError ? content.event?.time : content?.time;
}
