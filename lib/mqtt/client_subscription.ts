/**
 * One topic filter of a client. It reads the bus only as fast as the client receives. If the session outlasts the
 * connection, a cursor remembers what the client has acknowledged.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../internal/async/event_loop.ts";
import type { Bus, Subscription } from "../bus/bus.ts";
import type { CursorStore } from "../bus/position/cursor_store.ts";
import type { BusError, UnreadableEventError } from "../bus/errors.ts";
import type { BusEvent, EventKey } from "../bus/event/event.ts";
import { millisecondsOf } from "../bus/event/time.ts";
import type { Capabilities } from "./capabilities.ts";
import type { BusFilters } from "./protocol/topic.ts";

/**
 * Sends an event to the client.
 *
 * @param event the event
 * @param qos maximum quality of service
 * @param retain whether the event is stored, and the last of its topic
 * @returns a promise that resolves once the event has been written. `acknowledged` resolves when the client has it.
 */
export type Deliver = (event: BusEvent, qos: number, retain: boolean) => Promise<Delivery>;

/** An event that has been written. */
export interface Delivery {
  /** Resolves when the client has acknowledged the event, or has no need to. */
  readonly acknowledged: Promise<void>;
}

/** The delivery of an event that the client does not want. */
const SKIPPED: Delivery = { acknowledged: Promise.resolve() };

/**
 * Calls a function, for a few subscriptions of the client at a time. The others wait for their turn.
 *
 * @param send sends the last event of each topic
 */
export type InTurn = (send: () => Promise<void>) => Promise<void>;

/** Options of a {@linkcode ClientSubscription}. */
export interface ClientSubscriptionOptions {
  /** The bus that has the events. */
  readonly bus: Bus;
  /** What the bus can do. */
  readonly capabilities: Capabilities;
  /** The filter of the client. */
  readonly filters: BusFilters;
  /** Maximum quality of service: 0 or 1. */
  readonly qos: number;
  /** Whether the session outlasts the connection. */
  readonly isDurable: boolean;
  /** Receives what the client misses, such as removed events. MQTT has no way to report it to the client. */
  readonly onMissed: (error: BusError) => void;
}

/** Assumed maximum difference between the clocks of a publisher and this server, in milliseconds. */
const CLOCK_TOLERANCE_MS = 2000;

/** A cursor in memory. */
class MemoryCursor implements CursorStore {
  #text: string | undefined;

  load(): string | undefined {
    return this.#text;
  }

  save(text: string): void {
    this.#text = text;
  }
}

/** A topic filter that a client has subscribed to. */
export class ClientSubscription {
  /** The filter, as a bus has it. */
  readonly filters: BusFilters;
  /** Maximum quality of service: 0 or 1. */
  qos: number;
  readonly #options: ClientSubscriptionOptions;
  readonly #cursor: MemoryCursor | undefined;
  readonly #open = new Set<Subscription>();
  /** Whether the client is yet to receive the last event of each topic. */
  #owesLatest = false;
  #isSendingLatest = false;
  /**
   * Recent events, by their ids, that the client has received because they were the last of their topics. The live
   * subscription may return them again.
   */
  readonly #sent = new Map<string, Delivery>();

  /** @param options the bus and the filter */
  constructor(options: ClientSubscriptionOptions) {
    this.#options = options;
    this.filters = options.filters;
    this.qos = options.qos;
    this.#cursor = options.isDurable && options.capabilities.canResume ? new MemoryCursor() : undefined;
  }

  /**
   * Makes {@linkcode run} or {@linkcode sendLatest} send the last event of each topic first, if the bus can find them.
   */
  oweLatest(): void {
    this.#owesLatest = this.#options.capabilities.hasLatest;
  }

  /**
   * Subscribes to the bus: after the events that the client has acknowledged, or from now on.
   *
   * @returns a subscription that misses no event from then on
   * @throws {BusError} If the bus cannot be subscribed to.
   */
  async begin(): Promise<Subscription> {
    const cursor = this.#cursor === undefined ? {} : { cursor: this.#cursor, ack: "manual" } as const;
    const live = this.#subscribe({ from: "now", ...cursor });
    await live.ready;
    return live;
  }

