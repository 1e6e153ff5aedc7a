/**
 * One shared subscription: its feed, and the messages with quality of service 1 that no client has acknowledged.
 *
 * Those messages belong to the share, and not to a session. When a connection ends, the share offers its messages to
 * the other clients first (MQTT 5, section 4.8.2). A message with quality of service 2 stays with its session.
 *
 * @module
 */
import { QueuedEvent } from "../../core/bus/subscription/queued.ts";
import type { MemoryOwner } from "../../platform/runtime/memory_budget.ts";
import type { BusFilters } from "../../protocols/mqtt/topic.ts";
import { type EventSource, loadEvent } from "./delivery.ts";
import { Feed, type FeedOptions, type RouteHandle, type StoredEvents } from "./feed.ts";
import type { FeedEntry, Route } from "./route.ts";
import type { SavedSession } from "./saved_session.ts";
import { reserveEvent } from "./stored_range.ts";

/** Returns the name of a shared subscription. The permissions of a client can narrow its filters. */
export function formatShareName(text: string, { filters }: BusFilters): string {
  return `${filters.length} ${text}`;
}

/** A shared subscription that sessions have. */
export class Share {
  readonly name: string;
  readonly feed: Feed;
  readonly route: Route;
  /** The messages with quality of service 1 that connected clients have yet to acknowledge. */
  readonly inFlight = new Set<EventSource>();
  sessionCount = 0;
  /** Whether a stored session has it, so that the bus keeps its state. */
  isStored = false;
  /** The session that has last used it, if that one is stored. The share is saved under that session's lease. */
  holder: SavedSession | undefined;
  /** The last state that the bus has confirmed. */
  savedState: string | undefined;
  /** Pending while the stored state is being looked up. No client may join the feed before. */
  restoring: Promise<void> | undefined;
  readonly #returned: ReturnedMessages;
  readonly #releaseRoute: RouteHandle["release"];
  #finalState: string | undefined;

  /** @param text the whole topic filter, such as `$share/workers/jobs/#` */
  constructor(text: string, filters: BusFilters, options: FeedOptions) {
    this.name = formatShareName(text, filters);
    ({ feed: this.feed, route: this.route, release: this.#releaseRoute } = new Feed(options).createRoute(
      text,
      filters,
    ));
    this.feed.returned = this.#returned = new ReturnedMessages(this.route, options);
  }

  /** Goes on at a stored state, if there is one. */
  async restore(state: string | undefined): Promise<void> {
    const { feed, route } = this;
    if (state !== undefined && this.sessionCount > 0) {
      const [position] = state.split(" ", 1);
      this.isStored = true;
      this.savedState = state;
      for (const message of JSON.parse(state.slice(position.length) || "[]")) this.#returned.messages.add(message);
      route.start = { count: -1, maxTime: "", position };
      route.keptUntil = Infinity;
      await feed.options.router.add(route);
      if (this.sessionCount > 0) feed.rewind(route.start);
    }
    this.restoring = undefined;
  }

  /** Returns the position, and after a space any unacknowledged messages before it; `undefined` if there is none yet. */
  formatState(): string | undefined {
    if (this.sessionCount === 0) return this.#finalState;
    const { position } = this.feed.mark;
    if (this.restoring !== undefined || position === undefined) return undefined;
    const messages = [...this.#returned.messages, ...this.inFlight].map(({ event, from }) => ({ event, from }));
    return messages.length === 0 ? position : `${position} ${JSON.stringify(messages)}`;
  }

  /** Offers a message to the other clients. Returns `false` if it is not the share's. */
  takeBack(message: EventSource): boolean {
    if (!this.inFlight.delete(message)) return false;
    this.offerAgain(message);
    return true;
  }

  /** Offers a message to the clients again, before all others. */
  offerAgain(message: EventSource): void {
    if (this.sessionCount === 0) return;
    this.#returned.messages.add(message);
    this.feed.resumeRoute(this.route);
  }

  /** Ends the share, as its last session leaves. That session keeps its messages in flight. */
  end(): void {
    this.#finalState = this.formatState();
    this.inFlight.clear();
    while (!this.#returned.hasEnded) this.#returned.shift();
    this.#releaseRoute();
  }
}

/** The messages that clients have left unacknowledged, as their feed reads them again. */
class ReturnedMessages implements StoredEvents, MemoryOwner {
  readonly messages = new Set<EventSource>();
  first: FeedEntry | undefined;
  readonly #route: Route;
  readonly #options: FeedOptions;

  constructor(route: Route, options: FeedOptions) {
    this.#route = route;
    this.#options = options;
  }

  get hasEnded(): boolean {
    return this.messages.size === 0;
  }

  async read(): Promise<void> {
    const { bus, waiting, onMissed } = this.#options;
    const [message] = this.messages;
    const event = await loadEvent(bus, message, onMissed);
    // The feed may have begun another read meanwhile.
    if (!this.messages.has(message) || this.first !== undefined) return;
    if (event === undefined) return this.shift();
    const { from } = message;
    const position = typeof from === "object" && "after" in from ? from.after : undefined;
    // No rule about the age of an event applies, since a client has already been offered this one.
    const mark = { count: Infinity, maxTime: "", position };
    this.first = { queued: new QueuedEvent(event), before: mark, after: mark, routes: [this.#route] };
    reserveEvent(waiting, event, this);
  }

  shift(): void {
    const [message] = this.messages;
    this.drop();
    this.messages.delete(message);
    message.cached?.drop();
  }

  drop(): void {
    if (this.first !== undefined) this.#options.waiting.release(this.first.queued.content, this);
    this.first = undefined;
  }
}
