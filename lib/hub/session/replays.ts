/**
 * The replays of one client: begins them, sends their events, and makes their filters live.
 *
 * A client has one replay at a time, so that an event that matches two requests is sent once. A replay whose request
 * has an end is an exception. It never becomes live, and does not change other subscriptions of the client, even to the
 * same filters.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import type { BusEvent } from "../../bus/event/event.ts";
import { timeAt } from "../../bus/event/time.ts";
import { formatPublicError } from "../../bus/public_error.ts";
import {
  isTurnOver,
  LONG_BYTES,
  turnToEncode,
  type Work,
  workSlice,
  yieldForLongStep,
  yieldToEventLoop,
} from "../../internal/async/event_loop.ts";
import type { HubContext } from "../context.ts";
import type { FanOut } from "../delivery/fan_out.ts";
import type { FrameCache } from "../delivery/frames.ts";
import { guarded } from "../guarded.ts";
import { MAX_TEXT_CHARACTERS, searchedText } from "../protocol/envelope.ts";
import type { SubscribeRequest } from "../protocol/subscribe_request.ts";
import { Replay } from "./replay.ts";
import type { ClientSession } from "./session.ts";

/** Maximum number of replays with an end that a client has at once. Each reads the bus by itself until its end. */
const MAX_BOUNDED_REPLAYS = 100;

/**
 * Number of events that a replay sends in a row. They leave in one write to the socket, since a write takes longer than
 * all else for an event.
 */
const EVENTS_A_TURN = 32;

/** Runs the replays of one client. */
export class SessionReplays {
  readonly #session: ClientSession;
  readonly #fanOut: FanOut;
  readonly #shared: HubContext;

  /**
   * @param session of the client
   * @param fanOut where live events come from
   * @param shared parts of the hub
   */
  constructor(session: ClientSession, fanOut: FanOut, shared: HubContext) {
    this.#session = session;
    this.#fanOut = fanOut;
    this.#shared = shared;
  }

  /** Begins a replay when those before it have returned all stored events. */
  *add(request: SubscribeRequest): Work {
    yield* this.#session.pendingReplays.add(request);
    this.#replayNext();
  }

  /** Cancels a filter of the client, whether it is live or a replay returns its events. */
  cancel(filter: string): void {
    // First the pending replays: the next of them begins as soon as the current one is cancelled.
    this.#session.pendingReplays.cancel(filter);
    this.#cancelUnbounded(filter);
    for (const replay of this.#session.replays.bounded) {
      if (replay.filters.has(filter) && replay.cancel(filter)) this.#forget(replay);
    }
  }

  /** Cancels all replays, once the session has closed. */
  close(): void {
    this.#fanOut.forget(this.#onCaughtUp);
    this.#fanOut.forget(this.#look);
    this.#session.pendingReplays.clear();
    for (const replay of this.#session.replays) replay.end();
    this.#session.replays.clear();
  }

  #cancelUnbounded(filter: string): void {
    const { subscriptions } = this.#session;
    const replay = subscriptions.get(filter);
    if (!subscriptions.delete(filter)) return;
    if (replay?.routed !== "none") this.#fanOut.unsubscribe(filter, this.#session);
    if (replay?.cancel(filter)) this.#forget(replay);
  }

  /** Reports a subscription to the caller of the hub. */
  reportSubscribed(filter: string): void {
    const { options } = this.#shared;
    guarded(options, () => options.onSubscribe?.(this.#session, filter));
  }

  /** Number of filters of the client. A filter that has subscriptions with and without an end counts twice. */
  get filters(): number {
    const { subscriptions, replays } = this.#session;
    return replays.bounded.reduce((sum, { filters }) => sum + filters.size, subscriptions.size);
  }

  /** Begins the next replay that was asked for, unless it has to wait for one. */
  #replayNext(): void {
    const { replays, pendingReplays } = this.#session;
    while (![...replays].some(({ isFirst }) => isFirst)) {
      const request = pendingReplays.shift();
      if (request === undefined) return;
      this.begin(request);
    }
  }

  /** Begins a replay at once. */
  begin(request: SubscribeRequest): void {
    try {
      this.#replay(request);
    } catch (error) {
      // The bus stores no events, or there are too many replays.
      if (!(error instanceof BusError)) throw error;
      this.#session.refuse(formatPublicError(error), request.topic, request.ref);
    }
  }

  #replay(request: SubscribeRequest): void {
    const session = this.#session;
    if (request.until !== undefined && session.replays.bounded.length >= MAX_BOUNDED_REPLAYS) {
      throw new BusError(
        `a connection may have ${MAX_BOUNDED_REPLAYS} subscriptions with "until" at once, and no more`,
      );
    }
    const replay: Replay = new Replay(
      this.#shared.bus,
      request,
      (gap) => session.deliverGapStored(gap, replay),
      (error) => session.deliverUnreadableStored(error, replay),
    );
    session.replays.add(replay);
    if (session.details === "none") session.details = "position";
    for (const filter of request.filters) {
      if (!replay.isBounded) {
        // The client may have the filter already. The filter then begins anew, where this request says.
        this.#cancelUnbounded(filter);
        session.subscriptions.set(filter, replay);
      }
      this.reportSubscribed(filter);
      // `onSubscribe` may have closed the connection, and with it the replay.
      if (replay.hasEnded) return;
    }
    this.#fanOut.whenCaughtUp(this.#onCaughtUp);
    this.#fanOut.look(this.#look);
    this.#run(replay);
  }

