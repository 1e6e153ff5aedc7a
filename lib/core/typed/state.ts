/**
 * The last event of each topic, for a program or a page that shows current state.
 *
 * @module
 */
import type { BusError } from "../../platform/errors/bus_error.ts";
import { programTime, realTime, type Timer } from "../../platform/time/clock.ts";
import { isNewer } from "../event/event.ts";
import { computeRemainingMs, findExpiry, isExpired } from "../event/headers.ts";
import { eventNameToTopic, typeAndIdToTopic } from "../event/topic.ts";
import { type BusEvent, type SourceEvent, SpokeEvent, TypedEvent } from "./event.ts";
import type { ListenerOptions, SpokeListener, SpokeStatus } from "./event.ts";
import type { AnyName } from "./names.ts";

/**
 * The events that a {@linkcode State} dispatches.
 *
 * @typeParam Detail type of the values
 */
export interface StateEvents<Detail> {
  /** An event has become the last one of its topic: first the stored ones, then those that follow. */
  readonly change: SpokeEvent<Detail>;
  /** The last event of a topic has expired, so the state has dropped the topic. This is the event that it had. */
  readonly delete: SpokeEvent<Detail>;
  /** The state receives no more events, for example because the bus stores none, or the token may not read them. */
  readonly error: CustomEvent<SpokeStatus>;
}

/**
 * The last event of each topic that matches a filter, kept up to date. It iterates over the topics and their events, in
 * the order in which the topics were received first. It closes with its bus.
 *
 * @typeParam Detail type of the values
 *
 * @example
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import assert from "node:assert/strict";
 *
 * await using bus = await openBus<{ light: [place: string, color: string] }>(Deno.makeTempDirSync());
 * for (const color of ["red", "green"]) await bus.publish("light:north", color);
 *
 * using lights = bus.state("light:*");
 * await lights.ready;
 * assert.equal(lights.get("light:north")?.detail, "green");
 *
 * const changed = new Promise((resolve) => lights.addEventListener("change", ({ name }) => resolve(name.id)));
 * await bus.publish("light:south", "red");
 * assert.equal(await changed, "south");
 * ```
 */
export interface State<Detail = unknown> extends Iterable<[topic: string, last: BusEvent<Detail>]>, Disposable {
  /**
   * Resolves when the last event of each topic has been received. If a hub's bus is a 9P server, some may
   * follow. Rejects with a {@linkcode BusError} if the bus refuses the filter, or the state is closed before.
   */
  readonly ready: Promise<void>;
  /** Number of topics. */
  readonly size: number;
  /** Returns the last event with a topic or a name, if there is one. */
  get(name: AnyName): BusEvent<Detail> | undefined;
  /** Whether there is an event with a topic or a name. */
  has(name: AnyName): boolean;
  /** Adds a listener, as on any `EventTarget`. */
  addEventListener<Type extends keyof StateEvents<Detail>>(
    type: Type,
    listener: SpokeListener<StateEvents<Detail>[Type]>,
    options?: ListenerOptions,
  ): void;
  /** Removes a listener, as on any `EventTarget`. */
  removeEventListener<Type extends keyof StateEvents<Detail>>(
    type: Type,
    listener: SpokeListener<StateEvents<Detail>[Type]>,
    options?: EventListenerOptions | boolean,
  ): void;
  /** Unsubscribes. The events that have been received stay until they expire. */
  close(): void;
}

/**
 * Passes on the last event of each topic, also an expired one, and then the later events. An event may come twice. No
 * callback is called before this function has returned. `onFailure` gets the code `closed` after `close`.
 */
export type FollowLatest = (
  filter: string,
  onEvent: (event: SourceEvent) => void,
  onFailure: (error: BusError) => void,
) => { readonly ready: Promise<void>; close(): void };

/** The last event of a topic. Its source knows when it expires. */
interface Entry {
  readonly source: SourceEvent;
  readonly event: BusEvent;
}

/** Keeps the last events, and drops those that expire. */
export class TopicState extends EventTarget {
  readonly #entries = new Map<string, Entry>();
  readonly #expiryTimers = new Map<string, Timer>();
  readonly #subscription: ReturnType<FollowLatest>;

  constructor(filter: string, followLatest: FollowLatest) {
    super();
    this.#subscription = followLatest(filter, (event) => this.#receive(event), (error) => {
      this.#expiryTimers.forEach((timer) => realTime.clearTimeout(timer));
      const detail = { reason: error.message, topic: filter, error };
      if (error.code !== "closed") this.dispatchEvent(new CustomEvent<SpokeStatus>("error", { detail }));
    });
  }

  get size(): number {
    return this.#expiryTimers.size === 0 ? this.#entries.size : [...this].length;
  }

  get ready(): Promise<void> {
    return this.#subscription.ready;
  }

  get(name: AnyName): BusEvent | undefined {
    const entry = typeof name === "string"
      ? this.#entries.get(name) ?? this.#entries.get(eventNameToTopic(name))
      : this.#entries.get(typeAndIdToTopic({ type: name.type, id: `${name.id}` }));
    // A browser delays the timers of a hidden page by up to a minute.
    return entry && !isExpired(entry.source) ? entry.event : undefined;
  }

  has(name: AnyName): boolean {
    return this.get(name) !== undefined;
  }

  *[Symbol.iterator](): IterableIterator<[topic: string, last: BusEvent]> {
    for (const [topic, { source, event }] of this.#entries) if (!isExpired(source)) yield [topic, event];
  }

  close(): void {
    this.#subscription.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #receive(source: SourceEvent): void {
    const { topic, id, time } = source;
    const last = this.#entries.get(topic)?.source;
    if (id === last?.id) return;
    // A slow publisher's event can arrive after a later one.
    if (isOrderedByTime(id, time) && last !== undefined && !isNewer(source, last)) return;
    if (!this.#watchExpiry(source)) return;
    const event = new TypedEvent(source);
    this.#entries.set(topic, { source, event });
    this.dispatchEvent(new SpokeEvent("change", event));
  }

  /** Drops the topic of an event when the event expires. Returns `false` if it has already expired. */
  #watchExpiry(source: SourceEvent): boolean {
    const { topic } = source;
    realTime.clearTimeout(this.#expiryTimers.get(topic));
    this.#expiryTimers.delete(topic);
    const remainingMs = computeRemainingMs(findExpiry(source));
    if (remainingMs === undefined) return true;
    const last = this.#entries.get(topic);
    if (remainingMs > 0) {
      this.#expiryTimers.set(
        topic,
        realTime.setTimeout(() => this.#watchExpiry(source), programTime.toRealDelay(remainingMs)),
      );
    } else if (last !== undefined) {
      this.#entries.delete(topic);
      this.dispatchEvent(new SpokeEvent("delete", last.event));
    }
    return remainingMs > 0;
  }
}

/** Whether the last event of a topic is the last by date. That is so where ids begin with the digits of the time. */
function isOrderedByTime(id: string, time: string): boolean {
  return id.replace(/\D/g, "").startsWith(time.replace(/\..*|\D/g, ""));
}
