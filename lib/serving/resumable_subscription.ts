/**
 * Subscribes for a client that may resume on another connection.
 *
 * For most requests, the client needs only its position. Two kinds also depend on where the stored events ended when
 * the subscription began. So a server reports that end, and the client names it when it resumes:
 *
 * - `until: "now"` must end there, however late the client resumes. A time would not do, since clocks differ.
 * - The retained events have no positions. The client asks for them again, and drops those that it has. The live events
 *   must then begin at that end.
 *
 * @module
 */
import type { Bus, SubscribeOptions, Subscription } from "../bus/bus.ts";
import type { BusEvent } from "../bus/event/event.ts";
import type { Position } from "../bus/position/position.ts";
import { isRetained } from "../bus/retained.ts";
import { queuedBytes } from "../bus/subscription/subscription.ts";

/** The request of a client. */
export interface ResumableRequest extends Pick<SubscribeOptions, "from" | "until"> {
  readonly filters: readonly string[];
  /** The end that a server has reported, if the client resumes. */
  readonly end?: Position;
}

/** A subscription with positions. */
export interface ResumableSubscription
  extends Pick<Subscription, "ready" | "position" | "caughtUp" | "next" | "return"> {
  /** The end of the stored events, once it is ready, if the client needs that to resume. */
  readonly end?: Position;
}

type Callbacks = Pick<SubscribeOptions, "onGap" | "onUnreadable">;

/** Bytes of retained events that are read between two searches for their changes. */
const BATCH_BYTES = 1024 * 1024;

/**
 * Subscribes.
 *
 * @throws {BusError} If the bus does not store the requested events.
 */
export function subscribeResumably(bus: Bus, request: ResumableRequest, callbacks: Callbacks): ResumableSubscription {
  const { filters, from = "now", until } = request;
  if (from === "retained" || (until === "now" && from !== "now")) {
    return new SubscriptionWithEnd(bus, request, callbacks);
  }
  return bus.subscribe(filters, { from, until, resumable: true, ...callbacks });
}

class SubscriptionWithEnd implements ResumableSubscription {
  readonly ready: Promise<void>;
  end: Position | undefined;
  readonly #bus: Bus;
  readonly #filters: readonly string[];
  #events: Subscription;
  /** The events after the end, while they wait behind the retained ones of a resumed request. */
  #following: Subscription | undefined;
  /** The last search among the events that have arrived since the end. */
  #search: Subscription | undefined;
  /** The topics whose retained event is among these. It is returned in its place there. */
  readonly #changedTopics = new Set<string>();
  /** Retained events that have been read: before the next search, and after it. */
  readonly #unchecked: BusEvent[] = [];
  #unchanged: BusEvent[] = [];
  /** Id of the first event since the end, at which `until: "now"` stops. */
  #stopId: string | undefined;
  #hasStopped = false;

  constructor(bus: Bus, { filters, from, until, end }: ResumableRequest, callbacks: Callbacks) {
    const options = { resumable: true, ...callbacks };
    this.#bus = bus;
    this.#filters = filters;
    // A client without a position begins anew, unless it has had retained events.
    this.end = from === "retained" || (typeof from === "object" && "after" in from) ? end : undefined;
    if (this.end !== undefined && until !== "now") {
      this.#following = bus.subscribe(filters, { ...options, from: { after: this.end }, until });
    }
    this.#events = bus.subscribe(filters, { ...options, from, until: this.#following ? "now" : until });
    // Search once it is ready, so that the search covers every stored event that it can return.
    this.ready = this.#events.ready.then(() => this.#findEnd(from !== "retained"));
    // A failure reaches `next()`, too.
    this.ready.catch(() => this.return());
  }

  async #findEnd(stopsThere: boolean): Promise<void> {
    if (this.end !== undefined && stopsThere) {
      // A gap that names no event means that the bus does not know the end any more, and repeats all events.
      const { value } = await this.#searchAfter(this.end, ({ until }) => until.id === "" && (this.end = undefined))
        .next();
      if (this.end !== undefined) this.#stopId = value?.id;
    }
    if (this.end === undefined) {
      await this.#searchAfter(undefined).next();
      this.end = this.#search?.position;
    }
    await this.#search?.return();
  }

  #searchAfter(after: Position | undefined, onGap: Callbacks["onGap"] = () => {}): Subscription {
    this.#search?.return();
    const from = after === undefined ? "now" : { after };
    const options = { from, until: "now", resumable: true, onGap, onUnreadable() {} } as const;
    return this.#search = this.#bus.subscribe(this.#filters, options);
  }

  get position(): Position | undefined {
    if (this.#following !== undefined) return undefined;
    return this.#hasStopped ? this.end : this.#events.position;
  }

  get caughtUp(): boolean | undefined {
    return this.#events.caughtUp;
  }

  async next(): Promise<IteratorResult<BusEvent, undefined>> {
    await this.ready;
    while (this.#following !== undefined) {
      const value = this.#unchanged.shift();
      if (value !== undefined) return { value };
      if (!await this.#readRetained()) [this.#events, this.#following] = [this.#following, undefined];
    }
    const next = await this.#events.next();
    this.#hasStopped ||= !next.done && next.value.id === this.#stopId;
    return this.#hasStopped ? await this.return() : next;
  }

  /** Reads some retained events, and then searches for changes, which they may show. Returns `false` at their end. */
  async #readRetained(): Promise<boolean> {
    for (let bytes = 0, event; bytes < BATCH_BYTES && (event = (await this.#events.next()).value) !== undefined;) {
      this.#unchecked.push(event);
      bytes += queuedBytes(event);
    }
    if (this.#unchecked.length === 0) return false;
    for await (const { topic, headers } of this.#searchAfter(this.#search?.position ?? this.end)) {
      if (isRetained(headers)) this.#changedTopics.add(topic);
    }
    this.#unchanged = this.#unchecked.splice(0).filter(({ topic }) => !this.#changedTopics.has(topic));
    return true;
  }

  return(): Promise<IteratorResult<BusEvent, undefined>> {
    this.#unchanged = [];
    this.#search?.return();
    this.#following?.return();
    return this.#events.return();
  }
}
