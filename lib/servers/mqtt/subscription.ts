/**
 * One subscription of a connected client. It sends the retained messages first, and then the events of its feed, as the
 * options of the subscription say.
 *
 * @module
 */
import type { RawSubscription } from "../../core/bus/bus.ts";
import type { Position, StartPosition } from "../../core/bus/position/position.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { isRetained } from "../../core/event/headers.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { getDeliveryQos, isPublishedBy } from "../../protocols/mqtt/message.ts";
import type { ConnectedClient } from "./connected_client.ts";
import { createEvictionError, type FeedReceiver, type OfferResult, reserveEvent } from "./feed.ts";
import type { Outbox, Sender } from "./outbox.ts";
import type { SessionSubscription } from "./sessions.ts";

/** Assumed maximum difference between the clocks of a publisher and this server, in milliseconds. */
const CLOCK_TOLERANCE_MS = 2000;

/** A subscription of a session, on one connection. */
export class MqttSubscription implements FeedReceiver, Sender {
  /** The subscription's state in the session, which outlasts the connection. */
  readonly state: SessionSubscription;
  readonly #client: ConnectedClient;
  readonly #outbox: Outbox;
  /** When the client has subscribed, in milliseconds since 1970; `undefined` until the server has answered. */
  #subscribedAt: number | undefined;
  #hasEnded = false;
  /** The running search for retained events. */
  #retainedQuery: RawSubscription | undefined;
  /** Retries the retained event that backpressure has blocked. */
  #retryRetained: (() => void) | undefined;
  /** The ids of recent events that the search has sent, by their topics. The feed may offer them again. */
  readonly #sentRetainedIds = new Map<string, string>();

  constructor(state: SessionSubscription, client: ConnectedClient, outbox: Outbox) {
    this.state = state;
    this.#client = client;
    this.#outbox = outbox;
  }

  /**
   * Starts delivery after the SUBACK or CONNACK. Pending retained messages come first.
   *
   * @param subscribedAt when the packet of the client has arrived, in milliseconds since 1970
   */
  start(subscribedAt: number): void {
    this.#subscribedAt = subscribedAt;
    this.state.feed.offer();
  }

  /**
   * Sends the pending retained messages. Does nothing while another call sends them.
   *
   * @throws {BusError} If the bus cannot be read.
   */
  async sendRetained(): Promise<void> {
    const { bus, filters, onMissed } = this.state.feed.options;
    // A client may repeat its subscription many times during a search. One more search answers all of them.
    while (this.state.needsRetained && this.#retainedQuery === undefined && !this.#hasEnded) {
      this.state.needsRetained = false;
      const options = { from: "retained", until: "now", onGap: onMissed, onUnreadable: onMissed } as const;
      const query = this.#retainedQuery = bus.subscribe(filters.filters, options);
      while (await this.#sendNextRetained(query)) if (isTurnOver()) await waitForTurn();
      this.#retainedQuery = undefined;
    }
    this.state.feed.offer();
  }

  /** Returns whether more may follow. A `for await` would hold each event, uncounted, until the next one is read. */
  async #sendNextRetained(query: RawSubscription): Promise<boolean> {
    const { value: event } = await query.next();
    if (event !== undefined) await this.#sendWithBackpressure(event);
    return event !== undefined;
  }

  #sendWithBackpressure(event: RawEvent): Promise<void> {
    const { waiting } = this.#client.host;
    const owner = { drop: () => this.fail(createEvictionError()) };
    return new Promise((resolve) => {
      this.#retryRetained = () => {
        const result = this.#hasEnded ? "declined" : this.#send(event, [event.topic], "retained");
        if (result === "busy") return reserveEvent(waiting, event, owner);
        waiting.release(event, owner);
        const isRecent = parseEpochMs(event.time) >= (this.#subscribedAt ?? 0) - CLOCK_TOLERANCE_MS;
        if (result === "taken" && isRecent) this.#sentRetainedIds.set(event.topic, event.id);
        this.#retryRetained = undefined;
        resolve();
      };
      this.#retryRetained();
    });
  }

  tryDeliver(event: RawEvent, before: Position | undefined): OfferResult {
    if (this.#subscribedAt === undefined || this.state.needsRetained || this.#retainedQuery !== undefined) {
      return "busy";
    }
    const { filters } = this.state.feed.options.filters;
    const isDuplicate = this.#sentRetainedIds.get(event.topic) === event.id;
    const result = isDuplicate ? "taken" : this.#send(event, filters, before === undefined ? "now" : { after: before });
    // After an older event of the topic, the client needs the retained one again. It would keep the old value.
    if (result === "taken") this.#sentRetainedIds.delete(event.topic);
    return result;
  }

  retry(): void {
    if (this.#retryRetained === undefined) this.state.feed.offer();
    else this.#retryRetained();
  }

  fail(error: unknown): void {
    this.#client.fail(error);
  }

  /** Stops reading the bus. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    if (this.#retainedQuery !== undefined) this.state.needsRetained = true;
    this.#outbox.removeSender(this);
    this.#retryRetained?.();
    await Promise.all([this.state.feed.leave(this), this.#retainedQuery?.return()]);
  }

  #send(event: RawEvent, filters: readonly string[], from: StartPosition): OfferResult {
    if (!this.#shouldDeliver(event)) return "declined";
    if (!this.#outbox.requestCapacity(this)) return "busy";
    const { qos, retainAsPublished, subscriptionIdentifier } = this.state.options;
    this.#outbox.send(event, {
      qos: getDeliveryQos(event, qos),
      retain: from === "retained" || (retainAsPublished && isRetained(event.headers)),
      subscriptionIdentifier,
      eventId: event.id,
      filters,
      from,
      onMissed: this.state.feed.options.onMissed,
    });
    return "taken";
  }

  #shouldDeliver(event: RawEvent): boolean {
    const { id, visitor } = this.#client;
    const { feed, options } = this.state;
    if (!feed.options.filters.matches(event.topic) || !visitor.mayReceive(event.topic, event.payload)) {
      return false;
    }
    return !(options.noLocal && isPublishedBy(event, id));
  }
}