  /** Sends the events of a replay as fast as the client reads. */
  async #run(replay: Replay): Promise<void> {
    const { texts, topic, ref } = replay.request;
    const report = (time: string) => this.#session.tell("__searched", { topic, ref, time });
    const search = texts && new ReplaySearch(texts, this.#shared.frames, report);
    try {
      await replay.ready;
      if (replay.hasEnded) return;
      this.#session.tell("__position", { ref, position: replay.position, time: timeAt(Date.now()) });
      // If the bus cannot report that it has returned all stored events, the answer only means that no later event can
      // be missed.
      if (replay.caughtUp === undefined) this.#settle(replay);
      for (let events = 1; !replay.hasEnded; events++) {
        await this.#sendNext(replay, search);
        // Events that are not for the client never fill its queue.
        if (events % EVENTS_A_TURN === 0 && isTurnOver()) await yieldToEventLoop();
        await this.#session.room();
      }
    } catch (error) {
      if (!replay.hasEnded) this.#fail(replay, formatPublicError(error));
    }
  }

  /**
   * Sends the next event of a replay. This is a function of its own, since a function that waits keeps its variables:
   * the event would stay in memory until the next one comes.
   */
  async #sendNext(replay: Replay, search: ReplaySearch | undefined): Promise<void> {
    const next = replay.next();
    if (replay.caughtUp) this.#settle(replay);
    const event = await next;
    if (replay.hasEnded) return;
    if (event === undefined) return this.#finish(replay);
    const isWanted = replay.isFor(event) &&
      (search === undefined || (this.#session.mayReceive(event) && await search.finds(event)));
    // A client can have a hundred replays, and all of them may have found room for their next event.
    const bytes = isWanted ? event.payload.length : 0;
    for (let wait; (wait = this.#session.room() ?? turnToEncode(bytes)) !== undefined;) await wait;
    if (!replay.hasEnded && isWanted && this.#session.mayReceive(event)) this.#session.deliverStored(event, replay);
  }

  /** The replay has returned all stored events, as far as the bus can report it. */
  #settle(replay: Replay): void {
    if (!replay.isAnswered) {
      replay.isAnswered = true;
      this.#session.tellSubscribed(replay.request);
      this.#replayNext();
    }
    if (!replay.hasEnded) this.#goLive(replay);
  }

  /**
   * The hub has received every event that the bus holds, so replays that have done the same can end. The others return
   * all further events until their filters are live.
   */
  readonly #onCaughtUp = () => {
    this.#forgetEnded();
    for (const replay of this.#session.replays) if (!replay.isBounded) replay.ownsLive = true;
    this.#look();
  };

  /** A replay may have caught up without a further event. */
  readonly #look = () => {
    let isAnyOpen = false;
    for (const replay of this.#session.replays) {
      if (!replay.isFirst) continue;
      isAnyOpen = true;
      if (replay.caughtUp) this.#settle(replay);
    }
    if (!isAnyOpen) this.#fanOut.forget(this.#look);
  };

  /** Makes the filters of a replay live and ends it, if it and the hub have received the same events. */
  #goLive(replay: Replay): void {
    if (replay.isBounded || replay.routed === "some" || !replay.caughtUp) return;
    if (!this.#fanOut.caughtUp) return this.#fanOut.whenCaughtUp(this.#onCaughtUp);
    const { replays, subscriptions } = this.#session;
    if (replay.routed === "none") {
      // The replay returns events that come while its filters are routed in slices.
      replay.ownsLive = true;
      replay.routed = "some";
      const work = this.#route(replay);
      if (!workSlice(work)) {
        this.#shared.work.finish(work, () => replays.has(replay)).then(() => {
          if (replays.has(replay)) this.#goLive(replay);
        });
        return;
      }
    }
    // The replay may have returned live events that the hub has yet to distribute. Distribute them before its filters
    // are live, so that the client does not get them twice.
    this.#shared.scheduler.distribute();
    if (replay.hasEnded) return;
    for (const filter of replay.filters) subscriptions.set(filter, undefined);
    replay.end();
    this.#session.tell("__live", { ref: replay.request.ref, position: this.#fanOut.position });
    this.#forget(replay);
  }

