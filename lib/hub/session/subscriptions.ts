/**
 * What one client has subscribed to. Filters that it asks for without stored events are live: the {@linkcode FanOut}
 * delivers their events. Others begin with a {@linkcode Replay}. Once the replay and the hub have received the same
 * events, its filters become live, and the replay ends.
 *
 * @module
 */
import { PRESENCE_TOPIC } from "../../bus/event/topic.ts";
import type { Access } from "../../auth/access.ts";
import { formatPublicError } from "../../bus/public_error.ts";
import { EnvelopeError } from "../protocol/envelope.ts";
import type { FanOut } from "../delivery/fan_out.ts";
import { type Work, workSlice } from "../../internal/async/event_loop.ts";
import type { ClientSession } from "./session.ts";
import { SessionReplays } from "./replays.ts";
import type { HubContext } from "../context.ts";
import type { SubscribeRequest } from "../protocol/subscribe_request.ts";

/** The subscriptions of one client. */
export class SessionSubscriptions {
  readonly #session: ClientSession;
  readonly #fanOut: FanOut;
  readonly #shared: HubContext;
  readonly #replays: SessionReplays;
  #starting: Promise<void> | undefined;
  /** Ends the wait for the bus. */
  #endWait: (() => void) | undefined;
  #isLeaving = false;

  /**
   * @param session of the client
   * @param fanOut where live events come from
   * @param shared parts of the hub
   */
  constructor(session: ClientSession, fanOut: FanOut, shared: HubContext) {
    this.#session = session;
    this.#fanOut = fanOut;
    this.#shared = shared;
    this.#replays = new SessionReplays(session, fanOut, shared);
  }

  /**
   * Resolves when the last request has been answered, and its filters miss no event from then on; `undefined` if that
   * is so already.
   */
  get starting(): Promise<void> | undefined {
    return this.#starting;
  }

  /** Number of filters, also of replays that have yet to begin. */
  get count(): number {
    return this.#replays.filters + this.#session.pendingReplays.filters;
  }

  /**
   * Subscribes.
   *
   * @throws {EnvelopeError} If the client would have too many filters.
   */
  *add(request: SubscribeRequest): Work {
    const session = this.#session;
    const added: string[] = [];
    for (const filter of request.filters) {
      if (request.until !== undefined || !session.subscriptions.has(filter)) added.push(filter);
      yield;
    }
    const { maxSubscriptions } = this.#shared.limits;
    if (this.count + added.length > maxSubscriptions) {
      throw new EnvelopeError(`a connection may subscribe to ${maxSubscriptions} filters, and no more`);
    }
    this.#shared.filters.add(added.length);
    if (!session.isOpen) return;
    if (request.via) session.details = "via";
    if (request.from !== undefined && request.from !== "now") {
      return yield* this.#replays.add(request);
    }
    if (request.until !== undefined) return this.#replays.begin(request);
    const starting: Promise<void>[] = [];
    for (const filter of added) {
      session.subscriptions.set(filter, undefined);
      const started = this.#fanOut.subscribe(filter, session);
      if (started !== undefined) starting.push(started);
      this.#replays.reportSubscribed(filter);
      // `onSubscribe` may have closed the connection, and with it the subscriptions so far.
      if (!session.isOpen) return;
      yield;
    }
    if (request.from !== undefined && session.details === "none") session.details = "position";
    if (starting.length === 0) return this.#answer(request);
    if (this.#isLeaving) return;
    this.#starting = this.#start(request, added, starting);
  }

  /**
   * Answers a request when the bus has subscribed. If the server of the bus refuses one filter, the client gets none of
   * the request.
   */
  async #start(request: SubscribeRequest, added: readonly string[], starting: readonly Promise<void>[]): Promise<void> {
    const { promise: leaving, resolve } = Promise.withResolvers<void>();
    this.#endWait = resolve;
    try {
      await Promise.race([Promise.all(starting), leaving]);
      if (!this.#isLeaving) this.#answer(request);
    } catch (error) {
      await this.#shared.work.finish(this.cancel(added));
      this.#session.refuse(formatPublicError(error), request.topic, request.ref);
    }
    this.#starting = undefined;
  }

  /**
   * No longer waits for the bus, since the connection is about to close. The server of the bus may take long to answer.
   */
  leave(): void {
    this.#isLeaving = true;
    this.#endWait?.();
  }

  /** Answers a request for live events, if it asked for that. */
  #answer(request: SubscribeRequest): void {
    if (request.from !== undefined) this.#session.tellSubscribed(request, this.#fanOut.position);
  }

  /** Finds a filter that the client has and may not subscribe to. */
  *forbidden(access: Access): Work<string | undefined> {
    const { subscriptions, replays, pendingReplays } = this.#session;
    // Other filters can wait, since the session checks the topic of each event meanwhile.
    if (subscriptions.has(PRESENCE_TOPIC) && !access.mayReadPresence) return PRESENCE_TOPIC;
    // A waiting request can begin during this check. So the filters of waiting requests come first, and each list is
    // made when its turn comes.
    const lists = [
      () => pendingReplays.names,
      () => replays.bounded.flatMap(({ filters }) => [...filters]),
      () => subscriptions.keys(),
    ];
    for (const filtersOf of lists) {
      for (const filter of filtersOf()) {
        if (!access.maySubscribe(filter)) return filter;
        yield;
      }
    }
    return undefined;
  }

  /** Unsubscribes. */
  *cancel(filters: readonly string[]): Work {
    for (const filter of filters) {
      this.#replays.cancel(filter);
      yield;
    }
  }

  /** Unsubscribes from everything, once the session has closed. */
  close(): void {
    this.leave();
    this.#replays.close();
    // A closed session ignores events, so the rest can wait.
    const work = this.#cancelAll();
    if (!workSlice(work)) this.#shared.work.finish(work);
  }

  *#cancelAll(): Work {
    const { subscriptions } = this.#session;
    for (const [filter, replay] of subscriptions) {
      if (replay?.routed !== "none") this.#fanOut.unsubscribe(filter, this.#session);
      subscriptions.delete(filter);
      yield;
    }
  }
}
