/**
 * The subscriptions of a client, which outlive its connections.
 *
 * Each subscriber is on a stream. The subscribers of a stream share one request, and then one position. The hub marks the
 * events of a replay with the `ref` of its request, so any number of streams share one connection. When the hub makes
 * their filters live, the subscribers change to the live stream.
 *
 * After a reconnect, each stream resumes after its position: no event is missed, and none is received twice. If the hub
 * cannot resume, the stream begins again from now, and the client reports that events may have been missed.
 *
 * A server without extensions takes one topic in a request, and does not answer. There a filter is live once it is sent.
 *
 * @module
 */
import type { Position, StartPosition } from "../../bus/position/position.ts";
import { formatStart } from "../../bus/subscription/period.ts";
import { BusError } from "../../errors/bus_error.ts";
import type { ErrorCode } from "../../errors/error_code.ts";
import { FilterTree, isLiteral } from "../../filter/filter.ts";
import { joinedOf } from "../../hub/protocol/founding.ts";
import { filterRefusal } from "./bare_server.ts";
import type { HubClientHandlers, HubClientOptions, Subscriber } from "./options.ts";
import type { Answer, Received } from "./received.ts";

/** The client as its {@linkcode ClientSubscriptions} see it. */
export interface SubscriptionsClient {
  /** Name of the hub in errors. */
  readonly name: string;
  /** Whether the client is connected. */
  readonly isOpen: boolean;
  /** Whether it is connected to a server without extensions. */
  readonly isBare: boolean;
  /** Sends a control envelope. */
  tell(type: string, payload: unknown, ref?: string): void;
  /** Sends the published events that have waited until their client's filters were requested. */
  flush(): void;
}

/** A subscriber with callbacks, or a filter whose events go to the handlers of the client. */
export type Member = Subscriber | string;

/** Subscribers whose events come in one order. */
interface Track {
  /** Progress of its `__subscribe`: `__subscribed` makes it answered, and `__error` refused. One stream is live. */
  state: "unsent" | "sent" | "answered" | "live" | "refused";
  /** Where it begins while it has no position. */
  readonly from: StartPosition;
  /** The position after its last event. */
  position?: Position;
  /** The end of the stored events when it began, if the hub has reported it. */
  end?: Position;
  /** Whether it has had an event or a `__position`, even before the answer. No event may be missed from then on. */
  hasBegun?: boolean;
  /** The retained events that it has received. They have no positions, so they come again after a reconnect. */
  retained?: Set<string>;
  /** Why it could not resume, or why the hub has refused it. */
  readonly reason?: string;
  /** The error of a refused track. */
  readonly error?: BusError;
}

/** A `__subscribe` whose filters are not live yet. */
interface Request {
  readonly track: Track;
  readonly filters: readonly string[];
  readonly isResumed: boolean;
}

/** A caller of {@linkcode ClientSubscriptions.settled}. */
interface Waiter {
  readonly members: readonly Member[];
  resolve(): void;
  reject(error: BusError): void;
}

/** The beginning of the `ref` of each `__subscribe`. */
export const SUBSCRIBE_REF = "subscribe ";

const NO_POSITIONS = "the hub reports no positions, since its bus keeps no events";

/** Size of each of the two generations of event keys that detect duplicates. */
const REMEMBERED = 5000;

/** The subscriptions of one client. */
export class ClientSubscriptions {
  readonly #client: SubscriptionsClient;
  readonly #handlers: HubClientHandlers;
  readonly #options: HubClientOptions;
  readonly #tracks = new Map<Member, Track>();
  readonly #subscribers = new FilterTree<Subscriber>();
  readonly #waiters = new Set<Waiter>();
  /** The requests on this connection, by their `ref`. */
  readonly #requests = new Map<unknown, Request>();
  /** The filters that have been requested on this connection, each with whether it is live. */
  readonly #requested = new Map<string, boolean>();
  #live: Track = { state: "live", from: "now" };
  /** The stream of the members that have been added since the last request. */
  #added: Track | undefined;
  /** Keys of the last events and of those before them, while an event can come for several streams. */
  #seen: [Set<string>, Set<string>] | undefined;
  #lastRef = 0;
  #isSyncDue = false;
  /** Whether a request for live events waits for the one in flight. */
  #hasUnsent = false;

