/// <reference lib="dom" />
/**
 * The state of the dashboard, which the components render. Thousands of events may come in a second, so an event
 * does not update a signal. The clock updates signals once a second, and the list of events a few times a second.
 *
 * @module
 */
import { computed, effect, signal, untracked } from "@preact/signals";
import { isExpired } from "../core/event/headers.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import { parseEpochMs } from "../platform/time/clock.ts";
import { Activity } from "./activity.ts";
import { Connection, type ConnectionState, fetchHasManyTopics } from "./connection.ts";
import { HistoryPager } from "./events/history_pager.ts";
import type { PageEvent } from "./events/ring.ts";
import type { ReadStored } from "./events/stored.ts";
import { Tail } from "./events/tail.ts";
import { isFiltered, period, search, searchText, selection, view } from "./events/view.ts";
import { formatEventTime, formatLocalTime } from "./format.ts";
import { throttleRender } from "./throttle_render.ts";
import { Topics } from "./topics.ts";

/** Maximum number of topics: with their last events, they take 80 MB at most, and usually a tenth of that. */
const MAX_TOPICS = 20_000;
/** Number of stored events that the page loads from a bus with many topics. */
const LARGE_BUS_EVENTS = 3000;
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
/** Number of times that the page has subscribed: once at first, and again for each new token. */
const loginCount = signal(0);
/**
 * Number of times that the page has read the stored events. Each read opens connections that inflate the client count.
 */
export const loadCount = signal(0);
/** Whether stored events can be read. */
export const canReadHistory = computed(() => storesEvents.value && loginCount.value > 0);
/** Whether the list shows the stored events of a period instead of live events. */
export const showsHistory = computed(() =>
  canReadHistory.value && (view.value.since ?? view.value.until) !== undefined
);
/** A text that the page shows until the user dismisses it. */
export const notice = signal("");
/** The time, set once a second. */
export const currentTime = signal(new Date());
/** A second clock for the table of topics, so that the table and the chart are drawn in different frames. */
const topicsClock = signal(new Date());

/** The counts of events, for the chart, the sparklines and the rates. */
export const activity = new Activity(Date.now());
/** The events of each second of the last minute, by topic. */
export const recentSeconds = computed(() => activity.listRecentSeconds(topicsClock.value.getTime()));
/** The last event of each topic that the page has loaded. */
export const topics = new Topics(MAX_TOPICS);
/** Whether {@linkcode topics} began with only the recently active topics of a large bus. */
export const hasOnlyRecentTopics = signal(false);
/** The results of the search on a large bus. They are separate, so that they do not displace the recent topics. */
export const foundTopics = signal<Topics | undefined>(undefined);
/** Whether the hub is still sending {@linkcode foundTopics}. */
export const isSearchingTopics = signal(false);
/** The topics that match the search, as of the last second. */
export const matchingTopics = computed(() => {
  topicsClock.value;
  return (foundTopics.value ?? topics).listMatching(search.value);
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
    topics.add(event);
    addFoundTopic(event);
    if (isExpired(event)) return;
    activity.add(event, isLive);
    tail.add(event);
  },
  onNoStorage: () => storesEvents.value = false,
  onResumeFailure() {
    activity.addGap(disconnectedAt, Date.now());
    const lost = formatLocalTime(disconnectedAt);
    notice.value = `Events may have been missed: the connection was lost at ${lost}, and this bus stores no events.`;
  },
  onGap(until) {
    activity.addGap(disconnectedAt, parseEpochMs(until));
    const last = formatEventTime(until);
    notice.value = `Some events up to ${last} are missing: they were removed before this page received them.`;
  },
  onForbidden: (reason) => notice.value = `Cannot subscribe to events: ${reason}.`,
  onError: (reason) => notice.value = `The hub reports an error: ${reason}`,
});

/** The latest events. */
export const tail = new Tail(connection.read);
/** A page of earlier events. */
export const historyPager = new HistoryPager(connection.read);

const drawChart = throttleRender(() => currentTime.value = new Date());
const drawTopics = throttleRender(() => topicsClock.value = new Date());

// Loads the stored events again for each token, since tokens differ in the topics that they may read.
effect(() => {
  if (loginCount.value === 0 || !storesEvents.value) return;
  const readController = new AbortController();
  loadStored(readController.signal).then(() => loadCount.value++);
  return () => readController.abort();
});

