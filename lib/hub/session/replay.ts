/**
 * Stored events for one client: a subscription of its own to the bus. It is read no faster than the client reads, so a
 * slow client costs a position on the bus and no memory.
 *
 * While a client has a replay, a live event that matches could reach it twice, or too early. So the session leaves such
 * events to the replay, which returns them in their place. {@linkcode SessionReplays} ends the replay once it and the
 * hub have received the same events.
 *
 * @module
 */
import type { Bus, Subscription } from "../../bus/bus.ts";
import { BusError, type GapError, type UnreadableEventError } from "../../bus/errors.ts";
import type { BusEvent, EventHead } from "../../bus/event/event.ts";
import type { Position } from "../../bus/position/position.ts";
import { compileFilters, FilterTree } from "../../filter/filter.ts";
import type { Work } from "../../internal/async/event_loop.ts";
import type { SubscribeRequest } from "../protocol/subscribe_request.ts";

/**
 * Maximum number of live events that a replay remembers. A client can read for hours, and a million ids would take 100
 * MB. Beyond the limit, the client also gets the events of filters that it cancels while the replay is under way.
 */
const MAX_OWED = 10_000;

/** The stored events that one request asked for. */
export class Replay {
  /** The request. Some of its filters may have been cancelled since. */
  readonly request: SubscribeRequest;
  /** Whether live events are left to it. */
  ownsLive = false;
  /** Whether the request has been answered: the client has received all stored events. */
  isAnswered = false;
  /** The number of the last event that the client had received when it began: {@linkcode ActiveReplays}. */
  beganAfter = 0;
  /** For how many of its filters the hub delivers the live events. */
  routed: "none" | "some" | "all" = "none";
  readonly #subscription: Subscription;
  /** The filters that have not been cancelled. */
  readonly #filters: Set<string>;
  /** The same, made when an event comes after a filter was cancelled. */
  #wanted: FilterTree<string> | undefined;
  #hasCancelled = false;
  /** Whether the subscription returns events of a topic. */
  readonly #returns: (topic: string) => boolean;
  /** Ids of live events that were left to the replay and that it has not returned. */
  readonly #owed = new Set<string>();
  /** Whether there were too many of them. */
  #owesAll = false;
  #ended = false;

  /**
   * Subscribes.
   *
   * @param bus where the events are stored
   * @param request which of them
   * @param onGap receives a gap, in its place
   * @param onUnreadable receives an event that cannot be read, in its place
   * @throws {BusError} If the bus stores no events.
   */
  constructor(
    bus: Bus,
    request: SubscribeRequest,
    onGap: (gap: GapError) => void,
    onUnreadable: (error: UnreadableEventError) => void,
  ) {
    this.request = request;
    this.#filters = new Set(request.filters);
    this.#returns = compileFilters(request.filters);
    this.#subscription = bus.subscribe(request.filters, {
      from: request.from,
      until: request.until,
      resumable: true,
      onGap: (gap) => {
        if (!this.#ended) onGap(gap);
      },
      onUnreadable: (error) => {
        if (error.event !== undefined) this.#owed.delete(error.event.id);
        if (!this.#ended) onUnreadable(error);
      },
    });
  }

  /** Resolves once the subscription cannot miss an event. Rejects if it could not begin. */
  get ready(): Promise<void> {
    return this.#subscription.ready;
  }

  /** Whether it has returned every event: {@linkcode Subscription.caughtUp}. */
  get caughtUp(): boolean | undefined {
    return this.#subscription.caughtUp;
  }

  /** The position after all that it has returned: {@linkcode Subscription.position}. */
  get position(): Position | undefined {
    return this.#subscription.position;
  }

  /** Whether it never ends: its bus cannot report that it has caught up. */
  get isEndless(): boolean {
    return this.isAnswered && this.caughtUp === undefined;
  }

  /** Whether it ends without becoming live. */
  get isBounded(): boolean {
    return this.request.until !== undefined;
  }

  /** Whether the next replay has to wait for it. */
  get isFirst(): boolean {
    return !this.#ended && !this.isEndless && !(this.isAnswered && this.isBounded);
  }

  /** The filters that have not been cancelled. */
  get filters(): ReadonlySet<string> {
    return this.#filters;
  }

  /** Whether it has ended. */
  get hasEnded(): boolean {
    return this.#ended;
  }

