/**
 * One subscription of a connected client. It sends the retained messages first, and then the events of its feed, as the
 * options of the subscription say.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../async/event_loop.ts";
import type { Subscription } from "../bus/bus.ts";
import type { Position, StartPosition } from "../bus/position/position.ts";
import type { BusEvent } from "../event/event.ts";
import { isRetained } from "../event/retained.ts";
import { millisecondsOf } from "../time/clock.ts";
import type { ConnectedClient } from "./connected_client.ts";
import type { Answer, Receiver } from "./feed.ts";
import type { Outbox, Sender } from "./outbox.ts";
import { isPublishedBy, qosOf, secondsLeft } from "./protocol/message.ts";
import type { SessionSubscription } from "./sessions.ts";

/** Assumed maximum difference between the clocks of a publisher and this server, in milliseconds. */
const CLOCK_TOLERANCE_MS = 2000;

/** A subscription of a session, on one connection. */
export class ClientSubscription implements Receiver, Sender {
  /** The part that outlasts the connection. */
  readonly state: SessionSubscription;
  readonly #client: ConnectedClient;
  readonly #outbox: Outbox;
  /** When the client has subscribed, in milliseconds since 1970; `undefined` until the server has answered. */
  #since: number | undefined;
  #hasEnded = false;
  /** The running search for retained events. */
  #search: Subscription | undefined;
  /** Retries the retained event that backpressure has blocked. */
  #sendRetained: (() => void) | undefined;
  /** The ids of recent events that the search has sent, by their topics. The feed may offer them again. */
  readonly #sent = new Map<string, string>();

  /**
   * @param state the subscription in the session
   * @param client the client
   * @param outbox sends its messages
   */
  constructor(state: SessionSubscription, client: ConnectedClient, outbox: Outbox) {
    this.state = state;
    this.#client = client;
    this.#outbox = outbox;
  }

  /**
   * Starts delivery after the SUBACK or CONNACK. Pending retained messages come first.
   *
   * @param since when the packet of the client has arrived, in milliseconds since 1970
   */
  start(since: number): void {
    this.#since = since;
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
    while (this.state.owesRetained && this.#search === undefined && !this.#hasEnded) {
      this.state.owesRetained = false;
      const options = { from: "retained", until: "now", onGap: onMissed, onUnreadable: onMissed } as const;
      for await (const event of this.#search = bus.subscribe(filters.filters, options)) {
        if (isTurnOver()) await yieldToEventLoop();
        await this.#sendWhenRoom(event);
      }
      this.#search = undefined;
    }
    this.state.feed.offer();
  }

  #sendWhenRoom(event: BusEvent): Promise<void> {
    return new Promise((resolve) => {
      this.#sendRetained = () => {
        const answer = this.#hasEnded ? "declined" : this.#send(event, [event.topic], "retained");
        if (answer === "busy") return;
        const isRecent = millisecondsOf(event.time) >= (this.#since ?? 0) - CLOCK_TOLERANCE_MS;
        if (answer === "taken" && isRecent) this.#sent.set(event.topic, event.id);
        this.#sendRetained = undefined;
        resolve();
      };
      this.#sendRetained();
    });
  }

  take(event: BusEvent, before: Position | undefined): Answer {
    if (this.#since === undefined || this.state.owesRetained || this.#search !== undefined) return "busy";
    const { filters } = this.state.feed.options.filters;
    const isRepeat = this.#sent.get(event.topic) === event.id;
    const answer = isRepeat ? "taken" : this.#send(event, filters, before === undefined ? "now" : { after: before });
    // After an older event of the topic, the client needs the retained one again. It would keep the old value.
    if (answer === "taken") this.#sent.delete(event.topic);
    return answer;
  }

  retry(): void {
    if (this.#sendRetained === undefined) this.state.feed.offer();
    else this.#sendRetained();
  }

  fail(error: unknown): void {
    this.#client.fail(error);
  }

  /** Stops reading the bus. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    if (this.#search !== undefined) this.state.owesRetained = true;
    this.#outbox.forget(this);
    this.#sendRetained?.();
    await Promise.all([this.state.feed.leave(this), this.#search?.return()]);
  }

  #send(event: BusEvent, filters: readonly string[], from: StartPosition): Answer {
    if (!this.#wants(event)) return "declined";
    if (!this.#outbox.hasRoom(this)) return "busy";
    const { qos, retainAsPublished, subscriptionIdentifier } = this.state.options;
    this.#outbox.send(event, {
      qos: qosOf(event, qos),
      retain: from === "retained" || (retainAsPublished && isRetained(event.headers)),
      subscriptionIdentifier,
      eventId: event.id,
      filters,
      from,
      onMissed: this.state.feed.options.onMissed,
    });
    return "taken";
  }

  #wants(event: BusEvent): boolean {
    const { id, access } = this.#client;
    const { feed, options } = this.state;
    if (!feed.options.filters.matches(event.topic) || access?.mayReceive(event.topic, event.payload) === false) {
      return false;
    }
    return secondsLeft(event) !== 0 && !(options.noLocal && isPublishedBy(event, id));
  }
}
