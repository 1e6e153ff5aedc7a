/**
 * The subscriptions of a client, which outlive its connections.
 *
 * Each subscriber is on a stream. The subscribers of a stream share one request, and then one position. The hub marks
 * the events of a replay with the `ref` of its request, so any number of streams share one connection. When the hub
 * makes their filters live, the subscribers change to the live stream.
 *
 * After a reconnect, each stream resumes after its position: no event is missed, and none is received twice. If the hub
 * cannot resume, the stream begins again from now, and the client reports that events may have been missed.
 *
 * A server without extensions takes one topic in a request, and does not answer. There a filter is live once it is
 * sent.
 *
 * @module
 */
import type { Position, StartPosition } from "../../core/bus/position/position.ts";
import { formatStart } from "../../core/bus/subscription/period.ts";
import { FilterTree, isLiteral } from "../../core/filter/filter.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import type { ErrorCode } from "../../platform/errors/error_code.ts";
import { formatTypeAndId } from "../../protocols/hub/founding.ts";
import type { HubClientHandlers, HubClientOptions, Subscriber } from "./options.ts";
import type { ControlPayload, ReceivedEnvelope } from "./received_envelope.ts";
import { findFilterRefusal } from "./without_extensions.ts";

/** The client as its {@linkcode ClientSubscriptions} see it. */
export interface SubscriptionsClient {
  /** Name of the hub in errors. */
  readonly name: string;
  /** Whether the client is connected. */
  readonly isOpen: boolean;
  /** Whether it is connected to a server without extensions. */
  readonly lacksExtensions: boolean;
  /** Sends a control envelope. */
  sendControl(type: string, payload: unknown, ref?: string): void;
  /** Sends the published events that have waited until their client's filters were requested. */
  flush(): void;
}

/** A subscriber with callbacks, or a filter whose events go to the handlers of the client. */
export type StreamMember = Subscriber | string;

/** Subscribers whose events come in one order. */
interface Stream {
  /** Progress of its `__subscribe`: `__subscribed` makes it answered, and `__error` refused. One stream is live. */
  state: "unsent" | "sent" | "answered" | "live" | "refused";
  /** Where it begins while it has no position. */
  readonly from: StartPosition;
  /** The position after its last event. */
  position?: Position;
  /** The end of the stored events when it began, if the hub has reported it. */
  end?: Position;
  /** Whether it has had an event or a `__position`, even before the answer. No event may be missed from then on. */
  hasStarted?: boolean;
  /** The retained events that it has received. They have no positions, so they come again after a reconnect. */
  retainedKeys?: Set<string>;
  /** Why it could not resume, or why the hub has refused it. */
  readonly reason?: string;
  /** The error of a refused track. */
  readonly error?: BusError;
}

/** A `__subscribe` whose filters are not live yet. */
interface PendingSubscribe {
  readonly stream: Stream;
  readonly filters: readonly string[];
  readonly isResumed: boolean;
}

/** A caller of {@linkcode ClientSubscriptions.waitUntilSubscribed}. */
interface Waiter {
  readonly members: readonly StreamMember[];
  resolve(): void;
  reject(error: BusError): void;
}

/** The beginning of the `ref` of each `__subscribe`. */
export const SUBSCRIBE_REF_PREFIX = "subscribe ";

const NO_POSITIONS_REASON = "the hub reports no positions, since its bus keeps no events";

/** Size of each of the two generations of event keys that detect duplicates. */
const DEDUPLICATION_WINDOW_EVENTS = 5000;

/** The subscriptions of one client. */
export class ClientSubscriptions {
  readonly #client: SubscriptionsClient;
  readonly #handlers: HubClientHandlers;
  readonly #options: HubClientOptions;
  readonly #streamByMember = new Map<StreamMember, Stream>();
  readonly #subscribers = new FilterTree<Subscriber>();
  readonly #waiters = new Set<Waiter>();
  /** The requests on this connection, by their `ref`. */
  readonly #requests = new Map<unknown, PendingSubscribe>();
  /** The filters that have been requested on this connection, each with whether it is live. */
  readonly #requestedFilters = new Map<string, boolean>();
  #liveStream: Stream = { state: "live", from: "now" };
  /** The stream of the members that have been added since the last request. */
  #newMembersStream: Stream | undefined;
  /** Keys of the last events and of those before them, while an event can come for several streams. */
  #recentEventKeys: [Set<string>, Set<string>] | undefined;
  #lastRef = 0;
  #isSyncScheduled = false;
  /** Whether a request for live events waits for the one in flight. */
  #hasDeferredRequest = false;

