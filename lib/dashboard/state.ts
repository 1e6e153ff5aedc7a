/// <reference lib="dom" />
/**
 * The state of the dashboard, which the components render. Thousands of events may come in a second, so an event
 * changes no signal at once. The clock does, and so does the tail a few times a second.
 *
 * @module
 */
import { computed, effect, signal, untracked } from "@preact/signals";
import { isExpired } from "../core/event/headers.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import { parseEpochMs } from "../platform/time/clock.ts";
import { Activity } from "./activity.ts";
import { Connection, type ConnectionState } from "./connection.ts";
import { HistoryPager } from "./events/history_pager.ts";
import type { PageEvent } from "./events/ring.ts";
import { Tail } from "./events/tail.ts";
import { isFiltered, search, selection, view } from "./events/view.ts";
import { formatEventTime, formatLocalTime } from "./format.ts";
import { LiveRate } from "./rates.ts";
import { throttleRender } from "./throttle_render.ts";
import { Topics } from "./topics.ts";

/** Maximum number of topics: with their last events, they take 80 MB at most, and usually a tenth of that. */
const MAX_TOPICS = 20_000;
/** Maximum number of topics whose stored events a search asks for by name. */
const MAX_CANDIDATE_TOPICS = 100;
/** Time between the last key that the user types and the request for stored events, in milliseconds. */
export const SEARCH_DEBOUNCE_MS = 300;

/** State of the connection. */
export const status = signal<ConnectionState>({ is: "connecting" });
/** Whether the page has caught up with the hub. */
export const isConnected = computed(() => status.value.is === "connected");
/** Whether the bus keeps events; `true` until the hub has refused to replay them. */
export const storesEvents = signal(true);
/** Number of subscriptions so far: each token has one. */
const loginCount = signal(0);
/**
 * Number of times that the page has read the stored events. Each read opens connections that inflate the client count.
 */
export const loadCount = signal(0);
/** Whether stored events can be read. */
export const canReadHistory = computed(() => storesEvents.value && loginCount.value > 0);
/** Whether the list has events of the past instead of the latest. */
export const showsHistory = computed(() =>
  canReadHistory.value && (view.value.since ?? view.value.until) !== undefined
);
/** A text that the page shows until the user dismisses it. */
export const notice = signal("");
/** The time, set once a second. */
export const currentTime = signal(new Date());
/** The time for the table of topics, which is drawn in another frame. */
const topicsClock = signal(new Date());

/** The counts for the chart. */
export const activity = new Activity(Date.now());
/** The counts for the rate beside the chart. */
export const liveRate = new LiveRate();
/** The last event and the rate of each topic. */
export const topics = new Topics(MAX_TOPICS, toEpochSecond(Date.now()));
/** The topics that match the search, as of the last second. */
export const matchingTopics = computed(() => {
  topicsClock.value;
  return topics.listMatching(search.value);
});

/** When the connection was lost last, in milliseconds. */
let disconnectedAt = Date.now();

/** The connection to the hub. */
export const connection: Connection = new Connection({
  onStateChange(state) {
    if (isConnected.value && state.is !== "connected") activity.disconnectedSince = disconnectedAt = Date.now();
    if (state.is === "connected") activity.disconnectedSince = Infinity;
    // The status must not flicker with each attempt to reconnect.
    status.value = state.is === "connecting" && status.value.is === "waiting" ? { is: "waiting", until: 0 } : state;
  },
  onSubscribed: () => loginCount.value++,
  onEvent(event, isLive) {
    const second = toEpochSecond(Date.now());
    topics.advance(second);
    topics.add(event, isLive);
    if (isExpired(event)) return;
    if (isLive) liveRate.add(second);
    activity.add(event);
    tail.add(event);
  },
  onNoStorage: () => storesEvents.value = false,
  onResumeFailure() {
    activity.addGap(disconnectedAt, Date.now());
    const lost = formatLocalTime(disconnectedAt);
    notice.value = `Events may have been missed: the connection was lost at ${lost}, and the hub's bus keeps none.`;
  },
  onGap(until) {
    activity.addGap(disconnectedAt, parseEpochMs(until));
    const last = formatEventTime(until);
    notice.value = `Events are missing, the last from ${last}: they were removed before this page could have them.`;
  },
  onForbidden: (reason) => notice.value = `The hub refuses: ${reason}.`,
  onError: (reason) => notice.value = `The hub says: ${reason}`,
});

/** The latest events. */
export const tail = new Tail(connection.read);
/** A page of earlier events. */
export const historyPager = new HistoryPager(connection.read);

const drawChart = throttleRender(() => currentTime.value = new Date());
const drawTopics = throttleRender(() => topicsClock.value = new Date());

// Each token may read other events.
effect(() => {
  if (loginCount.value === 0 || !storesEvents.value) return;
  const readController = new AbortController();
  const activityLoaded = activity.readStored(connection.read, readController.signal).then(drawChart, (error) => {
    notice.value = `The chart has only new events, because the hub cannot replay the others: ${errorMessage(error)}.`;
  });
  // It may take long until a topic has a new event.
  const add = (event: PageEvent) => {
    topics.add(event, false);
    return true;
  };
  const topicsLoaded = connection.read({ filters: [">"], from: "latest" }, add, readController.signal).then(
    drawTopics,
    (error) => {
      const reason = errorMessage(error);
      notice.value = `Topics appear with their next event, because the hub cannot report their last one: ${reason}.`;
    },
  );
  Promise.all([activityLoaded, topicsLoaded]).then(() => loadCount.value++);
  return () => readController.abort();
});

// The lists follow the view.
effect(() => {
  const [selected, period, isHistory] = [selection.value, view.value, showsHistory.value];
  const addsStored = canReadHistory.value && !isHistory && isFiltered.value;
  untracked(() => tail.filter(selected.matches, addsStored));
  const readController = new AbortController();
  const timer = setTimeout(() => {
    if (isHistory) historyPager.show(period, selected);
    else if (addsStored) tail.readStored(selected, listCandidateFilters(), search.value.hasText, readController.signal);
  }, SEARCH_DEBOUNCE_MS);
  return () => {
    clearTimeout(timer);
    readController.abort();
    historyPager.clear();
  };
});

tick();

/** Returns the filters of the view. For a text, they name the latest topics whose name or last event contains it. */
function listCandidateFilters(): readonly string[] {
  const hasFilters = view.value.topic !== undefined || search.value.filters.length > 0;
  return hasFilters
    ? selection.value.filters
    : matchingTopics.value.slice(-MAX_CANDIDATE_TOPICS).map(({ name }) => name);
}

/** Draws the parts that change with time, at the start of every second. */
function tick(): void {
  const now = Date.now();
  topics.advance(toEpochSecond(now));
  drawChart();
  drawTopics();
  setTimeout(tick, 1010 - now % 1000);
}

function toEpochSecond(milliseconds: number): number {
  return Math.floor(milliseconds / 1000);
}
