/**
 * Reads the live events of the bus once for the whole server, and passes each to the feeds whose filters match. It
 * never waits for a client. So a topic filter is only an entry of an index, and a change takes effect between events.
 *
 * @module
 */
import type { RawBus, RawSubscribeOptions, RawSubscription, Selection } from "../../core/bus/bus.ts";
import type { Position } from "../../core/bus/position/position.ts";
import { detachPayload, LiveBudget, QueuedEvent, type Tap } from "../../core/bus/subscription/queued.ts";
import { MAX_TAIL_QUEUE_BYTES } from "../../core/bus/subscription/tail.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { isTurnOver, runForAll, waitForTurn } from "../../platform/async/fair_share.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { formatEpochMs } from "../../platform/time/clock.ts";
import type { Capabilities } from "./capabilities.ts";
import { type Mark, type Route, RouteIndex, type RouteTarget } from "./route.ts";
import { isPositionRefused } from "./stored_range.ts";

/** Maximum number of topics and their routes that the index caches. */
const MAX_CACHED_ROUTES = 20_000;

/**
 * Bytes of events that the router passes on before it yields. The feeds use up each time slice, and would otherwise
 * get a single event for each write.
 */
const BATCH_BYTES = 32 * 1024;

/** Assumed maximum difference between the clocks of a publisher and this server, in milliseconds. */
export const CLOCK_TOLERANCE_MS = 2000;

/** One attempt to read the bus. */
interface Source {
  readonly stop: AbortController;
  /** Resolves once no event is missed, with the selection if the bus has one. */
  readonly ready: PromiseWithResolvers<Selection | undefined>;
  /** The routes that the selection has, each with the answer of the bus. */
  readonly selected: Map<Route, Promise<unknown>>;
  selection?: Selection | undefined;
  /** The routes that wait until the router has read up to a time, or all that the selection has. */
  readonly waiting: { readonly until: string; resolve(): void }[];
}

/** `mem:` has a tap. `RawBus` cannot declare it, since a browser's project must be able to check that type. */
type TappedBus = RawBus & { readonly tap?: Tap };

/** The routes of a server. It reads the bus while there are any. */
export class Router {
  /** The memory budget for the queues of all feeds. */
  readonly budget: LiveBudget;
  /** The mark after the events that the feeds have received. After a failure, the router resumes there. */
  mark: Mark = { count: 0, maxTime: "", position: undefined };
  readonly #bus: TappedBus;
  readonly #routes = new Set<Route>();
  readonly #index = new RouteIndex(MAX_CACHED_ROUTES);
  /** Whether the router reads only some events, and its positions also pass the others. */
  readonly #skipsEvents: boolean;
  #source: Source | undefined;
  /** Whether the router has yet to read the events since a failure. They are not for new routes. */
  #isRecovering = false;
  #batchBytes = 0;

  constructor(bus: TappedBus, { canResume }: Capabilities) {
    this.#bus = bus;
    this.#skipsEvents = bus.capabilities.select && canResume;
    this.budget = bus.tap?.budget ?? new LiveBudget(canResume ? MAX_TAIL_QUEUE_BYTES : undefined);
  }

  /**
   * Adds a route, unless the router has it. Resolves once the route misses no event. After a failure, the first call
   * reads the bus again.
   *
   * @throws {BusError} If the bus cannot be subscribed to.
   */
  async add(route: Route): Promise<void> {
    const source = this.#source ??= this.#start();
    this.#routes.add(route);
    if (this.#isRecovering) await source.ready.promise;
    if (!this.#skipsEvents) this.#begin(route);
    await this.#select(source, route);
    if (!this.#skipsEvents) return;
    await this.#passSkippedEvents(source);
    this.#begin(route);
  }

  #begin(route: Route): void {
    route.start ??= this.mark;
    this.resume([route]);
  }

  /**
   * Moves the mark past the events that the bus has skipped before it had a new route's filters. Otherwise a new
   * subscription would read these later, and a stored session would take them for live ones, and miss them.
   */
  #passSkippedEvents(source: Source): Promise<void> | undefined {
    if (source.selection === undefined || source.stop.signal.aborted) return undefined;
    return new Promise((resolve) => {
      source.waiting.push({ until: formatEpochMs(Date.now() + CLOCK_TOLERANCE_MS), resolve });
      this.#checkCaughtUp(source);
    });
  }

  #checkCaughtUp(source: Source): void {
    const { selection, waiting } = source;
    if (waiting.length === 0 || !selection?.caughtUp) return;
    const { position } = selection;
    if (position !== this.mark.position) this.mark = { ...this.mark, count: this.mark.count + 1, position };
    endWaits(source);
  }

  async #select(source: Source, route: Route): Promise<void> {
    const selection = await source.ready.promise;
    if (selection === undefined || !this.#routes.has(route)) return;
    const adding = source.selected.getOrInsertComputed(
      route,
      () => Promise.all(route.filters.filters.map((text) => selection.add(text))),
    );
    await adding.catch((error) => {
      // The next connection of the session asks again.
      deselect(source, route);
      throw error;
    });
  }

