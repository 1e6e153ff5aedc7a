/**
 * The last event of each topic, for a page that shows current state.
 *
 * @module
 */
import type { HubClient } from "../backends/hub/hub_client.ts";
import type { ReceivedEvent } from "../backends/hub/incoming.ts";
import type { ClientSubscription } from "../backends/hub/subscriptions.ts";
import { isNewer } from "../core/event/event.ts";
import { isExpired } from "../core/event/headers.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { MAX_TIMER_MS, type Timer } from "../platform/time/clock.ts";
import { type ListenerOptions, SpokeEvent, type SpokeListener, type SpokeStatus, toSpokeEvent } from "./event.ts";

/**
 * The last event of each topic that matches a filter, kept up to date. `Spoke.state` creates one.
 *
 * The state dispatches a `change` for each event that becomes the last one of its topic: first for those that the bus
 * has stored, then for those that follow. After a reconnect of the `Spoke`, it dispatches a `change` for each topic
 * that has changed meanwhile. A `CustomEvent` of the type `error` reports that the hub refuses the filter, for example
 * because its bus stores no events. It also reports that the hub does not accept the token. Then the state receives no
 * more events.
 *
 * When the last event of a topic expires, the state drops the topic, and dispatches a `delete` with the event that it
 * had.
 *
 * @typeParam Detail type of the payloads
 *
 * @example
 * ```ts
 * import { DirectoryBus } from "@ollie/ollie/directory";
 * import { serveHub } from "@ollie/ollie/hub";
 * import { Spoke } from "@ollie/ollie/spoke";
 * import assert from "node:assert/strict";
 *
 * const bus = new DirectoryBus(Deno.makeTempDirSync());
 * for (const color of ["red", "green"]) await bus.publish("light.north", color);
 * const hub = await serveHub(bus, { port: 0 });
 *
 * const spoke = new Spoke(hub.url);
 * const lights = spoke.state<string>("light.>");
 * await lights.ready;
 * assert.equal(lights.get("light.north")?.detail, "green");
 *
 * const changed = new Promise((resolve) => lights.addEventListener("change", ({ topic }) => resolve(topic)));
 * await bus.publish("light.south", "red");
 * assert.equal(await changed, "light.south");
 *
 * await spoke.close();
 * await hub.close();
 * await bus.close();
 * ```
 */
export class SpokeState<Detail = unknown> extends EventTarget
  implements Iterable<[topic: string, last: SpokeEvent<Detail>]>, Disposable {
  readonly #lastEventByTopic = new Map<string, SpokeEvent<Detail>>();
  readonly #expiryTimers = new Map<string, Timer>();
  readonly #client: HubClient;
  readonly #subscription: ClientSubscription;

  /** @ignore Only a `Spoke` has a client. */
  constructor(client: HubClient, filter: string) {
    super();
    this.#client = client;
    this.#subscription = client.subscriptions.add({
      filters: [filter],
      from: "latest",
      restartsOnReconnect: true,
      includeExpired: true,
      onEvent: (event) => this.#receive(event),
      onFailure: (error) => {
        this.#expiryTimers.forEach((timer) => clearTimeout(timer));
        const detail = { reason: error.message, topic: filter, error };
        if (error.code !== "closed") this.dispatchEvent(new CustomEvent<SpokeStatus>("error", { detail }));
      },
    });
  }

  /** Number of topics. */
  get size(): number {
    return this.#expiryTimers.size === 0 ? this.#lastEventByTopic.size : [...this].length;
  }

  /**
   * Resolves when the last event of each topic has been received. If the bus of the hub is in another process, some may
   * follow. Rejects with a {@linkcode BusError} if the hub refuses the filter, or the state is closed.
   */
  get ready(): Promise<void> {
    return this.#subscription.ready;
  }

  /** Returns the last event of a topic, if there is one. */
  get(topic: string): SpokeEvent<Detail> | undefined {
    const event = this.#lastEventByTopic.get(topic);
    // A browser delays the timers of a hidden page by up to a minute.
    return event && !isExpired(event) ? event : undefined;
  }

  /** Whether there is an event of a topic. */
  has(topic: string): boolean {
    return this.get(topic) !== undefined;
  }

  /** Iterates over the topics and their last events, in the order in which the topics were received first. */
  *[Symbol.iterator](): IterableIterator<[topic: string, last: SpokeEvent<Detail>]> {
    for (const entry of this.#lastEventByTopic) if (!isExpired(entry[1])) yield entry;
  }

  /** Adds a listener for events that become the last ones of their topics, or that the state drops. */
  override addEventListener(
    type: "change" | "delete",
    listener: SpokeListener<SpokeEvent<Detail>> | null,
    options?: ListenerOptions,
  ): void;
  /** Adds a listener for errors. */
  override addEventListener(
    type: "error",
    listener: SpokeListener<CustomEvent<SpokeStatus>> | null,
    options?: ListenerOptions,
  ): void;
  override addEventListener(
    type: string,
    listener: SpokeListener<SpokeEvent<Detail>> | SpokeListener<CustomEvent<SpokeStatus>> | null,
    options?: ListenerOptions,
  ): void {
    // An `EventTarget` is typed for listeners that take any `Event`.
    super.addEventListener(type, listener as EventListenerOrEventListenerObject | null, options);
  }

  /** Unsubscribes. The events that have been received stay until they expire. */
  close(): void {
    this.#client.subscriptions.remove(this.#subscription, new BusError("closed", "the state was closed"));
  }

  /** Unsubscribes, as {@linkcode SpokeState.close} does. */
  [Symbol.dispose](): void {
    this.close();
  }

  #receive(received: ReceivedEvent): void {
    const { topic, envelope: { at: id = "", time = "" } } = received;
    const last = this.#lastEventByTopic.get(topic);
    // After a reconnect, the hub sends the last events again.
    if (id === last?.id) return;
    // A slow publisher's event can arrive after a later one.
    if (isOrderedByTime(id, time) && last !== undefined && !isNewer({ id, time }, last)) return;
    // The caller has declared the type of the payloads.
    const event = toSpokeEvent("change", received) as SpokeEvent<Detail>;
    if (!this.#watchExpiry(event)) return;
    this.#lastEventByTopic.set(topic, event);
    this.dispatchEvent(event);
  }

  /** Drops the topic of an event when the event expires. Returns `false` if it has already expired. */
  #watchExpiry(event: SpokeEvent<Detail>): boolean {
    const { topic, deadline } = event;
    clearTimeout(this.#expiryTimers.get(topic));
    this.#expiryTimers.delete(topic);
    if (deadline === undefined) return true;
    const remainingMs = deadline - performance.now();
    const last = this.#lastEventByTopic.get(topic);
    if (remainingMs > 0) {
      this.#expiryTimers.set(topic, setTimeout(() => this.#watchExpiry(event), Math.min(remainingMs, MAX_TIMER_MS)));
    } else if (last !== undefined) {
      this.#lastEventByTopic.delete(topic);
      const { detail, id, time, headers } = last;
      this.dispatchEvent(new SpokeEvent("delete", { detail, topic, id, time, headers }));
    }
    return remainingMs > 0;
  }
}

/** Whether the last event of a topic is the last by date. That is so where ids begin with the digits of the time. */
function isOrderedByTime(id: string, time: string): boolean {
  return id.replace(/\D/g, "").startsWith(time.replace(/\..*|\D/g, ""));
}
