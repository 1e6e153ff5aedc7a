/**
 * A route leads the events of one topic filter to a feed. An index finds the routes of a topic.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import type { QueuedEvent } from "../../core/bus/subscription/queued.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { SubscriptionIndex } from "../../core/filter/subscription_index.ts";
import type { BusError } from "../../platform/errors/bus_error.ts";
import type { BusFilters } from "../../protocols/mqtt/topic.ts";

/** Maximum characters of the filters of a query. Beyond that, it reads all events, since a server may refuse it. */
export const MAX_QUERY_CHARACTERS = 16_000;

const NO_ROUTES: ReadonlyMap<RouteTarget, readonly Route[]> = new Map();

/** A point between two events that the router has read. Unlike positions, marks can be compared. */
export interface Mark {
  /** Its number among the marks of the router. The marks of a stored session are negative, in their order. */
  readonly count: number;
  /** The latest time among the events before it. It says nothing about the events that a stored session has missed. */
  readonly maxTime: string;
  /** Its position, if the bus has positions. */
  readonly position: Position | undefined;
}

/** A topic filter of a feed. */
export interface Route {
  /** The filter as the client has written it. */
  readonly text: string;
  /** The filter as the bus has it. */
  readonly filters: BusFilters;
  /** The feed that receives the events. */
  readonly target: RouteTarget;
  /** Whether the SUBACK or the retained messages should still come before the events. */
  isHeld: boolean;
  /** The count of the mark up to which it has had QoS 1 or 2. Only those events are kept for an absent client. */
  keptUntil: number;
  /** Where its events begin; `undefined` until the router has it. With QoS 0, each return moves it on. */
  start?: Mark | undefined;
  /** Where its events end, if the client has unsubscribed. */
  end?: Mark;
}

/** An event of a feed. */
export interface FeedEntry {
  /** The event, which all feeds share. */
  readonly queued: QueuedEvent<RawEvent>;
  /** A mark before the event. For a stored event, its count may be too low. */
  readonly before: Mark;
  /** A mark after the event. For a stored event, it may also be after later ones. */
  readonly after: Mark;
  /** The routes of the feed that matched when the event arrived. */
  readonly routes: readonly Route[];
}

/** A feed, as the router uses it. */
export interface RouteTarget {
  readonly options: { readonly onMissed: (error: BusError) => void };
  /** Queues a live event. */
  push(entry: FeedEntry): void;
  /** Disconnects the clients. The feed keeps its events for the next one. */
  fail(error: unknown): void;
}

/** Routes by their filters. */
export class RouteIndex {
  readonly #index: SubscriptionIndex<Route>;
  /** The results of {@linkcode matchByFeed}, for as long as the index caches their routes. */
  readonly #groups = new WeakMap<readonly Route[], ReadonlyMap<RouteTarget, readonly Route[]>>();

  /** @param maxCacheSize maximum number of topics and routes in the cache. The last result may exceed it. */
  constructor(maxCacheSize: number) {
    this.#index = new SubscriptionIndex(maxCacheSize);
  }

  /** Adds a route, unless the index has it. */
  add(route: Route): void {
    for (const filter of route.filters.filters) this.#index.add(filter, route);
  }

  /** Removes a route, if the index has it. */
  delete(route: Route): void {
    for (const filter of route.filters.filters) this.#index.delete(filter, route);
  }

  /** Returns the routes of a topic. */
  match(topic: string): Route[] {
    return narrowToMqtt(this.#index.match(topic), topic);
  }

  /** Returns the routes of a topic, grouped by their feeds. */
  matchByFeed(topic: string): ReadonlyMap<RouteTarget, readonly Route[]> {
    const key = this.#index.match(topic);
    if (key.length === 0) return NO_ROUTES;
    return this.#groups.getOrInsertComputed(key, () => Map.groupBy(narrowToMqtt(key, topic), ({ target }) => target));
  }
}

/** Leaves out the routes that match a topic only on the bus, whose wildcards match more than those of MQTT. */
function narrowToMqtt(routes: readonly Route[], topic: string): Route[] {
  return routes.filter(({ filters }) => filters.matches(topic));
}

/** Returns the filters with which to query the bus for some routes, and an index that assigns the results to them. */
export function planQuery(routes: readonly Route[]): { readonly filters: string[]; readonly index: RouteIndex } {
  const index = new RouteIndex(0);
  for (const route of routes) index.add(route);
  const filters = [...new Set(routes.flatMap(({ filters }) => filters.filters))];
  return { filters: filters.join().length > MAX_QUERY_CHARACTERS ? [">"] : filters, index };
}
