/**
 * The subscriptions of a client, which outlive its connections.
 *
 * Filters that are added in one turn of the event loop share one `__subscribe`, and one `__subscribe` is in flight at a
 * time. After a reconnect the client resumes after each of its positions: no event is missed, and none is received
 * twice. If the hub cannot resume, the subscriptions begin again from now, and the client reports that events may have
 * been missed.
 *
 * A bare server takes one topic in a request, and does not answer. There a filter counts as in force once it is sent.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import type { Position } from "../../bus/position/position.ts";
import { isLiteral } from "../../filter/filter.ts";
import { joinedOf } from "../protocol/founding.ts";
import { filterRefusal } from "./bare_server.ts";
import type { HubClientOptions } from "./options.ts";
import type { ClientPositions } from "./positions.ts";
import type { Answer } from "./received.ts";
import type { Beginning, ReplayRange } from "./replay_range.ts";

/** The client as its {@linkcode ClientSubscriptions} see it. */
export interface SubscriptionsClient {
  /** Name of the hub in errors. */
  readonly hub: string;
  /** Whether the client is connected. */
  readonly isOpen: boolean;
  /** Whether it is connected to a bare server. */
  readonly isBare: boolean;
  /** Sends a control envelope. */
  tell(type: string, payload: unknown, ref?: string): void;
  /**
   * The client has asked for all filters that it can. It may now send the events that it has published since it added
   * them.
   */
  settled(): void;
  /** As {@linkcode HubClientHandlers.began}. */
  began(): void;
  /** As {@linkcode HubClientHandlers.refused}. */
  refused(filters: readonly string[], reason: string): void;
  /** As {@linkcode HubClientHandlers.missed}. */
  missed(reason: string): void;
}

/** A `__subscribe` in flight. */
interface Ask {
  readonly ref: string;
  readonly filters: readonly string[];
  /** The filters as a set. */
  readonly has: ReadonlySet<string>;
  /**
   * `first`: from the client's start position; `again`: after a position; `anew`: from now, since the hub cannot
   * resume.
   */
  readonly kind: "first" | "again" | "anew";
  /** Whether its filters are live at once, without a replay. */
  readonly isLive: boolean;
  /** The position, for `again`. */
  readonly position?: Position;
  /** Why the hub cannot resume, for `anew`. */
  readonly reason: string;
}

/** The filters of one client. */
export class ClientSubscriptions {
  readonly #client: SubscriptionsClient;
  readonly #range: ReplayRange;
  readonly #via: boolean;
  readonly #texts: readonly string[] | undefined;
  readonly #beginsAnew: boolean;
  readonly #positions: ClientPositions;
  readonly #wanted = new Set<string>();
  /** The filters in force on this connection. */
  readonly #held = new Set<string>();
  /** The filters that the hub has refused on this connection, with its reasons. */
  readonly #refused = new Map<string, string>();
  readonly #waiters = new FilterWaiters();
  #ask: Ask | undefined;
  /** Number of requests on this connection. */
  #asked = 0;
  #syncIsDue = false;
  /** Whether filters have to wait for the answer to the `__subscribe` in flight. */
  #hasMoreToAsk = false;

  /**
   * @param client the client
   * @param range where the first subscriptions begin, and where all end
   * @param positions where the filters are
   * @param options whether the hub sends `via` with each event, whether the subscriptions begin again after a
   * reconnect, and the texts that an event must contain
   */
  constructor(
    client: SubscriptionsClient,
    range: ReplayRange,
    positions: ClientPositions,
    { via = false, beginsAnew = false, texts }: Pick<HubClientOptions, "via" | "beginsAnew" | "texts">,
  ) {
    this.#client = client;
    this.#range = range;
    this.#via = via;
    this.#texts = texts;
    this.#beginsAnew = beginsAnew;
    this.#positions = positions;
  }

  /** Whether every filter has been asked for, so that events published from now on match them. */
  get isAsked(): boolean {
    return !this.#syncIsDue && !this.#hasMoreToAsk;
  }

  /** Whether every filter is in force. */
  get areInForce(): boolean {
    return this.#held.size === this.#wanted.size;
  }

  /** Whether the hub has refused a filter on this connection. */
  hasRefused(filter: string): boolean {
    return this.#refused.has(filter);
  }

  // The filters.