  *#route(replay: Replay): Work {
    for (const filter of replay.filters) {
      this.#fanOut.subscribe(filter, this.#session);
      yield;
    }
    replay.routed = "all";
  }

  /** A bounded replay has returned its last event. */
  #finish(replay: Replay): void {
    const { topic, ref } = replay.request;
    if (!replay.isAnswered) this.#session.tellSubscribed(replay.request);
    replay.end();
    this.#session.tell("__ended", { topic, ref });
    // If the hub is behind, it is yet to receive events that this replay has returned. The session recognises them
    // while it has the replay. So the client does not get them twice.
    const isBehind = this.#fanOut.caughtUp === false;
    if (isBehind) this.#fanOut.whenCaughtUp(this.#onCaughtUp);
    this.#forgetEnded(isBehind ? replay : undefined);
    this.#replayNext();
  }

  /** Forgets the replays that have ended, except one. */
  #forgetEnded(kept?: Replay): void {
    for (const replay of this.#session.replays) if (replay.hasEnded && replay !== kept) this.#forget(replay);
  }

  #fail(replay: Replay, reason: string): void {
    replay.end();
    // Live events that were left to it are lost.
    if (replay.ownsLive) return this.#session.close(1013, reason);
    if (!replay.isBounded) {
      for (const filter of replay.filters) this.#session.subscriptions.delete(filter);
    }
    this.#forget(replay);
    this.#session.tellError(reason, replay.request.topic, replay.request.ref);
  }

  #forget(replay: Replay): void {
    this.#session.replays.delete(replay);
    this.#replayNext();
  }
}

/** Time between two reports of how far the search is, in milliseconds. */
const REPORT_MS = 1000;

/** Number of characters that are searched in one step. For some texts, that takes 10 ms. */
const PIECE = 64 * 1024;

/** The search in one replay. */
class ReplaySearch {
  readonly #patterns: readonly RegExp[];
  readonly #frames: FrameCache;
  readonly #onReach: (time: string) => void;
  /** When to report again, on the clock of `performance.now()`. */
  #reportAt = 0;

  /**
   * @param texts the texts
   * @param frames the frames of the hub
   * @param onReach called with the time of the first event, and then once a second with that of the next one
   */
  constructor(texts: readonly string[], frames: FrameCache, onReach: (time: string) => void) {
    this.#patterns = texts.map((text) => new RegExp(text.replace(/[\^$.*+?()[\]{}|\\/]/g, "\\$&"), "iu"));
    this.#frames = frames;
    this.#onReach = onReach;
  }

  /**
   * Whether an event has each text in its topic, its payload or its headers, in upper or lower case. Other clients have
   * their turn meanwhile.
   *
   * @param event the next event of the replay, which the client may receive
   */
  async finds(event: BusEvent): Promise<boolean> {
    if (performance.now() >= this.#reportAt) {
      this.#onReach(event.time);
      this.#reportAt = performance.now() + REPORT_MS;
    }
    const missing = this.#patterns.filter((pattern) => !pattern.test(event.topic));
    if (missing.length === 0) return true;
    if (event.payload.length > LONG_BYTES) await yieldForLongStep();
    const text = searchedText(this.#frames.event(event).frame("position").text);
    for (const pattern of missing) {
      if (!await isIn(text, pattern)) return false;
    }
    return true;
  }
}

async function isIn(text: string, pattern: RegExp): Promise<boolean> {
  for (let at = 0; at < text.length; at += PIECE) {
    if (isTurnOver()) await yieldToEventLoop();
    // A match may begin in this piece and end in the next one.
    if (pattern.test(text.slice(at, at + PIECE + MAX_TEXT_CHARACTERS))) return true;
  }
  return false;
}
