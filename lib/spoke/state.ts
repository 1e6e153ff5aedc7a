/**
 * The last event of each topic, for a page that shows current state.
 *
 * @module
 */
import { TokenRevokedError } from "../backends/hub/connect_error.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import type { Subscriber } from "../backends/hub/options.ts";
import type { ReceivedEnvelope } from "../backends/hub/received_envelope.ts";
import type { TokenProvider } from "../backends/hub/token_source.ts";
import { toTransport, type Transport } from "../backends/hub/transport.ts";
import { isNewer } from "../core/event/event.ts";
import { eventNameToFilter } from "../core/event/typed_events.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { connect } from "./connect.ts";
import { type SpokeEvent, type SpokeListener, type SpokeStatus, toSpokeEvent } from "./event.ts";

/** Options of a {@linkcode SpokeState}. */
export interface SpokeStateOptions {
  /** Token for the hub, if the URL has none, or a function that renews it. */
  readonly token?: string | TokenProvider;
  /** Further certificates to trust, PEM: that of the hub, or that of its issuer. Only Deno has this option. */
  readonly ca?: string;
  /** Closes the state when it is aborted. */
  readonly signal?: AbortSignal;
}

/**
 * The last event of each topic that matches a filter, by topics, kept up to date. `Spoke.state` makes one, too.
 *
 * It dispatches a `change` for each event that becomes the last one of its topic: first for those that the bus has
 * stored, then for those that follow. It reconnects whenever its connection closes, and then dispatches a `change` for
 * each topic that has changed meanwhile. A `CustomEvent` of the type `error` reports that the hub refuses the filter,
 * for example because its bus stores no events. It also reports that the hub does not accept the token. Then the state
 * receives no more events.
 *
 * @typeParam Detail type of the payloads
 *
 * @example
 * ```ts
 * import { DirectoryBus } from "@ollie/ollie/directory";
 * import { serveHub } from "@ollie/ollie/hub";
 * import { SpokeState } from "@ollie/ollie/spoke";
 * import assert from "node:assert/strict";
 *
 * const bus = new DirectoryBus(Deno.makeTempDirSync());
 * for (const color of ["red", "green"]) await bus.publish("light.north", color);
 * const hub = await serveHub(bus, { port: 0 });
 *
 * const lights = new SpokeState<string>(hub.url, "light.>");
 * await lights.ready;
 * assert.equal(lights.get("light.north")?.detail, "green");
 *
 * const changed = new Promise((resolve) => lights.addEventListener("change", ({ topic }) => resolve(topic)));
 * await bus.publish("light.south", "red");
 * assert.equal(await changed, "light.south");
 *
 * await lights.close();
 * await hub.close();
 * await bus.close();
 * ```
 */
