/// <reference lib="dom" />
/**
 * The state of the view's events: the live list, the page of the past, and the count of a search. All of it begins
 * anew when the search, the topic or the period changes.
 *
 * @module
 */
import { computed, effect, signal, untracked } from "@preact/signals";
import { isExpired } from "../../core/event/headers.ts";
import { pointedControl } from "../gestures.ts";
import {
  canReadHistory,
  connection,
  listMissedSpans,
  missedSpans,
  SEARCH_DEBOUNCE_MS,
  tickListeners,
} from "../state.ts";
import { throttleRender } from "../throttle_render.ts";
import { hasLoaded, matchingTopics, topicSearch } from "../topic_state.ts";
import { HistoryPager } from "./history_pager.ts";
import { Matches } from "./matches.ts";
import type { PageEvent } from "./ring.ts";
import { Scan } from "./scan.ts";
import { Tail } from "./tail.ts";
import { isFiltered, period, search, selectedTopic, selection, view } from "./view.ts";

/** Number of stored events that are read without asking: as the user types a search, and for a chosen topic. */
const SEARCHED_EVENTS = 20_000;
const PLOTTED_EVENTS = 100_000;
/** Maximum number of topics that a search asks for by name, and of their events. */
const MAX_NAMED_TOPICS = 100;
const NAMED_TOPIC_EVENTS = 100;
/** Time between two updates of the count and the plot, in milliseconds. */
const RENDER_INTERVAL_MS = 250;

/** The latest events. */
export const tail = new Tail();
/** A page of earlier events. */
export const historyPager = new HistoryPager(connection);

/** Whether the list shows the stored events of a period instead of live events. */
export const showsHistory = computed(() =>
  canReadHistory.value && (view.value.since ?? view.value.until) !== undefined
);

/** Why the user may not read the chosen topic; `undefined` if the user may. */
export const topicRefusal = computed(() => {
  const topic = selectedTopic.value;
  if (topic === undefined || !connection.hasSubscribed.value || connection.mayRead(topic)) return undefined;
  return `your token may not read the topic ${topic}; it may read ${connection.readableFilters.join(" ") || "none"}`;
});

/** The count of the search or the topic. */
let scan: Scan<Matches> | undefined;
/** Whether the scan began with every event that the page has received. */
let beganWithAllReceived = false;

/** The scan, and whether its counts are exact. It is a new object whenever they may have changed. */
export const matches = signal<{ readonly scan: Scan<Matches>; readonly isExact: boolean }>();

function publishMatches(): void {
  const hasAllStored = connection.storesEvents.peek() ? scan?.uncounted === undefined : beganWithAllReceived;
  matches.value = scan &&
    { scan, isExact: hasAllStored && listMissedSpans(scan).length === 0 && !scan.tally.hasTooManyTopics };
}

const drawMatches = throttleRender(publishMatches, () => RENDER_INTERVAL_MS);
missedSpans.subscribe(drawMatches);

connection.eventListeners.add((event, isLive) => {
  if (isExpired(event)) return;
  tail.addReceived(event);
  historyPager.addReceived(event);
  if (scan?.addReceived(event, isLive)) drawMatches();
});

tickListeners.add(() => {
  tail.scheduleRender();
  historyPager.dropExpired();
  if (scan?.tally.dropExpired()) drawMatches();
});

effect(() => tail.setPointed(pointedControl.value?.id === "tail-scroller"));

effect(() => {
  const [selected, selectedPeriod] = [selection.value, period.value];
  const isHistory = showsHistory.value;
  untracked(() => tail.show(selected.matches));
  const timer = setTimeout(() => isHistory && historyPager.show(selectedPeriod, selected), SEARCH_DEBOUNCE_MS);
  return () => {
    clearTimeout(timer);
    historyPager.clear();
  };
});

effect(() => {
  if (!isFiltered.value || !connection.hasSubscribed.value || topicRefusal.value !== undefined) return;
  const [hasTopic, isHistory] = [selectedTopic.value !== undefined, showsHistory.value];
  const started = scan = new Scan({
    read: connection.read,
    getHubTime: connection.getHubTime,
    selection: selection.value,
    period: isHistory ? period.value : undefined,
    createTally: () => new Matches(hasTopic),
    onStored(event) {
      if (!isHistory) tail.addStored(event);
      drawMatches();
    },
    onStateChange: drawMatches,
  });
  for (const event of tail.recent.list()) if (!isExpired(event)) started.addReceived(event, false);
  beganWithAllReceived = tail.hasAllReceived;
  const maxEvents = hasTopic && !search.value.hasText ? PLOTTED_EVENTS : SEARCHED_EVENTS;
  if (canReadHistory.value) started.readLast(maxEvents, { delayMs: SEARCH_DEBOUNCE_MS });
  publishMatches();
  return () => {
    started.stop();
    scan = undefined;
    publishMatches();
  };
});

/** Whether a search for text has left out old events, and the topics that match it are known. */
const mayLackQuietTopics = computed(() =>
  search.value.hasText && selectedTopic.value === undefined && !showsHistory.value && hasLoaded.value &&
  matches.value?.isExact === false && !matches.value.scan.isRunning && !topicSearch.value?.isRunning.value
);

// Lists the last events of the matching topics, however old they are.
effect(() => {
  if (!mayLackQuietTopics.value) return;
  const selected = selection.value;
  const filters = matchingTopics.peek().slice(-MAX_NAMED_TOPICS).map(({ name }) => name);
  const controller = new AbortController();
  const add = (event: PageEvent) => {
    if (selected.matches(event)) tail.addStored(event);
    return true;
  };
  // The count already says that it is a lower bound.
  connection.read({ filters, from: { last: NAMED_TOPIC_EVENTS } }, add, controller.signal).catch(() => {});
  return () => controller.abort();
});