// On a large bus, asks the hub for the topics that match the search.
effect(() => {
  if (!hasOnlyRecentTopics.value || searchText.value === "") return;
  const { filters, texts } = search.value;
  const found = foundTopics.value = new Topics(MAX_TOPICS);
  for (const topic of topics.listMatching(search.value)) found.add({ ...topic, topic: topic.name, id: undefined });
  isSearchingTopics.value = true;
  const readController = new AbortController();
  const timer = setTimeout(async () => {
    // A search without wildcards may be the name of a topic. If it is not a valid one, the read fails.
    const request = { filters: filters.length > 0 ? filters : [searchText.value], texts, from: "latest" } as const;
    try {
      await connection.read(request, addFoundTopic, readController.signal);
      draw();
    } catch (error) {
      if (filters.length > 0) notice.value = `Cannot search all topics: ${errorMessage(error)}.`;
    }
    if (!readController.signal.aborted) isSearchingTopics.value = false;
  }, SEARCH_DEBOUNCE_MS);
  return () => {
    clearTimeout(timer);
    readController.abort();
    foundTopics.value = undefined;
    isSearchingTopics.value = false;
  };
});

// Updates the lists of events when the search, the topic or the period changes.
effect(() => {
  const [selected, selectedPeriod, isHistory] = [selection.value, period.value, showsHistory.value];
  const addsStored = canReadHistory.value && !isHistory && isFiltered.value;
  // A search for text reads the events of the matching topics, so it waits until the hub has found them.
  const awaitsTopics = addsStored && search.value.filters.length === 0 && isSearchingTopics.value;
  untracked(() => tail.filter(selected.matches, addsStored));
  if (awaitsTopics) return;
  const readController = new AbortController();
  const timer = setTimeout(() => {
    if (isHistory) historyPager.show(selectedPeriod, selected);
    else if (addsStored) tail.readStored(selected, listCandidateFilters(), search.value.hasText, readController.signal);
  }, SEARCH_DEBOUNCE_MS);
  return () => {
    clearTimeout(timer);
    readController.abort();
    historyPager.clear();
  };
});

tick();

/** Fills the chart and the table of topics. On a large bus, the table has only the topics of the chart's events. */
async function loadStored(signal: AbortSignal): Promise<void> {
  const isLarge = await fetchHasManyTopics();
  if (signal.aborted) return;
  hasOnlyRecentTopics.value = isLarge;
  const readTopics: ReadStored = (request, onEvent) =>
    connection.read(request, (event) => {
      // The chart also probes for the oldest event, which may not be the last of its topic.
      if (request.from !== "start") topics.add(event);
      return onEvent(event);
    }, signal);
  const counted = isLarge
    ? activity.readStored(readTopics, signal, LARGE_BUS_EVENTS)
    : activity.readStored(connection.read, signal);
  const activityLoaded = counted.then(draw, (error) => {
    notice.value = `Cannot load stored events: ${errorMessage(error)}. The chart counts only new events.`;
  });
  if (isLarge) return await activityLoaded;
  // Without its last stored event, a quiet topic would be missing from the table.
  await readTopics({ filters: [">"], from: "latest" }, () => true, signal).then(draw, (error) => {
    notice.value = `Cannot load the list of topics: ${errorMessage(error)}. Each topic appears with its next event.`;
  });
  await activityLoaded;
}

function addFoundTopic(event: PageEvent): true {
  // An event that does not match still replaces the earlier one of its topic.
  const found = foundTopics.value;
  if (found && (found.has(event.topic) || search.value.matches(event.topic, event.line))) found.add(event);
  return true;
}

/** Returns the view's filters. A search for text has none: this then returns the latest topics that match the text. */
function listCandidateFilters(): readonly string[] {
  const hasFilters = view.value.topic !== undefined || search.value.filters.length > 0;
  return hasFilters
    ? selection.value.filters
    : (foundTopics.value ?? topics).listMatching(search.value).slice(-MAX_CANDIDATE_TOPICS).map(({ name }) => name);
}

function draw(): void {
  drawChart();
  drawTopics();
}

/** Draws the parts that change with time, at the start of every second. */
function tick(): void {
  topics.dropExpired();
  foundTopics.value?.dropExpired();
  draw();
  setTimeout(tick, 1010 - Date.now() % 1000);
}