export class SpokeState<Detail = unknown> extends EventTarget
  implements Iterable<[topic: string, last: SpokeEvent<Detail>]>, AsyncDisposable {
  readonly #lastEventByTopic = new Map<string, SpokeEvent<Detail>>();
  readonly #client: HubClient;
  /** Whether the client is that of a `Spoke`. */
  readonly #isClientShared: boolean;
  readonly #subscriber: Subscriber;
  readonly #signal: AbortSignal | undefined;
  readonly #abort = () => void this.close();
  #isClosed = false;

  /**
   * Starts to connect.
   *
   * @param hub URL of the hub, `ws://HOST:PORT/` or `wss://HOST/`, with a token as in `ws://:TOKEN@HOST/`; or a
   * transport that can reconnect
   * @param filter a name such as `light:Living Room`, or a filter such as `light.>`
   * @throws {FilterError} If it is neither.
   * @throws {BusError} If the URL is not a hub's, or the token cannot be sent.
   */
  constructor(hub: string | URL | Transport, filter: string, options?: SpokeStateOptions);
  /** @ignore A `Spoke` passes its client. */
  constructor(client: HubClient, filter: string, options?: SpokeStateOptions);
  constructor(hub: string | URL | Transport | HubClient, filter: string, options: SpokeStateOptions = {}) {
    super();
    const { signal } = options;
    this.#subscriber = {
      filter: eventNameToFilter(filter),
      from: "latest",
      restartsOnReconnect: true,
      onEvent: (topic, received) => this.#receive(topic, received),
      onFailure: (error) => {
        const detail = error instanceof TokenRevokedError ? error.status : { reason: error.message, topic: filter };
        this.dispatchEvent(new CustomEvent<SpokeStatus>("error", { detail }));
      },
    };
    this.#isClientShared = hub instanceof HubClient;
    this.#client = hub instanceof HubClient ? hub : connect(toTransport(hub, options), {}, {});
    this.#client.subscribe(this.#subscriber);
    this.#signal = signal;
    signal?.addEventListener("abort", this.#abort, { once: true });
    if (signal?.aborted) this.close();
  }

  /** Number of topics. */
  get size(): number {
    return this.#lastEventByTopic.size;
  }

  /**
   * Resolves when the last event of each topic has been received. If the bus of the hub is in another process, some may
   * follow. Rejects with a {@linkcode BusError} if the hub refuses the filter, or the state is closed.
   */
  get ready(): Promise<void> {
    if (!this.#isClosed) return this.#client.waitUntilSubscribed([this.#subscriber]);
    return Promise.reject(new BusError("closed", `the state of ${JSON.stringify(this.#subscriber.filter)} was closed`));
  }

  /** Returns the last event of a topic, if there is one. */
  get(topic: string): SpokeEvent<Detail> | undefined {
    return this.#lastEventByTopic.get(topic);
  }

  /** Whether there is an event of a topic. */
  has(topic: string): boolean {
    return this.#lastEventByTopic.has(topic);
  }

  /** Iterates over the topics and their last events, in the order in which the topics were received first. */
  [Symbol.iterator](): IterableIterator<[topic: string, last: SpokeEvent<Detail>]> {
    return this.#lastEventByTopic.entries();
  }

  /** Adds a listener for events that become the last ones of their topics. */
  override addEventListener(
    type: "change",
    listener: SpokeListener<SpokeEvent<Detail>> | null,
    options?: AddEventListenerOptions | boolean,
  ): void;
  /** Adds a listener for errors. */
  override addEventListener(
    type: "error",
    listener: SpokeListener<CustomEvent<SpokeStatus>> | null,
    options?: AddEventListenerOptions | boolean,
  ): void;
  override addEventListener(
    type: string,
    listener: SpokeListener<SpokeEvent<Detail>> | SpokeListener<CustomEvent<SpokeStatus>> | null,
    options?: AddEventListenerOptions | boolean,
  ): void {
    // An `EventTarget` is typed for listeners that take any `Event`.
    super.addEventListener(type, listener as EventListenerOrEventListenerObject | null, options);
  }

  /**
   * Unsubscribes, and closes the connection unless it is that of a `Spoke`. The events that have been received stay.
   *
   * @returns when the connection has closed
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#signal?.removeEventListener("abort", this.#abort);
    this.#client.unsubscribe(this.#subscriber);
    if (!this.#isClientShared) await this.#client.close();
  }

  /** As {@linkcode SpokeState.close}. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #receive(topic: string, received: ReceivedEnvelope): void {
    const { at: id = "", time = "" } = received;
    const last = this.#lastEventByTopic.get(topic);
    // After a reconnect, the hub sends the last events again.
    if (id === last?.id) return;
    // A slow publisher's event can arrive after a later one.
    if (isOrderedByTime(id, time) && last !== undefined && !isNewer({ id, time }, last)) return;
    // The caller has declared the type of the payloads.
    const event = toSpokeEvent("change", topic, received) as SpokeEvent<Detail>;
    this.#lastEventByTopic.set(topic, event);
    this.dispatchEvent(event);
  }
}

/** Whether the last event of a topic is the last by date. That is so where ids begin with the digits of the time. */
function isOrderedByTime(id: string, time: string): boolean {
  return id.replace(/\D/g, "").startsWith(time.replace(/\..*|\D/g, ""));
}
