/**
 * The form in which a bus stores a session: a text for each subscription, and one for the rest. Both are JSON, and a part
 * of the bus's format.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import type { StoredSession, StoredSubscription } from "../../core/bus/session_store.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { type BusFilters, toBusFilters } from "../../protocols/mqtt/topic.ts";
import type { ClientHost } from "./connected_client.ts";
import type { Delivery } from "./delivery.ts";
import { Feed } from "./feed.ts";
import type { Mark, Route } from "./route.ts";
import type { MqttSession, RetainedRequest, SessionSubscription, SubscriptionOptions } from "./session.ts";
import type { ProducerState, SessionProducer } from "./session_producer.ts";
import { createFeedOptions } from "./subscriber.ts";

/** A route whose events do not simply begin at the position of its feed. Its marks are indexes of `positions`. */
interface RouteState {
  readonly filter: string;
  readonly start: number;
  /** Where the client has unsubscribed. */
  readonly end?: number;
  /** Whether its events are kept for an absent client. */
  readonly isKept: boolean;
  readonly filterCount: number;
}

/** A session without its subscriptions. */
export interface SessionState {
  /** The position of the feed, and then those of the later marks of its routes, in their order. */
  readonly positions: readonly Position[];
  readonly routes: readonly RouteState[];
  /** The filters whose retained messages the client still awaits. */
  readonly retained: readonly [filter: string, lastExact?: RetainedRequest["lastExact"] | null][];
  readonly inFlight: readonly [id: number, delivery: Omit<Delivery, "onMissed" | "cached"> | "released"][];
  /** The identifiers of the messages with quality of service 2 that the bus has, and the client has yet to release. */
  readonly received: readonly number[];
  readonly producer: ProducerState;
  readonly lastPacketId: number;
  readonly hasUsedNoLocal: boolean;
}

/** The options of a subscription. Permissions may have left out the first of its filters on the bus. */
type SubscriptionState = SubscriptionOptions & { readonly filterCount: number };

/** Returns the text for the state of a session. */
export function formatState(session: MqttSession, producer: SessionProducer): string {
  const { feed, subscriptions, inFlight, awaitingPubrel, lastPacketId, hasUsedNoLocal } = session;
  const retained: SessionState["retained"][number][] = [];
  // A session may have thousands of subscriptions, so this allocates nothing for an ordinary one.
  for (const { route, retained: request } of subscriptions.values()) {
    if (request !== undefined) retained.push([route.text, request.lastExact]);
  }
  const state: SessionState = {
    ...feed === undefined ? { positions: [], routes: [] } : describeFeed(feed),
    retained,
    inFlight: [...inFlight]
      .filter(([, sent]) => sent === "released" || !sent.share?.inFlight.has(sent))
      .map(([id, sent]) => [id, sent === "released" ? sent : { ...sent, share: undefined }]),
    received: [...awaitingPubrel.listIds().filter((id) => !producer.isUnsettled(id))],
    producer: producer.toState(),
    lastPacketId,
    hasUsedNoLocal,
  };
  return JSON.stringify(state);
}

function describeFeed(feed: Feed): Pick<SessionState, "positions" | "routes"> {
  const { mark } = feed;
  const isAhead = (other: Mark | undefined): other is Mark => other !== undefined && other.count > mark.count;
  const isKept = ({ keptUntil }: Route) => keptUntil > mark.count;
  const routes = [...feed.routes].filter((route) => {
    if (route.end !== undefined) return isAhead(route.end);
    // A route that is kept for ever has QoS 1 or 2 now.
    return isAhead(route.start) || (isKept(route) && route.keptUntil < Infinity);
  });
  const marks = routes.flatMap(({ start, end }) => [start, end]).filter(isAhead).sort((a, b) => a.count - b.count);
  const positions = new Map([mark, ...marks].map(({ count, position }) => [count, position]));
  const indexes = new Map(positions.keys().map((count, index) => [count, index]));
  return {
    positions: [...positions.values()].filter((position) => position !== undefined),
    routes: routes.map((route) => ({
      filter: route.text,
      start: indexes.get(route.start?.count ?? mark.count) ?? 0,
      end: route.end && indexes.get(route.end.count),
      isKept: isKept(route),
      filterCount: route.filters.filters.length,
    })),
  };
}

/** Returns the stored form of a subscription. */
export function toStoredSubscription({ route, options, share }: SessionSubscription): StoredSubscription {
  const state: SubscriptionState = { ...options, filterCount: route.filters.filters.length };
  return { filter: route.text, options: JSON.stringify(state), share: options.qos > 0 ? share?.name : undefined };
}

/**
 * Gives a new session the state of a stored one, as if its client had been offline at this server.
 *
 * @throws {BusError} If the bus cannot be subscribed to. End the session then.
 */
export async function restoreSession(
  session: MqttSession,
  state: SessionState,
  subscriptions: StoredSession["subscriptions"],
  host: ClientHost,
  client: string,
): Promise<void> {
  const { router, shares } = host;
  const feedOptions = createFeedOptions(host, client);
  const feed = session.feed = new Feed(feedOptions);
  // These marks come before all that the router has made.
  const marks = state.positions.map((position, index): Mark => {
    return { count: index - state.positions.length, maxTime: "", position };
  });
  const routeStates = new Map(
    state.routes.filter(({ end }) => end === undefined).map((route) => [route.filter, route]),
  );
  const retained = new Map(state.retained.map(([filter, lastExact]) => [filter, lastExact ?? undefined]));
  const earlyEvents = new Map();
  for (const { filter, options: text } of subscriptions) {
    if (isTurnOver()) await waitForTurn();
    const { filterCount, ...options }: SubscriptionState = JSON.parse(text);
    const filters = narrowFilters(filter, filterCount);
    const isShared = filters.shareName !== undefined;
    const handle = isShared
      ? shares.acquire(filter, filters, createFeedOptions(host, filter))
      : feed.createRoute(filter, filters);
    const subscription: SessionSubscription = { ...handle, options };
    session.subscriptions.set(filter, subscription);
    const { route } = handle;
    const { start = 0, isKept = false } = routeStates.get(filter) ?? {};
    if (options.qos > 0 || isKept) route.keptUntil = options.qos > 0 ? Infinity : router.mark.count;
    if (subscription.share !== undefined) subscription.share.isStored ||= options.qos > 0;
    if (isShared) continue;
    route.start = marks.at(start);
    await router.add(route);
    if (!retained.has(filter)) continue;
    subscription.retained = { epochMs: Date.now(), mark: router.mark, earlyEvents, lastExact: retained.get(filter) };
  }
  if (marks.length > 0 && feed.routes.size > 0) {
    for (const { filter, filterCount, start, end, isKept } of state.routes) {
      if (end === undefined) continue;
      const marked = { start: marks[start], end: marks[end], keptUntil: isKept ? Infinity : -Infinity };
      feed.addEndedRoute({
        text: filter,
        filters: narrowFilters(filter, filterCount),
        target: feed,
        isHeld: false,
        ...marked,
      });
    }
    feed.rewind(marks[0]);
  }
  for (const [id, delivery] of state.inFlight) {
    session.inFlight.set(id, delivery === "released" ? delivery : { ...delivery, onMissed: feedOptions.onMissed });
  }
  for (const id of state.received) session.awaitingPubrel.add(id);
  session.lastPacketId = state.lastPacketId;
  session.hasUsedNoLocal = state.hasUsedNoLocal;
}

function narrowFilters(text: string, count: number): BusFilters {
  const all = toBusFilters(text);
  return { ...all, filters: all.filters.slice(-count) };
}