  /** Subscribes to a filter, unless it is subscribed to. */
  add(filter: string): void {
    if (this.#wanted.has(filter)) return;
    this.#wanted.add(filter);
    this.#syncSoon();
  }

  /** Unsubscribes from a filter. */
  remove(filter: string): void {
    this.#refused.delete(filter);
    if (this.#wanted.delete(filter)) this.#syncSoon();
  }

  /** Unsubscribes from all filters. */
  clear(): void {
    this.#wanted.clear();
    this.sync();
  }

  /**
   * Waits until the client is connected and filters are in force.
   *
   * @param filters some of the filters; all, if not given
   * @throws {BusError} If the hub refuses one of them, or {@linkcode fail} is called.
   */
  settled(filters: readonly string[] = [...this.#wanted]): Promise<void> {
    for (const filter of filters) {
      const reason = this.#refused.get(filter);
      if (reason !== undefined) return Promise.reject(this.#refusal(reason));
    }
    this.#syncSoon();
    return this.#waiters.add(filters);
  }

  /** Rejects the promises of {@linkcode settled}. */
  fail(error: BusError): void {
    this.#waiters.fail(error);
  }

  /** The connection has closed. */
  disconnected(): void {
    this.#positions.disconnected();
    if (this.#beginsAnew) this.#positions.keep(() => false);
    this.#asked = 0;
    this.#held.clear();
    this.#refused.clear();
    this.#ask = undefined;
  }

  /** The server that was taken for a bare one is a hub. Asks it again for all filters, now with positions. */
  agreedLate(): void {
    for (const filter of this.#held) {
      // The hub may have taken an id such as * for a wildcard.
      if (!isLiteral(joinedOf(filter))) this.#client.tell("__unsubscribe", { topic: joinedOf(filter) });
      if (this.#wanted.has(filter)) this.#held.delete(filter);
    }
    this.#refused.clear();
    this.sync();
  }

  #syncSoon(): void {
    if (this.#syncIsDue) return;
    this.#syncIsDue = true;
    queueMicrotask(() => {
      this.#syncIsDue = false;
      this.sync();
    });
  }

  /** Brings the subscriptions at the hub up to date. Called when a connection opens and after each change. */
  sync(): void {
    // The hub sends events for a request in flight, whose filters may be added again before it answers.
    this.#positions.keep((filter) => this.#wanted.has(filter) || this.#ask?.has.has(filter) === true);
    if (!this.#client.isOpen) return;
    const dropped = [...this.#held].filter((filter) => !this.#wanted.has(filter));
    if (this.#client.isBare) {
      for (const filter of dropped) this.#client.tell("__unsubscribe", { topic: joinedOf(filter) });
    } else if (dropped.length > 0) {
      this.#client.tell("__unsubscribe", { topic: dropped });
    }
    for (const filter of dropped) this.#held.delete(filter);
    const missing = [...this.#wanted].filter((filter) => !this.#held.has(filter) && !this.#refused.has(filter));
    const { isBare } = this.#client;
    if (isBare) this.#subscribeAtBareServer(missing);
    else if (this.#ask === undefined && missing.length > 0) this.#askFor(missing);
    this.#hasMoreToAsk = !isBare && missing.some((filter) => !this.#ask?.has.has(filter));
    this.#waiters.resolve((filter) => this.#held.has(filter) || !this.#wanted.has(filter));
    this.#client.settled();
  }

  // Subscribing.

  #askFor(missing: readonly string[]): void {
    const { interrupted } = this.#positions;
    if (interrupted === undefined) return this.#subscribe({ filters: missing, kind: "first" }, this.#range.beginning);
    const { position } = interrupted;
    const filters = [...interrupted.filters];
    if (position === undefined) this.#askAnew(filters, "the hub reports no positions, since its bus keeps no events");
    else this.#subscribe({ filters, kind: "again", position }, { after: position });
  }

  #subscribeAtBareServer(missing: readonly string[]): void {
    const sent: string[] = [];
    for (const filter of missing) {
      // The callback for a refusal may have removed filters.
      if (!this.#wanted.has(filter)) continue;
      const reason = filterRefusal(filter, this.#range);
      if (reason !== undefined) {
        this.#refuse([filter], reason);
      } else {
        this.#client.tell("__subscribe", { topic: joinedOf(filter) });
        this.#held.add(filter);
        sent.push(filter);
      }
    }
    if (sent.length === 0) return;
    const wasInterrupted = this.#positions.interrupted !== undefined;
    this.#positions.live(sent, undefined);
    if (wasInterrupted) this.#client.missed("the server keeps no events");
    this.#client.began();
  }

  /** Subscribes from now, since the hub cannot resume. */
  #askAnew(filters: readonly string[], reason: string): void {
    this.#subscribe({ filters, kind: "anew", reason }, { replay: 0 });
  }

  #subscribe(
    ask: Pick<Ask, "filters" | "kind" | "position"> & { readonly reason?: string },
    beginning: Beginning,
  ): void {
    const ref = `subscribe ${++this.#asked}`;
    const until = this.#range.until();
    const isLive = "replay" in beginning && beginning.replay === 0 && until === undefined;
    this.#ask = { reason: "", ...ask, has: new Set(ask.filters), ref, isLive };
    if (!isLive) this.#positions.replay(ref, ask.filters, ask.position);
    const via = this.#via ? { via: true } : {};
    this.#client.tell("__subscribe", { topic: ask.filters, ...beginning, ...via, until, text: this.#texts }, ref);
  }

  /** The hub has sent `__subscribed`. */
  accepted({ position }: Answer): void {
    const ask = this.#ask;
    if (ask === undefined) return;
    this.#ask = undefined;
    if (ask.isLive) this.#positions.live(ask.filters, position);
    for (const filter of ask.filters) this.#held.add(filter);
    if (ask.kind === "anew") this.#client.missed(ask.reason);
    this.#client.began();
    this.sync();
  }

  /**
   * The hub has sent `__error`.
   *
   * @returns whether it answers the `__subscribe` in flight
   */
  rejected(answer: Answer): boolean {
    const ask = this.#ask;
    if (ask === undefined || !isAbout(ask, answer)) return false;
    this.#ask = undefined;
    this.#positions.refused(ask.ref);
    const [culprit] = ask.filters.length > 1 ? ask.filters.filter((filter) => filter === answer.topic) : [];
    if (culprit !== undefined) {
      this.#refuse([culprit], answer.reason);
    } else if (ask.kind === "again") {
      this.#askAnew(ask.filters, answer.reason);
      return true;
    } else {
      this.#refuse(ask.filters, answer.reason);
    }
    this.sync();
    return true;
  }

  /** Whether an `__error` concerns a filter that is in force. */
  concerns({ topic }: Answer): boolean {
    const topics: readonly unknown[] = Array.isArray(topic) ? topic : [topic];
    return topics.some((topic) => typeof topic === "string" && this.#held.has(topic));
  }

  #refuse(filters: readonly string[], reason: string): void {
    for (const filter of filters) this.#refused.set(filter, reason);
    this.#positions.keep((filter) => !this.#refused.has(filter));
    this.#waiters.reject(new Set(filters), this.#refusal(reason));
    this.#client.refused(filters, reason);
  }

  #refusal(reason: string): BusError {
    return new BusError(`${this.#client.hub}: ${reason}`);
  }
}

/** Whether an `__error` answers a `__subscribe`. */
function isAbout(ask: Ask, { ref, topic }: Answer): boolean {
  if (ref !== undefined) return ref === ask.ref;
  if (typeof topic === "string") return ask.has.has(topic);
  return JSON.stringify(topic) === JSON.stringify(ask.filters);
}

/** A caller. */
interface Waiter {
  readonly filters: readonly string[];
  resolve(): void;
  reject(error: BusError): void;
}

/** The callers that wait for filters of one client. */
class FilterWaiters {
  readonly #waiters = new Set<Waiter>();

  /** Waits until all these filters are in force. */
  add(filters: readonly string[]): Promise<void> {
    return new Promise((resolve, reject) => this.#waiters.add({ filters, resolve, reject }));
  }

  /** Resolves the promises of the callers whose filters are all in force. */
  resolve(isInForce: (filter: string) => boolean): void {
    for (const { resolve } of this.#take(({ filters }) => filters.every(isInForce))) resolve();
  }

  /** Rejects the promises of the callers that wait for any of these filters. */
  reject(filters: ReadonlySet<string>, error: BusError): void {
    for (const { reject } of this.#take((waiter) => waiter.filters.some((filter) => filters.has(filter)))) {
      reject(error);
    }
  }

  /** Rejects all promises. */
  fail(error: BusError): void {
    for (const { reject } of this.#take(() => true)) reject(error);
  }

  /** Removes and returns some callers. */
  #take(isTaken: (waiter: Waiter) => boolean): readonly Waiter[] {
    const taken = [...this.#waiters].filter(isTaken);
    for (const waiter of taken) this.#waiters.delete(waiter);
    return taken;
  }
}