  /**
   * @param client the client
   * @param handlers its callbacks
   * @param options which events it asks for
   */
  constructor(client: SubscriptionsClient, handlers: HubClientHandlers, options: HubClientOptions) {
    this.#client = client;
    this.#handlers = handlers;
    this.#options = options;
  }

  /** Whether every filter has been requested, so that events published from now on match them. */
  get areRequested(): boolean {
    return !this.#isSyncDue && !this.#hasUnsent;
  }

  /** Whether every filter is active. */
  get areInForce(): boolean {
    return [...this.#tracks.values()].every(isInForce);
  }

  /** Whether the hub has refused a filter on this connection. */
  hasRefused(filter: string): boolean {
    return this.#tracks.get(filter)?.state === "refused";
  }

  // The members.

  /** Subscribes, unless the member is there already. Members that are added synchronously share a request. */
  add(member: Member): void {
    if (this.#tracks.has(member)) return;
    if (typeof member !== "string") this.#subscribers.add(member.filter, member);
    this.#restart(member);
    this.#syncSoon();
  }

  /** Unsubscribes. */
  remove(member: Member): void {
    if (typeof member !== "string") this.#subscribers.delete(member.filter, member);
    if (this.#tracks.delete(member)) this.#syncSoon();
  }

  /**
   * Waits until the client is connected and members are active.
   *
   * @param members by default, all that have no start position of their own
   * @throws {BusError} If the hub refuses one of them, or {@linkcode fail} is called.
   */
  settled(members: readonly Member[] = [...this.#tracks.keys()].filter((member) => !hasStart(member))): Promise<void> {
    this.#syncSoon();
    return new Promise((resolve, reject) => this.#waiters.add({ members, resolve, reject }));
  }

  /** Unsubscribes all members, and reports an error to them and to the callers of {@linkcode settled}. */
  fail(error: BusError): void {
    for (const { reject } of this.#waiters) reject(error);
    this.#waiters.clear();
    for (const member of this.#tracks.keys()) {
      this.remove(member);
      if (typeof member !== "string") member.fail?.(error);
    }
  }

  /** Puts a member on a stream that begins at its start position. */
  #restart(member: Member): void {
    if (hasStart(member)) return void this.#tracks.set(member, { state: "unsent", from: member.from });
    if (this.#added?.state !== "unsent") this.#added = { state: "unsent", from: this.#options.from ?? "now" };
    this.#tracks.set(member, this.#added);
  }

  #listMembers(track: Track): Member[] {
    return [...this.#tracks.keys()].filter((member) => this.#tracks.get(member) === track);
  }

  #move(members: readonly Member[], track: Track): void {
    for (const member of members) this.#tracks.set(member, track);
  }

  /** Whether a stream receives the live events, or will without a replay. */
  #isFromNow({ state, from, position }: Track): boolean {
    if (state === "live" || state === "refused") return state === "live";
    return from === "now" && position === undefined && this.#options.until === undefined;
  }

  /** Whether a stream can ask for its retained events again, and miss no live event. */
  #resumesRetained({ from, end }: Track): boolean {
    return from === "retained" && (end !== undefined || this.#options.until === "now");
  }

  /** Whether the replay of a stream has begun, and would miss events if it were requested again. */
  #isLost(track: Track): boolean {
    if (track.state !== "answered" && !track.hasBegun) return false;
    if (track.from === "retained") return !this.#resumesRetained(track);
    return track.from === "now" && track.position === undefined && typeof this.#options.until === "object";
  }

  // The connection.

  /** Prepares the streams to resume, once the connection has closed. */
  disconnected(): void {
    this.#suspendLive();
    for (const { track } of this.#requests.values()) this.#suspendRequested(track);
    for (const [member, { state }] of this.#tracks) {
      if (state === "refused" || (hasStart(member) && member.restarts)) this.#restart(member);
    }
    this.#added = undefined;
    this.#requests.clear();
    this.#requested.clear();
  }

  /** Moves the members that receive live events to one stream, which resumes after the last of those. */
  #suspendLive(): void {
    const { position } = this.#live;
    const reason = position === undefined ? NO_POSITIONS : undefined;
    const resuming: Track = { state: "unsent", from: "now", position, reason };
    for (const [member, track] of this.#tracks) {
      if (track === this.#live || (track.hasBegun && this.#isFromNow(track))) this.#tracks.set(member, resuming);
    }
    this.#live.position = undefined;
  }

  /** Prepares a stream to be requested again. If it cannot resume, its members begin again from now. */
  #suspendRequested(track: Track): void {
    const lost = this.#isLost(track) ? this.#listMembers(track) : [];
    this.#move(lost, { state: "unsent", from: "now", reason: NO_POSITIONS });
    // This period is empty. After a position, it would have the events of the outage.
    if (track.from === "now" && this.#options.until === "now") track.position = undefined;
    track.state = "unsent";
  }

  /** Requests all filters again, now with positions: the server has agreed to the extensions after the timeout. */
  agreedLate(): void {
    for (const filter of this.#requested.keys()) {
      // The hub may have taken an id such as * for a wildcard.
      if (!isLiteral(joinedOf(filter))) this.#client.tell("__unsubscribe", { topic: joinedOf(filter) });
      this.#requested.set(filter, false);
    }
    for (const member of this.#tracks.keys()) this.#restart(member);
    this.sync();
  }

  #syncSoon(): void {
    if (this.#isSyncDue) return;
    this.#isSyncDue = true;
    queueMicrotask(() => {
      this.#isSyncDue = false;
      this.sync();
    });
  }

  /** Brings the subscriptions at the hub up to date. Called when a connection opens and after each change. */
  sync(): void {
    if (!this.#client.isOpen) return;
    const filtersByTrack = this.#groupFilters();
    this.#cancelUnwanted(filtersByTrack);
    this.#seen = filtersByTrack.size > 1 ? this.#seen ?? [new Set(), new Set()] : undefined;
    this.#hasUnsent = false;
    for (const [track, filters] of filtersByTrack) {
      if (track.state === "unsent" && this.#client.isBare) this.#requestAtBareServer(track, filters);
      else if (track.state === "unsent") this.#request(track, [...filters]);
      if (track.state !== "sent" && track.state !== "answered") continue;
      for (const filter of filters) this.#requested.set(filter, this.#requested.get(filter) ?? false);
    }
    this.#answerWaiters();
    this.#client.flush();
  }

  /** Returns the filters of each stream. A new member whose filter is live needs no request, and is live at once. */
  #groupFilters(): Map<Track, Set<string>> {
    const filtersByTrack = new Map<Track, Set<string>>();
    for (let [member, track] of this.#tracks) {
      const filter = toFilter(member);
      const isNew = track === this.#added && track.state === "unsent" && this.#isFromNow(track);
      if (isNew && this.#requested.get(filter)) this.#tracks.set(member, track = this.#live);
      if (track.state === "refused") continue;
      filtersByTrack.set(track, (filtersByTrack.get(track) ?? new Set<string>()).add(filter));
    }
    return filtersByTrack;
  }

  #cancelUnwanted(filtersByTrack: ReadonlyMap<Track, ReadonlySet<string>>): void {
    const wanted = new Set([...filtersByTrack.values()].flatMap((filters) => [...filters]));
    const unwanted = [...this.#requested.keys()].filter((filter) => !wanted.has(filter));
    for (const filter of unwanted) this.#requested.delete(filter);
    if (this.#client.isBare) unwanted.map(joinedOf).forEach((topic) => this.#client.tell("__unsubscribe", { topic }));
    else if (unwanted.length > 0) this.#client.tell("__unsubscribe", { topic: unwanted });
    for (const [request, { track, filters }] of this.#requests) {
      if (filtersByTrack.has(track)) continue;
      this.#requests.delete(request);
      // Other members keep the filter, so only this replay ends.
      if (filters.some((filter) => wanted.has(filter))) this.#client.tell("__unsubscribe", { topic: filters, request });
    }
  }

  #request(track: Track, filters: readonly string[]): void {
    // One request for live events is in flight at a time, so that many new filters take few requests.
    if (this.#isFromNow(track) && [...this.#requests.values()].some((other) => this.#isFromNow(other.track))) {
      this.#hasUnsent = true;
      return;
    }
    const { from, position, end } = track;
    const { until, via, texts } = this.#options;
    const ref = `${SUBSCRIBE_REF}${++this.#lastRef}`;
    track.state = "sent";
    this.#requests.set(ref, { track, filters, isResumed: position !== undefined });
    this.#client.tell("__subscribe", {
      topic: filters,
      ...position === undefined ? formatStart(from) : { after: position },
      end,
      via,
      until: typeof until === "object" ? until.before : until,
      text: texts,
    }, ref);
  }

  #requestAtBareServer(track: Track, filters: ReadonlySet<string>): void {
    for (const filter of filters) {
      const reason = filterRefusal(filter, this.#isFromNow(track));
      if (reason !== undefined) this.#refuse(track, [filter], reason, "unsupported");
      else this.#client.tell("__subscribe", { topic: joinedOf(filter) });
    }
    if (this.#listMembers(track).length === 0) return;
    if (track.reason !== undefined) this.#reportMissed(track, "the server keeps no events");
    this.#makeLive(track, undefined);
    this.#handlers.began?.();
  }

  #answerWaiters(): void {
    for (const waiter of this.#waiters) {
      const tracks = waiter.members.flatMap((member) => this.#tracks.get(member) ?? []);
      const refused = tracks.find(({ state }) => state === "refused");
      if (refused?.error !== undefined) waiter.reject(refused.error);
      else if (tracks.every(isInForce)) waiter.resolve();
      else continue;
      this.#waiters.delete(waiter);
    }
  }

  // Messages of the hub.

  /** Handles `__subscribed`. */
  accepted({ ref, position }: Answer): void {
    const track = this.#requests.get(ref)?.track;
    if (track === undefined) return;
    track.state = "answered";
    if (track.reason !== undefined) this.#reportMissed(track, track.reason);
    this.#handlers.began?.();
    if (this.#isFromNow(track)) this.wentLive({ ref, position });
    else this.sync();
  }

  /** Handles `__live`. */
  wentLive({ ref, position }: Pick<Answer, "ref" | "position">): void {
    const track = this.#requests.get(ref)?.track;
    if (track === undefined) return;
    this.#requests.delete(ref);
    this.#makeLive(track, position);
    this.sync();
  }

  #makeLive(track: Track, position: Position | undefined): void {
    const members = this.#listMembers(track);
    for (const member of members) this.#requested.set(toFilter(member), true);
    this.#move(members, this.#live);
    this.#live.position = position;
  }

  /** Records the position in a message: that of a replay, or without a `ref`, that of the live stream. */
  moved({ ref, position, end }: Partial<Pick<Answer, "ref" | "position" | "end">>): void {
    const track = ref === undefined ? this.#live : this.#requests.get(ref)?.track;
    if (track === undefined) return;
    track.hasBegun = true;
    track.position = position ?? track.position;
    track.end = end ?? track.end;
  }

  /** Passes an event on to the subscribers that it is for, and once to the handler of the client. */
  deliver(topic: string, received: Received, text: string): void {
    this.moved(received);
    const track = this.#requests.get(received.ref)?.track;
    if (received.position === undefined && track !== undefined && this.#resumesRetained(track)) {
      if (track.retained?.has(toKey(received))) return;
      (track.retained ??= new Set()).add(toKey(received));
    }
    for (const subscriber of this.#subscribers.match(topic)) {
      const own = this.#tracks.get(subscriber);
      if (own === undefined || !this.#isFor(subscriber, received.ref)) continue;
      own.hasBegun = true;
      subscriber.event(topic, received, text);
    }
    if (this.#handlers.event !== undefined && this.#isNew(received)) this.#handlers.event(topic, received, text);
  }

  /** Reports lost events to the subscribers that would have received them. */
  reportGap({ ref, topics, reason }: Pick<Answer, "ref" | "topics" | "reason">): void {
    const matching = topics?.flatMap((topic) => [...this.#subscribers.match(topic)]) ?? this.#tracks.keys();
    for (const member of new Set<Member>(matching)) {
      if (typeof member !== "string" && this.#isFor(member, ref)) member.gap?.(reason);
    }
  }

  #isFor(subscriber: Subscriber, ref: unknown): boolean {
    const track = this.#tracks.get(subscriber);
    if (track === undefined) return false;
    return ref === undefined ? this.#isFromNow(track) : track === this.#requests.get(ref)?.track;
  }

  #isNew(received: Received): boolean {
    if (this.#seen === undefined || received.position === undefined) return true;
    const key = toKey(received);
    if (this.#seen.some((keys) => keys.has(key))) return false;
    const [recent] = this.#seen;
    if (recent.add(key).size === REMEMBERED) this.#seen = [new Set(), recent];
    return true;
  }

  /**
   * Handles an `__error` about the filters of a request.
   *
   * @returns whether the hub had accepted the request before, so that a replay has failed
   */
  rejected({ ref, topic, reason, code }: Answer): boolean {
    const request = this.#requests.get(ref);
    if (request?.track.state !== "sent") return request !== undefined;
    const { track, filters, isResumed } = request;
    this.#requests.delete(ref);
    track.state = "unsent";
    for (const filter of filters) if (!this.#requested.get(filter)) this.#requested.delete(filter);
    const culprits = filters.length > 1 ? filters.filter((filter) => filter === topic) : [];
    if (culprits.length > 0) this.#refuse(track, culprits, reason, code);
    else if (isResumed) this.#move(this.#listMembers(track), { state: "unsent", from: "now", reason });
    else this.#refuse(track, filters, reason, code);
    this.sync();
    return false;
  }

  #refuse(track: Track, filters: readonly string[], reason: string, code: ErrorCode): void {
    const refused = new Set(filters);
    const members = this.#listMembers(track).filter((member) => refused.has(toFilter(member)));
    const error = new BusError(code, `${this.#client.name}: ${reason}`);
    this.#move(members, { state: "refused", from: "now", reason, error });
    // The callbacks may remove the members, after which their callers would wait for nothing.
    this.#answerWaiters();
    for (const member of members) if (typeof member !== "string") member.fail?.(error);
    this.#handlers.refused?.(filters, reason, code);
  }

  #reportMissed(track: Track, reason: string): void {
    for (const member of this.#listMembers(track)) if (typeof member !== "string") member.gap?.(reason);
    this.#handlers.missed?.(reason);
  }
}

/** The id alone would not do: a stream that is created anew counts its ids from the start. */
function toKey({ at, time }: Received): string {
  return `${at} ${time}`;
}

function toFilter(member: Member): string {
  return typeof member === "string" ? member : member.filter;
}

/** Whether a member begins with stored events of its own. */
function hasStart(member: Member): member is Subscriber & { readonly from: StartPosition } {
  return typeof member !== "string" && (member.from ?? "now") !== "now";
}

function isInForce({ state }: Track): boolean {
  return state === "answered" || state === "live";
}
