/**
 * The subscriptions of a client, which outlive its connections.
 *
 * Filters that are added in one turn of the event loop share one `__subscribe`, and one `__subscribe` is in flight at a
 * time. After a reconnect the client asks for all filters in one list, from its resume point: no event is missed, and
 * none is received twice. If the hub cannot resume, the subscriptions begin again from now, and the client reports that
 * events may have been missed.
 *
 * A bare server takes one topic in a request, and does not answer. There a filter counts as in force once it is sent.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import type { EventKey } from "../../bus/event/event.ts";
import { isAfter, startPosition } from "../../bus/position/position.ts";
import { type ReplayFrom, ResumePoint } from "../../bus/position/resume_point.ts";
import { FilterTree, isLiteral } from "../../filter/filter.ts";
import { joinedOf } from "../protocol/founding.ts";
import { filterRefusal } from "./bare_server.ts";
import type { HubClientOptions } from "./options.ts";
import type { Answer } from "./received.ts";
import type { ReplayRange } from "./replay_range.ts";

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
  began(position: EventKey | null | undefined, settled: string | undefined): void;
  /** As {@linkcode HubClientHandlers.refused}. */
  refused(filters: readonly string[], reason: string): void;
  /** As {@linkcode HubClientHandlers.missed}. */
  missed(reason: string): void;
}

/** A filter of the client. */
interface Wanted {
  /** Whether it has been in force on an earlier connection, so that it has to resume. */
  had: boolean;
  /** Where it began: events before this are not for it. */
  since: EventKey | undefined;
}

/** A `__subscribe` in flight. */
interface Ask {
  readonly ref: string;
  readonly filters: readonly string[];
  /** The filters as a set. */
  readonly has: ReadonlySet<string>;
  /**
   * `first`: from the client's start position; `again`: from its resume point; `anew`: from now, since the hub cannot
   * resume.
   */
  readonly kind: "first" | "again" | "anew";
  /** Whether it replays nothing. */
  readonly isFromNow: boolean;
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
  readonly #resumePoint = new ResumePoint();
  readonly #wanted = new Map<string, Wanted>();
  /** The same by topic, built when it is needed. */
  #matching: FilterTree<Wanted> | undefined;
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
   * @param options whether the hub sends `via` with each event, whether the subscriptions begin again after a
   * reconnect, and the texts that an event must contain
   */
  constructor(
    client: SubscriptionsClient,
    range: ReplayRange,
    { via = false, beginsAnew = false, texts }: Pick<HubClientOptions, "via" | "beginsAnew" | "texts">,
  ) {
    this.#client = client;
    this.#range = range;
    this.#via = via;
    this.#texts = texts;
    this.#beginsAnew = beginsAnew;
    const position = startPosition(range.from);
    if (position !== undefined) this.#resumePoint.beginAt(position);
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
    this.#wanted.set(filter, { had: false, since: undefined });
    this.#matching = undefined;
    this.#syncSoon();
  }

