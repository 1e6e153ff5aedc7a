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
  #events: Subscription;
  /** The events after the end, while they wait behind the retained ones of a resumed request. */
  #following: Subscription | undefined;
  /** Reads the events that have arrived since the end. */
  #search: Subscription | undefined;
  /** The topics whose retained event is among these. It is returned in its place there. */
  readonly #changedTopics = new Set<string>();
  /** Id of the first of these events, at which `until: "now"` stops. */
  #stopId: string | undefined;
  #hasStopped = false;

  constructor(bus: Bus, { filters, from, until, end }: ResumableRequest, callbacks: Callbacks) {
    const options = { resumable: true, ...callbacks };
    // A client without a position begins anew, unless it has had retained events.
    this.end = from === "retained" || (typeof from === "object" && "after" in from) ? end : undefined;
    if (this.end !== undefined && until !== "now") {
      this.#following = bus.subscribe(filters, { ...options, from: { after: this.end }, until });
    }
    this.#events = bus.subscribe(filters, { ...options, from, until: this.#following ? "now" : until });
    this.ready = this.#begin(bus, filters, from !== "retained");
    // A failure reaches `next()`, too.
    this.ready.catch(() => this.return());
  }

  /** Searches once the subscription is ready, so that the search covers every stored event that it can return. */
  async #begin(bus: Bus, filters: readonly string[], stopsAtEnd: boolean): Promise<void> {
    await this.#events.ready;
    const from = this.end === undefined ? "now" : { after: this.end };
    this.#search = bus.subscribe(filters, { from, until: "now", resumable: true, onGap() {}, onUnreadable() {} });
    for await (const { id, topic, headers } of this.#search) {
      if (stopsAtEnd) this.#stopId = id;
      if (this.#following === undefined) break;
      if (isRetained(headers)) this.#changedTopics.add(topic);
    }
    this.end ??= this.#search.position;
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
      const { value, done } = await this.#events.next();
      if (done) [this.#events, this.#following] = [this.#following, undefined];
      else if (!this.#changedTopics.has(value.topic)) return { value };
    }
    const next = await this.#events.next();
    this.#hasStopped ||= !next.done && next.value.id === this.#stopId;
    return this.#hasStopped ? await this.return() : next;
  }

  return(): Promise<IteratorResult<BusEvent, undefined>> {
    this.#search?.return();
    this.#following?.return();
    return this.#events.return();
  }
}