  /**
   * Sends events until the subscription ends.
   *
   * @param live the result of {@linkcode begin}
   * @param deliver sends an event
   * @param inTurn as for {@linkcode sendLatest}
   * @throws {BusError} If the subscription breaks.
   */
  async run(live: Subscription, deliver: Deliver, inTurn: InTurn): Promise<void> {
    await this.sendLatest(deliver, inTurn);
    let recorded = Promise.resolve();
    for await (const event of live) {
      if (isTurnOver()) await yieldToEventLoop();
      const delivery = this.#matches(event)
        ? this.#sent.get(event.id) ?? await deliver(event, this.qos, false)
        : SKIPPED;
      this.#sent.delete(event.id);
      if (this.#cursor !== undefined) recorded = acknowledgeLater(live, event, [recorded, delivery.acknowledged]);
    }
  }

  /**
   * Sends the last event of each topic, if the client is yet to receive them.
   *
   * @param deliver sends an event
   * @param inTurn lets a few subscriptions of the client do so at a time
   */
  async sendLatest(deliver: Deliver, inTurn: InTurn): Promise<void> {
    // A client may repeat its subscription many times in a row. The bus must not search its events for each of them.
    if (!this.#owesLatest || this.#isSendingLatest) return;
    this.#isSendingLatest = true;
    try {
      await inTurn(() => this.#sendLatest(deliver));
    } finally {
      this.#isSendingLatest = false;
    }
  }

  async #sendLatest(deliver: Deliver): Promise<void> {
    const latest = this.#subscribe({ from: "latest", until: "now" });
    try {
      const recent = Date.now() - CLOCK_TOLERANCE_MS;
      let last: Delivery | undefined;
      for await (const event of latest) {
        if (isTurnOver()) await yieldToEventLoop();
        // An empty message removes the last value of a topic.
        if (event.payload.length === 0 || !this.#matches(event)) continue;
        last = await deliver(event, this.qos, true);
        if (millisecondsOf(event.time) >= recent) this.#sent.set(event.id, last);
      }
      // If `end` has cancelled the subscription, the client may not have received all these events.
      if (!this.#open.has(latest)) return;
      // Clients acknowledge in order, so the last acknowledgement is enough. Until it comes, a client that reconnects
      // receives all these events again.
      const acknowledged = last?.acknowledged ?? Promise.resolve();
      acknowledged.then(() => this.#owesLatest = false);
    } finally {
      this.#open.delete(latest);
    }
  }

  /** Stops reading the bus. Resolves once the cursor is saved, so that {@linkcode begin} can resume. */
  async end(): Promise<void> {
    await Promise.all(Array.from(this.#open, (subscription) => subscription.return()));
    this.#open.clear();
    this.#sent.clear();
    // `sendLatest` may still wait for its turn when the client is back.
    this.#isSendingLatest = false;
  }

  #matches({ topic }: BusEvent): boolean {
    return !this.filters.isOneLevel || !topic.includes(".");
  }

  #subscribe(options: Parameters<Bus["subscribe"]>[1]): Subscription {
    const { bus, onMissed } = this.#options;
    const onUnreadable = (error: UnreadableEventError) => {
      onMissed(error);
      // Otherwise, the cursor would name each of the next 10,000 events.
      if (error.event !== undefined) acknowledgeLater(subscription, error.event, []);
    };
    const subscription = bus.subscribe(this.filters.filters, { ...options, onGap: onMissed, onUnreadable });
    this.#open.add(subscription);
    return subscription;
  }
}

/**
 * Records an event in the cursor after some promises have resolved. MQTT requires acknowledgements in order. So an
 * event also waits for the one before it, and a client cannot make its cursor long.
 */
function acknowledgeLater(live: Subscription, { id, time }: EventKey, after: readonly Promise<void>[]): Promise<void> {
  return Promise.all(after).then(() => {
    // If the subscription has ended, the cursor does not record the event, and the client receives it again.
    live.ack({ id, time }).catch(() => {});
  });
}
