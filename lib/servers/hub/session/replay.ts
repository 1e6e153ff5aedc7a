/**
 * The stored events of one request: a subscription of its own to the bus. It is read no faster than the client reads,
 * so a slow client costs a position on the bus and no memory.
 *
 * The replay joins the fan-out once the hub has every event after its position. Its filters are then live, and its
 * subscription is cancelled. It tries that at three moments:
 *
 * - Before each read, since a replay on a busy bus may never catch up.
 * - When a read finds no stored event. A subscription reports `caughtUp` only while a read waits.
 * - Periodically while a read waits. The subscription or the hub can advance without an event, and neither reports it.
 *
 * A request with an `until` never joins: it ends when the bus ends its subscription.
 *
 * @module
 */
import type { Position } from "../../../core/bus/position/position.ts";
import type { BusEvent } from "../../../core/event/event.ts";
import { FilterTree } from "../../../core/filter/filter.ts";
import { getClient, isTurnOver, waitForTurn, yieldBeforeEncoding } from "../../../platform/async/fair_share.ts";
import { BusError, toErrorCode } from "../../../platform/errors/bus_error.ts";
import { formatPublicError } from "../../../platform/errors/public_error.ts";
import type { Timer } from "../../../platform/time/clock.ts";
import type { SubscribeRequest } from "../../../protocols/hub/subscribe_request.ts";
import { type ResumableSubscription, subscribeResumably } from "../../shared/resumable_subscription.ts";
import type { HubContext } from "../context.ts";
import type { FanOut, RecentEvent } from "../delivery/fan_out.ts";
import { ReplaySearch } from "./search.ts";
import type { ClientSession } from "./session.ts";

/** Number of events that a replay sends in a row, in one write. It must be faster than the live events to catch up. */
const EVENTS_PER_TURN = 32;

/** Milliseconds between two polls. They double up to a limit, which is low while the client awaits an answer. */
const MIN_POLL_INTERVAL_MS = 4;
const MAX_UNCONFIRMED_POLL_INTERVAL_MS = 100;
const MAX_POLL_INTERVAL_MS = 5000;

/** The replay of one request. */
export class Replay {
  /** The request. Some of its filters may have been cancelled since. */
  readonly request: SubscribeRequest;
  /** The filters that have not been cancelled. */
  readonly filters: Set<string>;
  readonly #session: ClientSession;
  readonly #fanOut: FanOut;
  readonly #context: HubContext;
  readonly #confirmed = Promise.withResolvers<void>();
  /** The filters as a tree. Most replays never need it. */
  #filterTree: FilterTree<string> | undefined;
  #subscription: ResumableSubscription | undefined;
  /** Number of events that the client had been sent when the replay began. */
  #sentCountAtStart = 0;
  /** Index of the first of the hub's recent events by which the replay may join. */
  #firstRecentIndex: number | undefined;
  #pollTimer: Timer | undefined;
  /** The call of `next()` that waits for the bus, if there is one. */
  #pendingRead: Promise<unknown> | undefined;
  #isConfirmed = false;
  #hasEnded = false;

  /**
   * @param fanOut source of live events
   * @param context state that all sessions use
   */
  constructor(request: SubscribeRequest, session: ClientSession, fanOut: FanOut, context: HubContext) {
    this.request = request;
    this.filters = new Set(request.filters);
    this.#session = session;
    this.#fanOut = fanOut;
    this.#context = context;
  }

  /** Resolves when the client has all stored events, as far as the bus can report that, or the replay has ended. */
  get confirmed(): Promise<void> {
    return this.#confirmed.promise;
  }

  /** Whether live filters begin anew with it. Without a `ref`, the client could not distinguish their events. */
  get replacesLive(): boolean {
    return this.request.until === undefined && this.request.ref === undefined;
  }