  /** Unsubscribes from a filter. */
  remove(filter: string): void {
    this.#refused.delete(filter);
    this.#matching = undefined;
    if (this.#wanted.delete(filter)) this.#syncSoon();
  }

  /** Unsubscribes from all filters. */
  clear(): void {
    this.#wanted.clear();
    this.#matching = undefined;
    this.sync();
  }

  /**
   * Waits until the client is connected and filters are in force.
   *
   * @param filters some of the filters; all, if not given
   * @throws {BusError} If the hub refuses one of them, or {@linkcode fail} is called.
   */
  settled(filters: readonly string[] = [...this.#wanted.keys()]): Promise<void> {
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
    if (this.#beginsAnew) this.#resumePoint.clear();
    // While the hub replays the events of one request, it sends live events for others. A hub on a directory may report
    // no moment before it has answered.
    this.#resumePoint.disconnected(this.#asked === 1 && !this.#ask);
    this.#asked = 0;
    for (const filter of this.#held) {
      const wanted = this.#wanted.get(filter);
      if (wanted !== undefined) wanted.had = !this.#beginsAnew;
    }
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
    if (!this.#client.isOpen) return;
    const dropped = [...this.#held].filter((filter) => !this.#wanted.has(filter));
    if (this.#client.isBare) {
      for (const filter of dropped) this.#client.tell("__unsubscribe", { topic: joinedOf(filter) });
    } else if (dropped.length > 0) {
      this.#client.tell("__unsubscribe", { topic: dropped });
    }
    for (const filter of dropped) this.#held.delete(filter);
    const missing = [...this.#wanted].filter(([filter]) => !this.#held.has(filter) && !this.#refused.has(filter));
    const { isBare } = this.#client;
    if (isBare) this.#subscribeAtBareServer(missing);
    else if (this.#ask === undefined && missing.length > 0) this.#askFor(missing);
    this.#hasMoreToAsk = !isBare && missing.some(([filter]) => !this.#ask?.has.has(filter));
    this.#waiters.resolve((filter) => this.#held.has(filter) || !this.#wanted.has(filter));
    this.#client.settled();
  }

  // Subscribing.

  #askFor(missing: readonly (readonly [filter: string, Wanted])[]): void {
    const had = missing.filter(([, { had }]) => had).map(([filter]) => filter);
    if (had.length === 0) {
      return this.#subscribe({ filters: missing.map(([filter]) => filter), kind: "first" }, this.#beginning());
    }
    // All of them share one resume point.
    const beginning = this.#resumePoint.resume() ?? this.#range.stored;
    if (beginning === undefined) this.#askAnew(had, "the hub reports no positions");
    else this.#subscribe({ filters: had, kind: "again" }, beginning);
  }

  #subscribeAtBareServer(missing: readonly (readonly [filter: string, Wanted])[]): void {
    const sent: Wanted[] = [];
    for (const [filter, wanted] of missing) {
      // The callback for a refusal may have removed filters.
      if (!this.#wanted.has(filter)) continue;
      const reason = filterRefusal(filter, this.#range);
      if (reason !== undefined) {
        this.#refuse([filter], reason);
      } else {
        this.#client.tell("__subscribe", { topic: joinedOf(filter) });
        this.#held.add(filter);
        sent.push(wanted);
      }
    }
    if (sent.some(({ had }) => had)) this.#client.missed("the server keeps no events");
    if (sent.some(({ had }) => !had)) this.#client.began(undefined, undefined);
  }

  #beginning(): ReplayFrom {
    // An earlier connection may have delivered some of the replay.
    const resumed = this.#range.from === "now" ? undefined : this.#resumePoint.resume();
    return resumed ?? this.#range.stored ?? { replay: 0 };
  }

  /** Subscribes from now, since the hub cannot resume. */
  #askAnew(filters: readonly string[], reason: string): void {
    this.#resumePoint.clear();
    this.#subscribe({ filters, kind: "anew", reason }, { replay: 0 });
  }

  #subscribe(ask: Pick<Ask, "filters" | "kind"> & { readonly reason?: string }, beginning: ReplayFrom): void {
    const ref = `subscribe ${++this.#asked}`;
    this.#ask = {
      reason: "",
      ...ask,
      has: new Set(ask.filters),
      ref,
      isFromNow: "replay" in beginning && beginning.replay === 0,
    };
    const via = this.#via ? { via: true } : {};
    const until = this.#range.until();
    const text = this.#texts;
    this.#client.tell("__subscribe", { topic: ask.filters, settled: true, ...beginning, ...via, until, text }, ref);
  }

  /** The hub has sent `__subscribed`. */
  accepted({ position, settled }: Answer): void {
    const ask = this.#ask;
    if (ask === undefined) return;
    this.#ask = undefined;
    // Has no effect if an event has been received: that is the resume point.
    if (position !== undefined) this.#resumePoint.begin(position);
    if (settled !== undefined) this.#resumePoint.settled(settled, position ?? undefined);
    for (const filter of ask.filters) {
      this.#held.add(filter);
      const wanted = this.#wanted.get(filter);
      // If the request has a replay, events before this position are for the filter, too.
      if (wanted !== undefined && ask.isFromNow) wanted.since = position?.time ? position : undefined;
    }
    if (ask.kind === "anew") this.#client.missed(ask.reason);
    if (ask.kind === "first") this.#client.began(position, settled);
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
    this.#waiters.reject(new Set(filters), this.#refusal(reason));
    this.#client.refused(filters, reason);
  }

  #refusal(reason: string): BusError {
    return new BusError(`${this.#client.hub}: ${reason}`);
  }

  // Received messages.

  /**
   * Records an event.
   *
   * @param topic topic of the event
   * @param key id and time of the event
   * @param bytes length of its envelope
   * @returns whether to deliver it: it has not been received before, and a filter that matches it had begun
   */
  isNew(topic: string, key: EventKey, bytes: number): boolean {
    if (this.#range.from === "start") this.#resumePoint.begin(null);
    if (!this.#resumePoint.note(key, bytes)) return false;
    // If the hub also sends late events, the time of an event does not show whether it arrived before the filter was
    // added.
    return this.#ask?.kind !== "again" || this.#resumePoint.isExact || !this.#isTooOld(topic, key);
  }

  /** Records that every event that had arrived before a moment has been received. */
  settledBefore(time: string): void {
    this.#resumePoint.settled(time);
  }

  /** Records that stored events follow: those that the bus had at a moment, in order. */
  listedBefore(time: string): void {
    this.#resumePoint.listed(time);
    this.#range.listed(time);
  }

  /** Records a gap. Returns whether it is new. */
  isNewGap(until: EventKey): boolean {
    return this.#resumePoint.noteGap(until);
  }

  /** Whether each filter that matches was added after the event. All filters resume where the oldest of them does. */
  #isTooOld(topic: string, key: EventKey): boolean {
    if (this.#resumePoint.isBackdated(key)) return false;
    if (this.#matching === undefined) {
      this.#matching = new FilterTree();
      for (const [filter, wanted] of this.#wanted) this.#matching.add(filter, wanted);
    }
    for (const { since } of this.#matching.match(topic)) {
      if (since === undefined || isAfter(key, since)) return false;
    }
    return true;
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