  /**
   * Returns the next event, which the client may not want: {@linkcode isFor}.
   *
   * @returns `undefined` if it has ended, or is bounded and has returned the last event
   * @throws {BusError} If the subscription broke.
   */
  async next(): Promise<BusEvent | undefined> {
    const { value, done } = await this.#subscription.next();
    if (done && !this.isBounded && !this.#ended) throw new BusError("the bus has closed");
    return value;
  }

  /**
   * Whether an event that it has returned is for the client: a live one that was left to it, or one that matches a
   * filter.
   */
  isFor({ id, topic }: EventHead): boolean {
    return this.#owed.delete(id) || this.#owesAll || this.#isWanted(topic);
  }

  #isWanted(topic: string): boolean {
    if (!this.#hasCancelled) return true;
    if (this.#wanted === undefined) {
      this.#wanted = new FilterTree();
      for (const filter of this.#filters) this.#wanted.add(filter, filter);
    }
    return this.#wanted.match(topic).size > 0;
  }

  /** Whether the live events of a topic are left to it. */
  owns(topic: string): boolean {
    return this.ownsLive && this.#returns(topic);
  }

  /**
   * Leaves a live event to the replay, if it returns such events.
   *
   * @returns whether it does
   */
  takes({ id, topic }: EventHead): boolean {
    if (!this.owns(topic)) return false;
    if (this.#owed.size < MAX_OWED) this.#owed.add(id);
    else this.#owesAll = true;
    return true;
  }

  /**
   * Cancels a filter. If no filter remains, ends the replay, unless live events were left to it.
   *
   * @returns whether the replay has ended
   */
  cancel(filter: string): boolean {
    this.#filters.delete(filter);
    this.#wanted?.delete(filter, filter);
    this.#hasCancelled = true;
    if (this.#filters.size > 0 || this.ownsLive) return false;
    this.end();
    return true;
  }

  /** Ends the subscription. */
  end(): void {
    this.#ended = true;
    this.#subscription.return();
  }
}

/** Maximum number of ids of sent events that are remembered. */
const MAX_SENT_IDS = 10_000;

/**
 * The replays of one client. An event can come from a replay and live, so this decides which of the two the client
 * receives: each event once, and in its place.
 */
export class ActiveReplays extends Set<Replay> {
  /** Sequence numbers, by event id, of the events that the client has received and that can come again. */
  #sent: Map<string, number> | undefined;
  /**
   * An iterator over these ids, the oldest first. It returns each only once. Every removal uses this one iterator. A
   * `Map` keeps the places of removed ids for a while, and a new iterator would have to skip thousands of them for each
   * event.
   */
  #oldest: MapIterator<string> | undefined;
  #lastNumber = 0;

  /** Adds a replay that begins. */
  override add(replay: Replay): this {
    replay.beganAfter = this.#lastNumber;
    return super.add(replay);
  }

  /** Removes a replay that has ended. */
  override delete(replay: Replay): boolean {
    const isDeleted = super.delete(replay);
    if (this.size === 0) this.#sent = undefined;
    return isDeleted;
  }

  /** The replays that will end without becoming live, since their requests have an `until`. */
  get bounded(): readonly Replay[] {
    return [...this].filter(({ isBounded, hasEnded }) => isBounded && !hasEnded);
  }

  /** Whether the live events of a topic are left to one of them. */
  ownsLive(topic: string): boolean {
    return [...this].some((replay) => replay.owns(topic));
  }

  /** Whether to send a live event now. If not, the client has it or a replay will return it. */
  takesLive(event: EventHead): boolean {
    for (const replay of this) {
      if (replay.takes(event)) return false;
    }
    return this.isNew(event.id);
  }

  /**
   * Whether the client has yet to receive an event. Remembers it if it can come again.
   *
   * @param id of the event
   * @param replay the replay that returned it, if one did. An event that the client received before this replay began
   * counts as new, since the client has asked for it again
   */
  isNew(id: string, replay?: Replay): boolean {
    if ((this.#sent?.get(id) ?? 0) > (replay?.beganAfter ?? 0)) return false;
    if (!this.#canRepeat) return true;
    if (this.#sent === undefined) {
      this.#sent = new Map();
      this.#oldest = this.#sent.keys();
    }
    this.#sent.set(id, ++this.#lastNumber);
    if (this.#sent.size > MAX_SENT_IDS) this.#sent.delete(this.#oldest?.next().value ?? "");
    return true;
  }

  /**
   * Whether an event can come twice: live and from a replay. That cannot happen if each replay returns the live events
   * that match it: {@linkcode Replay.ownsLive}.
   */
  get #canRepeat(): boolean {
    for (const { ownsLive } of this) {
      if (!ownsLive) return true;
    }
    return false;
  }
}

/** A request with the filters that have not been cancelled. */
interface Pending {
  readonly request: SubscribeRequest;
  readonly filters: Set<string>;
}

/**
 * Requests for stored events that wait until an earlier one is done. Meanwhile, the client may cancel some of their
 * filters. There may be 10,000 of these, so each is found by its name.
 */
export class PendingReplays {
  readonly #pending = new Set<Pending>();
  readonly #byFilter = new Map<string, Set<Pending>>();
  #filters = 0;

  /** Number of the filters of all requests. A filter of several requests counts for each. */
  get filters(): number {
    return this.#filters;
  }

  /** The names of their filters. */
  get names(): Iterable<string> {
    return this.#byFilter.keys();
  }

  /** Adds a request behind the others. */
  *add(request: SubscribeRequest): Work {
    const pending = { request, filters: new Set(request.filters) };
    for (const filter of request.filters) {
      const all = this.#byFilter.get(filter);
      if (all === undefined) this.#byFilter.set(filter, new Set([pending]));
      else all.add(pending);
      this.#filters++;
      yield;
    }
    this.#pending.add(pending);
  }

  /** Cancels a filter in all requests. */
  cancel(filter: string): void {
    for (const pending of this.#byFilter.get(filter) ?? []) {
      this.#delete(filter, pending);
      if (pending.filters.size === 0) this.#pending.delete(pending);
    }
  }

  #delete(filter: string, pending: Pending): void {
    const all = this.#byFilter.get(filter);
    if (!pending.filters.delete(filter) || all === undefined) return;
    all.delete(pending);
    if (all.size === 0) this.#byFilter.delete(filter);
    this.#filters--;
  }

  /** Takes the oldest request, with the filters that have not been cancelled. */
  shift(): SubscribeRequest | undefined {
    const [pending] = this.#pending;
    if (pending === undefined) return undefined;
    this.#pending.delete(pending);
    const filters = [...pending.filters];
    for (const filter of filters) this.#delete(filter, pending);
    return { ...pending.request, filters };
  }

  /** Cancels all. */
  clear(): void {
    this.#pending.clear();
    this.#byFilter.clear();
    this.#filters = 0;
  }
}