  /** Removes a route. */
  delete(route: Route): void {
    const source = this.#source;
    if (source !== undefined) deselect(source, route);
    this.#index.delete(route);
    this.#routes.delete(route);
    if (this.#routes.size > 0) return;
    source?.stop.abort();
    this.#source = undefined;
    this.#setPosition(undefined);
    this.#isRecovering = false;
  }

  /** Stops passing events to the routes of an absent client, so that it costs nothing. */
  pause(routes: Iterable<Route>): void {
    for (const route of routes) this.#index.delete(route);
  }

  /** Passes the events after {@linkcode mark} to some routes, if the router has them. */
  resume(routes: Iterable<Route>): void {
    for (const route of routes) if (route.start !== undefined && this.#routes.has(route)) this.#index.add(route);
  }

  #setPosition(position: Position | undefined): void {
    this.mark = { ...this.mark, position };
  }

  #start(): Source {
    const stop = new AbortController();
    const source: Source = { stop, ready: Promise.withResolvers(), selected: new Map(), waiting: [] };
    stop.signal.addEventListener("abort", () => endWaits(source));
    runForAll(() => this.#follow(source)).catch((error) => {
      if (this.#source === source) this.#fail(error);
      source.stop.abort();
      source.ready.reject(error);
    });
    return source;
  }

  async #follow(source: Source): Promise<void> {
    const bus = this.#bus;
    const { signal } = source.stop;
    if (bus.tap !== undefined) {
      bus.tap.listen((event) => this.#route(event, undefined), signal);
      return source.ready.resolve(undefined);
    }
    if (this.mark.position !== undefined) await this.#recover(this.mark.position, signal);
    if (signal.aborted) return source.ready.resolve(undefined);
    this.#isRecovering = false;
    const options = this.#createOptions(signal);
    const after = this.mark.position;
    // A selection cannot begin at a position.
    const onIdle = () => this.#checkCaughtUp(source);
    source.selection = bus.capabilities.select && after === undefined ? bus.select({ ...options, onIdle }) : undefined;
    const events = source.selection ??
      bus.subscribe(">", { ...options, from: after === undefined ? "now" : { after } });
    await events.ready;
    if (!signal.aborted) this.#setPosition(events.position);
    source.ready.resolve(source.selection);
    await this.#routeAll(events, signal);
  }

  /** Routes the events since a failure. If the bus works but refuses the position, reports them as missed. */
  async #recover(after: Position, signal: AbortSignal): Promise<void> {
    const options = { ...this.#createOptions(signal), from: { after }, until: "now" } as const;
    try {
      await this.#routeAll(this.#bus.subscribe(">", options), signal);
    } catch (error) {
      if (!(error instanceof BusError && await isPositionRefused(this.#bus, error))) throw error;
      if (signal.aborted) return;
      this.#setPosition(undefined);
      this.#reportMissed(error, undefined);
    }
  }

  #createOptions(signal: AbortSignal): RawSubscribeOptions {
    return {
      signal,
      resumable: true,
      onGap: (gap) => this.#reportMissed(gap, gap.topics),
      onUnreadable: (error) => this.#reportMissed(error, error.event && [error.event.topic]),
    };
  }

  async #routeAll(events: RawSubscription, signal: AbortSignal): Promise<void> {
    while (!signal.aborted && await this.#routeNext(events, signal));
  }

  /** Returns whether more events may follow. A `for await` would keep the last one in memory while the bus is idle. */
  async #routeNext(events: RawSubscription, signal: AbortSignal): Promise<boolean> {
    const { value: event } = await events.next();
    if (event === undefined || signal.aborted) return false;
    const { position } = events;
    const queued = new QueuedEvent(event);
    this.#route(queued, position);
    // A busy router may never catch up.
    const waiting = this.#source?.waiting ?? [];
    while (waiting.length > 0 && waiting[0].until < event.time) waiting.shift()?.resolve();
    // If the router fell behind on a bus without positions, all clients would miss events.
    if (position === undefined || (this.#batchBytes += queued.bytes) < BATCH_BYTES) return true;
    this.#batchBytes = 0;
    if (isTurnOver()) await waitForTurn();
    return true;
  }

  /** @param position the position after the event */
  #route(event: QueuedEvent<RawEvent>, position: Position | undefined): void {
    const { topic, time } = event.content;
    const before = this.mark;
    const maxTime = time > before.maxTime ? time : before.maxTime;
    const after = this.mark = { count: before.count + 1, maxTime, position };
    const routesByFeed = this.#index.matchByFeed(topic);
    if (routesByFeed.size === 0) return;
    const queued = detachPayload(event);
    for (const [feed, routes] of routesByFeed) feed.push({ queued, before, after, routes });
  }

  /** Disconnects the subscribers. Their sessions miss nothing if the router can resume. */
  #fail(error: unknown): void {
    this.#source = undefined;
    this.#isRecovering = this.mark.position !== undefined;
    if (!this.#isRecovering && error instanceof BusError) this.#reportMissed(error, undefined);
    for (const feed of listFeeds(this.#routes)) feed.fail(error);
  }

  /** @param topics `undefined` if they are unknown */
  #reportMissed(error: BusError, topics: readonly string[] | undefined): void {
    const routes = topics?.flatMap((topic) => this.#index.match(topic)) ?? this.#routes;
    for (const feed of listFeeds(routes)) feed.options.onMissed(error);
  }
}

function endWaits({ waiting }: Source): void {
  for (const { resolve } of waiting.splice(0)) resolve();
}

function deselect({ selected, selection }: Source, route: Route): void {
  if (!selected.delete(route)) return;
  for (const filter of route.filters.filters) selection?.delete(filter);
}

function listFeeds(routes: Iterable<Route>): Set<RouteTarget> {
  return new Set(Array.from(routes, ({ target }) => target));
}