  /** @param options which events it asks for */
  constructor(client: SubscriptionsClient, handlers: HubClientHandlers, options: HubClientOptions) {
    this.#client = client;
    this.#handlers = handlers;
    this.#options = options;
  }

  /** Whether every filter has been requested, so that events published from now on match them. */
  get areRequested(): boolean {
    return !this.#isSyncScheduled && !this.#hasDeferredRequest;
  }

  /** Whether every filter is active. */
  get areActive(): boolean {
    return [...this.#streamByMember.values()].every(isActive);
  }

  /** Whether the hub has refused a filter on this connection. */
  hasRefused(filter: string): boolean {
    return this.#streamByMember.get(filter)?.state === "refused";
  }

  // The members.

  /** Subscribes, unless the member is there already. Members that are added synchronously share a request. */
  add(member: StreamMember): void {
    if (this.#streamByMember.has(member)) return;
    if (typeof member !== "string") this.#subscribers.add(member.filter, member);
    this.#restart(member);
    this.#scheduleSync();
  }

  /** Unsubscribes. */
  remove(member: StreamMember): void {
    if (typeof member !== "string") this.#subscribers.delete(member.filter, member);
    if (this.#streamByMember.delete(member)) this.#scheduleSync();
  }

  /**
   * Waits until the client is connected and members are active.
   *
   * @param members The default is all members without a start position of their own.
   * @throws {BusError} If the hub refuses one of them, or {@linkcode fail} is called.
   */
  waitUntilSubscribed(
    members: readonly StreamMember[] = [...this.#streamByMember.keys()].filter((member) => !hasStartPosition(member)),
  ): Promise<void> {
    this.#scheduleSync();
    return new Promise((resolve, reject) => this.#waiters.add({ members, resolve, reject }));
  }

  /** Unsubscribes all members, and reports an error to them and to the callers of {@linkcode waitUntilSubscribed}. */
  fail(error: BusError): void {
    for (const { reject } of this.#waiters) reject(error);
    this.#waiters.clear();
    for (const member of this.#streamByMember.keys()) {
      this.remove(member);
      if (typeof member !== "string") member.onFailure?.(error);
    }
  }

  /** Puts a member on a stream that begins at its start position. */
  #restart(member: StreamMember): void {
    if (hasStartPosition(member)) return void this.#streamByMember.set(member, { state: "unsent", from: member.from });
    if (this.#newMembersStream?.state !== "unsent") {
      this.#newMembersStream = { state: "unsent", from: this.#options.from ?? "now" };
    }
    this.#streamByMember.set(member, this.#newMembersStream);
  }

  #listMembers(stream: Stream): StreamMember[] {
    return [...this.#streamByMember.keys()].filter((member) => this.#streamByMember.get(member) === stream);
  }

  #move(members: readonly StreamMember[], stream: Stream): void {
    for (const member of members) this.#streamByMember.set(member, stream);
  }

  /** Whether a stream receives the live events, or will without a replay. */
  #isFromNow({ state, from, position }: Stream): boolean {
    if (state === "live" || state === "refused") return state === "live";
    return from === "now" && position === undefined && this.#options.until === undefined;
  }

  /** Whether a stream can ask for its retained events again, and miss no live event. */
  #resumesRetained({ from, end }: Stream): boolean {
    return from === "retained" && (end !== undefined || this.#options.until === "now");
  }

  /** Whether the replay of a stream has begun, and would miss events if it were requested again. */
  #cannotResume(stream: Stream): boolean {
    if (stream.state !== "answered" && !stream.hasStarted) return false;
    if (stream.from === "retained") return !this.#resumesRetained(stream);
    return stream.from === "now" && stream.position === undefined && typeof this.#options.until === "object";
  }

  // The connection.

  /** Prepares the streams to resume, once the connection has closed. */
  handleDisconnect(): void {
    this.#suspendLive();
    for (const { stream } of this.#requests.values()) this.#suspendRequested(stream);
    for (const [member, { state }] of this.#streamByMember) {
      if (state === "refused" || (hasStartPosition(member) && member.restartsOnReconnect)) this.#restart(member);
    }
    this.#newMembersStream = undefined;
    this.#requests.clear();
    this.#requestedFilters.clear();
  }

  /** Moves the members that receive live events to one stream, which resumes after the last of those. */
  #suspendLive(): void {
    const { position } = this.#liveStream;
    const reason = position === undefined ? NO_POSITIONS_REASON : undefined;
    const resuming: Stream = { state: "unsent", from: "now", position, reason };
    for (const [member, stream] of this.#streamByMember) {
      if (stream === this.#liveStream || (stream.hasStarted && this.#isFromNow(stream))) {
        this.#streamByMember.set(member, resuming);
      }
    }
    this.#liveStream.position = undefined;
  }

  /** Prepares a stream to be requested again. If it cannot resume, its members begin again from now. */
  #suspendRequested(stream: Stream): void {
    const lost = this.#cannotResume(stream) ? this.#listMembers(stream) : [];
    this.#move(lost, { state: "unsent", from: "now", reason: NO_POSITIONS_REASON });
    // This period is empty. After a position, it would have the events of the outage.
    if (stream.from === "now" && this.#options.until === "now") stream.position = undefined;
    stream.state = "unsent";
  }

  /** Requests all filters again, now with positions: the server has agreed to the extensions after the timeout. */
  handleLateAgreement(): void {
    for (const filter of this.#requestedFilters.keys()) {
      // The hub may have taken an id such as * for a wildcard.
      if (!isLiteral(formatTypeAndId(filter))) {
        this.#client.sendControl("__unsubscribe", { topic: formatTypeAndId(filter) });
      }
      this.#requestedFilters.set(filter, false);
    }
    for (const member of this.#streamByMember.keys()) this.#restart(member);
    this.sync();
  }

  #scheduleSync(): void {
    if (this.#isSyncScheduled) return;
    this.#isSyncScheduled = true;
    queueMicrotask(() => {
      this.#isSyncScheduled = false;
      this.sync();
    });
  }

  /** Brings the subscriptions at the hub up to date. Called when a connection opens and after each change. */
  sync(): void {
    if (!this.#client.isOpen) return;
    const filtersByStream = this.#groupFilters();
    this.#unsubscribeUnused(filtersByStream);
    this.#recentEventKeys = filtersByStream.size > 1 ? this.#recentEventKeys ?? [new Set(), new Set()] : undefined;
    this.#hasDeferredRequest = false;
    for (const [stream, filters] of filtersByStream) {
      if (stream.state === "unsent" && this.#client.lacksExtensions) this.#subscribeWithoutExtensions(stream, filters);
      else if (stream.state === "unsent") this.#sendSubscribe(stream, [...filters]);
      if (stream.state !== "sent" && stream.state !== "answered") continue;
      for (const filter of filters) this.#requestedFilters.set(filter, this.#requestedFilters.get(filter) ?? false);
    }
    this.#settleWaiters();
    this.#client.flush();
  }

  /** Returns the filters of each stream. A new member whose filter is live needs no request, and is live at once. */
  #groupFilters(): Map<Stream, Set<string>> {
    const filtersByStream = new Map<Stream, Set<string>>();
    for (let [member, stream] of this.#streamByMember) {
      const filter = toFilter(member);
      const isNew = stream === this.#newMembersStream && stream.state === "unsent" && this.#isFromNow(stream);
      if (isNew && this.#requestedFilters.get(filter)) this.#streamByMember.set(member, stream = this.#liveStream);
      if (stream.state === "refused") continue;
      filtersByStream.set(stream, (filtersByStream.get(stream) ?? new Set<string>()).add(filter));
    }
    return filtersByStream;
  }

  #unsubscribeUnused(filtersByStream: ReadonlyMap<Stream, ReadonlySet<string>>): void {
    const used = new Set([...filtersByStream.values()].flatMap((filters) => [...filters]));
    const unused = [...this.#requestedFilters.keys()].filter((filter) => !used.has(filter));
    for (const filter of unused) this.#requestedFilters.delete(filter);
    if (this.#client.lacksExtensions) {
      unused.map(formatTypeAndId).forEach((topic) => this.#client.sendControl("__unsubscribe", { topic }));
    } else if (unused.length > 0) this.#client.sendControl("__unsubscribe", { topic: unused });
    for (const [request, { stream, filters }] of this.#requests) {
      if (filtersByStream.has(stream)) continue;
      this.#requests.delete(request);
      // Other members keep the filter, so only this replay ends.
      if (filters.some((filter) => used.has(filter))) {
        this.#client.sendControl("__unsubscribe", { topic: filters, request });
      }
    }
  }

  #sendSubscribe(stream: Stream, filters: readonly string[]): void {
    // One request for live events is in flight at a time, so that many new filters take few requests.
    if (this.#isFromNow(stream) && [...this.#requests.values()].some((other) => this.#isFromNow(other.stream))) {
      this.#hasDeferredRequest = true;
      return;
    }
    const { from, position, end } = stream;
    const { until, via, texts } = this.#options;
    const ref = `${SUBSCRIBE_REF_PREFIX}${++this.#lastRef}`;
    stream.state = "sent";
    this.#requests.set(ref, { stream, filters, isResumed: position !== undefined });
    this.#client.sendControl("__subscribe", {
      topic: filters,
      ...position === undefined ? formatStart(from) : { after: position },
      end,
      via,
      until: typeof until === "object" ? until.before : until,
      text: texts,
    }, ref);
  }

  #subscribeWithoutExtensions(stream: Stream, filters: ReadonlySet<string>): void {
    for (const filter of filters) {
      const reason = findFilterRefusal(filter, this.#isFromNow(stream));
      if (reason !== undefined) this.#refuse(stream, [filter], reason, "unsupported");
      else this.#client.sendControl("__subscribe", { topic: formatTypeAndId(filter) });
    }
    if (this.#listMembers(stream).length === 0) return;
    if (stream.reason !== undefined) this.#reportMissed(stream, "the server keeps no events");
    this.#makeLive(stream, undefined);
    this.#handlers.onSubscribed?.();
  }

  #settleWaiters(): void {
    for (const waiter of this.#waiters) {
      const streams = waiter.members.flatMap((member) => this.#streamByMember.get(member) ?? []);
      const refused = streams.find(({ state }) => state === "refused");
      if (refused?.error !== undefined) waiter.reject(refused.error);
      else if (streams.every(isActive)) waiter.resolve();
      else continue;
      this.#waiters.delete(waiter);
    }
  }

  // Messages of the hub.

  /** Handles `__subscribed`. */
  handleSubscribed({ ref, position }: ControlPayload): void {
    const stream = this.#requests.get(ref)?.stream;
    if (stream === undefined) return;
    stream.state = "answered";
    if (stream.reason !== undefined) this.#reportMissed(stream, stream.reason);
    this.#handlers.onSubscribed?.();
    if (this.#isFromNow(stream)) this.handleLive({ ref, position });
    else this.sync();
  }

  /** Handles `__live`. */
  handleLive({ ref, position }: Pick<ControlPayload, "ref" | "position">): void {
    const stream = this.#requests.get(ref)?.stream;
    if (stream === undefined) return;
    this.#requests.delete(ref);
    this.#makeLive(stream, position);
    this.sync();
  }

  #makeLive(stream: Stream, position: Position | undefined): void {
    const members = this.#listMembers(stream);
    for (const member of members) this.#requestedFilters.set(toFilter(member), true);
    this.#move(members, this.#liveStream);
    this.#liveStream.position = position;
  }

  /** Records the position in a message: that of a replay, or without a `ref`, that of the live stream. */
  updatePosition({ ref, position, end }: Partial<Pick<ControlPayload, "ref" | "position" | "end">>): void {
    const stream = ref === undefined ? this.#liveStream : this.#requests.get(ref)?.stream;
    if (stream === undefined) return;
    stream.hasStarted = true;
    stream.position = position ?? stream.position;
    stream.end = end ?? stream.end;
  }

  /** Passes an event on to the subscribers that it is for, and once to the handler of the client. */
  deliver(topic: string, received: ReceivedEnvelope, text: string): void {
    this.updatePosition(received);
    const stream = this.#requests.get(received.ref)?.stream;
    if (received.position === undefined && stream !== undefined && this.#resumesRetained(stream)) {
      if (stream.retainedKeys?.has(toEventKey(received))) return;
      (stream.retainedKeys ??= new Set()).add(toEventKey(received));
    }
    for (const subscriber of this.#subscribers.match(topic)) {
      const subscriberStream = this.#streamByMember.get(subscriber);
      if (subscriberStream === undefined || !this.#isRecipient(subscriber, received.ref)) continue;
      subscriberStream.hasStarted = true;
      subscriber.onEvent(topic, received, text);
    }
    if (this.#handlers.onEvent !== undefined && this.#isNew(received)) this.#handlers.onEvent(topic, received, text);
  }

  /** Reports lost events to the subscribers that would have received them. */
  reportGap({ ref, topics, reason }: Pick<ControlPayload, "ref" | "topics" | "reason">): void {
    const matching = topics?.flatMap((topic) => [...this.#subscribers.match(topic)]) ?? this.#streamByMember.keys();
    for (const member of new Set<StreamMember>(matching)) {
      if (typeof member !== "string" && this.#isRecipient(member, ref)) member.onGap?.(reason);
    }
  }

  #isRecipient(subscriber: Subscriber, ref: unknown): boolean {
    const stream = this.#streamByMember.get(subscriber);
    if (stream === undefined) return false;
    return ref === undefined ? this.#isFromNow(stream) : stream === this.#requests.get(ref)?.stream;
  }

  #isNew(received: ReceivedEnvelope): boolean {
    if (this.#recentEventKeys === undefined || received.position === undefined) return true;
    const key = toEventKey(received);
    if (this.#recentEventKeys.some((keys) => keys.has(key))) return false;
    const [recent] = this.#recentEventKeys;
    if (recent.add(key).size === DEDUPLICATION_WINDOW_EVENTS) this.#recentEventKeys = [new Set(), recent];
    return true;
  }

  /**
   * Handles an `__error` about the filters of a request.
   *
   * @returns whether the hub had accepted the request before, so that a replay has failed
   */
  handleSubscribeError({ ref, topic, reason, code }: ControlPayload): boolean {
    const request = this.#requests.get(ref);
    if (request?.stream.state !== "sent") return request !== undefined;
    const { stream, filters, isResumed } = request;
    this.#requests.delete(ref);
    stream.state = "unsent";
    for (const filter of filters) if (!this.#requestedFilters.get(filter)) this.#requestedFilters.delete(filter);
    const refusedFilters = filters.length > 1 ? filters.filter((filter) => filter === topic) : [];
    if (refusedFilters.length > 0) this.#refuse(stream, refusedFilters, reason, code);
    else if (isResumed) this.#move(this.#listMembers(stream), { state: "unsent", from: "now", reason });
    else this.#refuse(stream, filters, reason, code);
    this.sync();
    return false;
  }

  /** Handles `__revoked`: the hub has cancelled a filter, on every stream. */
  handleRevoked({ topic, reason, code }: ControlPayload): void {
    if (typeof topic !== "string") return;
    this.#requestedFilters.delete(topic);
    this.#refuse("all", [topic], reason, code);
    this.#scheduleSync();
  }

  #refuse(stream: Stream | "all", filters: readonly string[], reason: string, code: ErrorCode): void {
    const refused = new Set(filters);
    const candidates = stream === "all" ? [...this.#streamByMember.keys()] : this.#listMembers(stream);
    const members = candidates.filter((member) => refused.has(toFilter(member)));
    const error = new BusError(code, `${this.#client.name}: ${reason}`);
    this.#move(members, { state: "refused", from: "now", reason, error });
    // The callbacks may remove the members, after which their callers would wait for nothing.
    this.#settleWaiters();
    for (const member of members) if (typeof member !== "string") member.onFailure?.(error);
    this.#handlers.onRefused?.(filters, reason, code);
  }

  #reportMissed(stream: Stream, reason: string): void {
    for (const member of this.#listMembers(stream)) if (typeof member !== "string") member.onGap?.(reason);
    this.#handlers.onResumeFailure?.(reason);
  }
}

/** The id alone would not do: a stream that is created anew counts its ids from the start. */
function toEventKey({ at, time }: ReceivedEnvelope): string {
  return `${at} ${time}`;
}

function toFilter(member: StreamMember): string {
  return typeof member === "string" ? member : member.filter;
}

/** Whether a member begins with stored events of its own. */
function hasStartPosition(member: StreamMember): member is Subscriber & { readonly from: StartPosition } {
  return typeof member !== "string" && (member.from ?? "now") !== "now";
}

function isActive({ state }: Stream): boolean {
  return state === "answered" || state === "live";
}