  /** Sends the events. Resolves when the filters are live, or the replay has ended for another reason. */
  async run(): Promise<void> {
    const { topic, ref } = this.request;
    try {
      await this.#sendAll(this.#subscribe());
    } catch (error) {
      // A bus that throws at once stores no events, or not the requested ones.
      const isRefusal = this.#subscription === undefined && error instanceof BusError;
      const reason = formatPublicError(error);
      if (isRefusal || !this.#hasEnded) this.#session.sendError(toErrorCode(error), reason, topic, ref, isRefusal);
    }
    this.end();
  }

  /** Cancels one filter. */
  cancel(filter: string): void {
    this.filters.delete(filter);
    this.#filterTree?.delete(filter, filter);
  }

  /** Cancels the subscription to the bus. */
  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    clearTimeout(this.#pollTimer);
    this.#subscription?.return();
    this.#confirmed.resolve();
  }

  #subscribe(): ResumableSubscription {
    const session = this.#session;
    const { topic, ref } = this.request;
    this.#context.scheduler.distribute();
    this.#sentCountAtStart = session.sentEvents?.count ?? 0;
    // Events from before the replay come from the bus alone, since it may have removed them.
    if (!this.#fanOut.isSelective) this.#firstRecentIndex = this.#fanOut.recent.count;
    const request = { ...this.request, filters: [...this.filters] };
    const subscription: ResumableSubscription = subscribeResumably(this.#context.bus, request, {
      // A client that goes on with live events may keep a view of state.
      includeExpired: request.until === undefined,
      onGap: (gap) => {
        const topics = gap.topics?.filter((topic) => !this.#isCancelled({ topic }));
        session.sendGap(gap, topics, { position: subscription.position, topic, ref });
      },
      onUnreadable: (error) => {
        if (error.event !== undefined && this.#isCancelled(error.event)) return;
        const isNew = error.event === undefined || this.#isNew(error.event.id);
        if (isNew) session.sendUnreadable(error, subscription.position, ref);
      },
    });
    this.#subscription = subscription;
    if (session.metadataLevel === "none") session.metadataLevel = "position";
    for (const filter of this.filters) {
      if (this.replacesLive) this.#fanOut.unsubscribe(filter, session);
      // The caller of the hub may close the connection here, and with it the replay.
      if (!this.#hasEnded) session.reportSubscribed(filter);
    }
    return subscription;
  }

  async #sendAll(subscription: ResumableSubscription): Promise<void> {
    const { topic, ref, texts } = this.request;
    const report = (time: string) => this.#session.sendControl("__searched", { topic, ref, time });
    const search = texts && new ReplaySearch(texts, this.#context.frameCache, report);
    await subscription.ready;
    if (this.#hasEnded) return;
    this.#session.sendControl("__position", { ref, position: subscription.position, end: subscription.end });
    // A bus in another process cannot report that it has caught up. The answer then means that no event will be missed.
    if (subscription.caughtUp === undefined) this.#confirmSubscription();
    this.#pollToJoin(subscription);
    for (let count = 1; !this.#hasEnded; count++) {
      await this.#session.waitForCapacity();
      if (!this.#hasEnded) this.#tryToJoin(subscription.position);
      if (!this.#hasEnded) await this.#sendNext(subscription, search, count);
    }
  }

  /** This is a function of its own so that the event does not stay in memory while the loop waits. */
  async #sendNext(subscription: ResumableSubscription, search: ReplaySearch | undefined, count: number): Promise<void> {
    const next = this.#pendingRead = subscription.next();
    if (subscription.caughtUp) this.#onCaughtUp(subscription.position);
    const { value: event } = await next;
    this.#pendingRead = undefined;
    // One event can wake thousands of replays, so that of a limited account checks each time.
    const mayYield = count % EVENTS_PER_TURN === 0 || getClient()?.account.isLimited;
    if (mayYield && isTurnOver()) await waitForTurn();
    if (this.#hasEnded) return;
    if (event === undefined) return this.#finish();
    if (this.#isCancelled(event)) return;
    if (search !== undefined && !(this.#session.mayReceive(event) && await search.matches(event))) return;
    // A client can have a hundred replays, and all of them may have found capacity for their next event.
    for (
      let wait;
      (wait = this.#session.waitForCapacity() ?? yieldBeforeEncoding(event.payload.length)) !== undefined;
    ) await wait;
    if (!this.#hasEnded && !this.#isCancelled(event)) this.#send(event, subscription.position);
  }

  /** Tries to join while a read waits, with exponential backoff. */
  async #pollToJoin(subscription: ResumableSubscription): Promise<void> {
    let delayMs = MIN_POLL_INTERVAL_MS;
    while (!this.#hasEnded) {
      await new Promise((resolve) => this.#pollTimer = setTimeout(resolve, delayMs));
      const read = this.#pendingRead;
      const { position } = subscription;
      await this.#fanOut.updatePosition();
      if (isTurnOver()) await waitForTurn();
      // The position may be that of an event in flight, unless the same read still waits a time slice later.
      const isIdle = read !== undefined && read === this.#pendingRead && !this.#hasEnded;
      if (isIdle && subscription.caughtUp) this.#onCaughtUp(position);
      else if (isIdle) this.#tryToJoin(position);
      delayMs = Math.min(2 * delayMs, this.#isConfirmed ? MAX_POLL_INTERVAL_MS : MAX_UNCONFIRMED_POLL_INTERVAL_MS);
    }
  }

  /** Answers the request. If the hub has caught up too, no event lies between the two, whatever their positions. */
  #onCaughtUp(position: Position | undefined): void {
    this.#confirmSubscription();
    if (this.request.until === undefined && this.#fanOut.caughtUp) this.#joinFanOut([]);
    else this.#tryToJoin(position);
  }

  /** Joins the fan-out, if the hub has every event after a position. */
  #tryToJoin(position: Position | undefined): void {
    if (this.request.until !== undefined || position === undefined) return;
    if (this.#firstRecentIndex === undefined) {
      // The selection has the replay's filters by now, but not in the events that it has queued. And it may have passed
      // wanted events before its next one.
      this.#firstRecentIndex = Infinity;
      this.#fanOut.catchUp().then(() => this.#firstRecentIndex = this.#fanOut.recent.count + 1);
    }
    const remainingEvents = this.#fanOut.recent.listAfter(position, this.#firstRecentIndex);
    if (remainingEvents !== undefined) this.#joinFanOut(remainingEvents);
  }

  #joinFanOut(remainingEvents: readonly RecentEvent[]): void {
    // The replay may have sent the events that the hub has buffered. They must go out before its filters are live.
    this.#context.scheduler.distribute();
    for (const { event, position } of remainingEvents) if (this.#matches(event)) this.#send(event, position);
    this.#confirmSubscription();
    if (this.#hasEnded) return;
    for (const filter of this.filters) this.#fanOut.subscribe(filter, this.#session);
    this.end();
    this.#session.sendControl("__live", { ref: this.request.ref, position: this.#fanOut.position });
  }

  #finish(): void {
    const { topic, ref, until } = this.request;
    if (until === undefined) throw new BusError("closed", "the bus has closed");
    this.#confirmSubscription();
    this.end();
    this.#session.sendControl("__ended", { topic, ref });
  }

  #confirmSubscription(): void {
    if (this.#isConfirmed) return;
    this.#isConfirmed = true;
    this.#session.sendSubscribed(this.request);
    this.#confirmed.resolve();
  }

  #send(event: BusEvent, position: Position | undefined): void {
    // Live events that the hub has buffered come first, so that the client has them if it resumes after this one.
    this.#context.scheduler.distribute();
    const isForClient = this.#session.mayReceive(event) && this.#isNew(event.id);
    if (isForClient) this.#session.deliverStored(event, position, this.request.ref);
  }

  #isNew(id: string): boolean {
    return this.request.ref !== undefined ||
      this.#session.sentEvents?.add(id, "replay", this.#sentCountAtStart) !== false;
  }

  /** Whether only cancelled or revoked filters match an event. The subscription to the bus still has these. */
  #isCancelled(event: Pick<BusEvent, "topic">): boolean {
    return this.filters.size < this.request.filters.length && !this.#matches(event);
  }

  #matches({ topic }: Pick<BusEvent, "topic">): boolean {
    if (this.#filterTree === undefined) {
      this.#filterTree = new FilterTree();
      for (const filter of this.filters) this.#filterTree.add(filter, filter);
    }
    return this.#filterTree.match(topic).size > 0;
  }
}
