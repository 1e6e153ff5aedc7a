/**
 * The base class of a backend outside this package that stores events in one order.
 *
 * @module
 */
import { createIncreasingClock, formatTime, systemClock } from "../../platform/time/clock.ts";
import type { EventParts } from "../event/event.ts";
import { AbstractBus } from "./abstract_bus.ts";
import type { Published, PublishOptions, SubscribeOptions, Subscription } from "./bus.ts";
import { type Capabilities, NO_CAPABILITIES } from "./capabilities.ts";
import { checkCapabilities, checkPublish } from "./publish/options.ts";
import type { Log, LogQuery } from "./subscription/log.ts";
import { LogSubscription } from "./subscription/log_subscription.ts";
import { type TailListener, Tails } from "./subscription/tail.ts";

/** All buses of a process share this clock, since several of them may append to one log. */
const clock = createIncreasingClock(systemClock);

/**
 * A bus on a {@linkcode Log}. It validates events, and implements subscriptions with replay, live events and cursors.
 * A subclass appends to its log, reads it and follows it. `docs/guides/backend.md` has a complete one.
 *
 * @typeParam Offset a point between two events of the log
 *
 * @example
 * ```ts
 * import { type EventParts, LogBus } from "@ollie/ollie/backend";
 *
 * // The writing half of a bus whose offsets count the events of an array.
 * abstract class ArrayBus extends LogBus<number> {
 *   protected readonly events: EventParts[] = [];
 *   protected append(event: Omit<EventParts, "id">) {
 *     const id = String(this.events.length + 1);
 *     this.events.push({ ...event, id });
 *     return { id, time: event.time };
 *   }
 * }
 * ```
 */
export abstract class LogBus<Offset> extends AbstractBus {
  readonly #tails = new Tails<Offset>((listener, signal) => this.followLog(listener, signal));
  readonly #subscriptions = new Set<LogSubscription<Offset>>();

  /** Only `replay`. A subclass adds its other features, or `publish` refuses their options. */
  override get capabilities(): Capabilities {
    return { ...NO_CAPABILITIES, replay: true };
  }

  /**
   * Stores one event. Events must keep the order of the calls, which may overlap.
   *
   * @param event a valid event, dated now, with its own copy of the payload
   * @param options validated options, such as the `deduplicationId`
   * @returns the id and the time with which subscribers receive the event
   */
  protected abstract append(event: Omit<EventParts, "id">, options: PublishOptions): Published | Promise<Published>;

  /** Returns a new reader of the log, for one subscription. */
  protected abstract openLog(query: LogQuery): Log<Offset>;

  /**
   * Reports the end of the log, then each new entry of any publisher. One call serves all live subscriptions. If it
   * rejects, they fail.
   *
   * @param listener receives the entries
   * @param signal aborted when the last live subscription ends
   */
  protected abstract followLog(listener: TailListener<Offset>, signal: AbortSignal): Promise<void>;

  /** Validates an event, and appends it to the log. */
  async publish(topic: string, payload: Uint8Array | string, options: PublishOptions = {}): Promise<Published> {
    const [bytes, checked] = checkPublish(topic, payload, options);
    checkCapabilities(topic, checked, this.capabilities);
    const { headers, via, time: originalTime } = checked;
    return await this.append({ time: formatTime(clock()), originalTime, topic, payload: bytes, headers, via }, checked);
  }

  /** Subscribes to the log. */
  protected subscribeTo(filters: readonly string[], options: SubscribeOptions): Subscription {
    const subscription: LogSubscription<Offset> = new LogSubscription({
      filters,
      options,
      open: (query) => Object.assign(this.openLog(query), { tails: this.#tails }),
      onEnd: () => this.#subscriptions.delete(subscription),
    });
    this.#subscriptions.add(subscription);
    if (options.signal?.aborted) subscription.end();
    return subscription;
  }

  /** Cancels the subscriptions. A subclass that holds a connection overrides it, and calls it first. */
  protected closeBackend(): Promise<void> {
    for (const subscription of this.#subscriptions) subscription.end();
    return Promise.resolve();
  }
}
