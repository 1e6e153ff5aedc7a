/// <reference lib="dom" />
/**
 * The topics that the table lists: all of a small bus, and the recently active ones of a large bus. There, a search
 * asks the hub for the others.
 *
 * @module
 */
import { computed, effect, signal, untracked } from "@preact/signals";
import { isExpired } from "../core/event/headers.ts";
import { sleep } from "../platform/async/timers.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import type { PageEvent } from "./events/ring.ts";
import type { Search } from "./events/search.ts";
import { search, searchText } from "./events/view.ts";
import {
  activityScan,
  canReadHistory,
  connection,
  SEARCH_DEBOUNCE_MS,
  storedListeners,
  tickListeners,
} from "./state.ts";
import { throttleRender } from "./throttle_render.ts";
import { Topics } from "./topics.ts";

/** Maximum number of topics: with their last events, they take 80 MB at most, and usually a tenth of that. */
const MAX_TOPICS = 20_000;
/** Number of stored events that a new page counts: if the bus has no more, and otherwise. Each costs the hub 30 µs. */
const INITIAL_EVENTS = 20_000;
const LARGE_BUS_EVENTS = 3000;

/** The last event of each topic that the page has loaded. */
export const topics = new Topics(MAX_TOPICS);
/** A second clock for the table of topics, so that the table and the chart are drawn in different frames. */
export const topicsClock = signal(new Date());
/** Whether the page has read its first stored events and topics. */
export const hasLoaded = signal(false);
/** Whether {@linkcode topics} began with all topics of the bus, and still has them. */
const hasAllTopics = signal(false);
/** How often the user has asked to apply the present search to all topics of the bus. */
export const fullSearchCount = signal(0);

const drawTopics = throttleRender(() => topicsClock.value = new Date());

/** A search at the hub. Its results are separate, so that they do not displace the recent topics. */
class TopicSearch {
  readonly found = new Topics(MAX_TOPICS);
  /** The names of all results, also of those for which {@linkcode found} has no room. */
  readonly names = new Set<string>();
  readonly isRunning = signal(true);
  /** Whether the hub has applied the search to all topics. */
  isComplete = false;
  error: string | undefined;
  readonly #search: Search;
  readonly #controller = new AbortController();

  constructor(search: Search) {
    this.#search = search;
    for (const topic of topics.listMatching(search)) this.add({ ...topic, topic: topic.name });
  }

  /** Adds the topic of an event, or removes it if its last event no longer matches. */
  add(event: PageEvent): true {
    if (this.#search.matches(event.topic, event.line) && !isExpired(event)) {
      this.found.add(event);
      this.names.add(event.topic);
    } else if (this.names.delete(event.topic)) {
      this.found.delete(event.topic);
    }
    return true;
  }

  /** @param name a text that may be the name of a topic. If it is given, the hub looks up only that topic */
  async run(name?: string): Promise<void> {
    const { signal } = this.#controller;
    const { filters, texts } = this.#search;
    const request = { filters: name ? [name] : filters.length > 0 ? filters : [">"], texts, from: "latest" } as const;
    await sleep(SEARCH_DEBOUNCE_MS, signal);
    try {
      this.isComplete = await connection.read(request, (event) => this.add(event), signal) && !name;
    } catch (error) {
      // A text need not be a valid topic.
      if (!name) this.error = `cannot search all topics: ${errorMessage(error)}`;
    }
    this.isRunning.value = false;
    drawTopics();
  }

  stop(): void {
    this.#controller.abort();
  }
}

/** The search at the hub, if the page's own topics do not suffice. */
export const topicSearch = signal<TopicSearch>();

/** The topics that match the search, as of the last second. */
export const matchingTopics = computed(() => {
  topicsClock.value;
  // The results may have only the start of a payload, but have matched as a whole.
  return topicSearch.value?.found.listMatching({ matches: () => true }) ?? topics.listMatching(search.value);
});

/** The number of matching topics, and whether that is all of them. */
export const topicCount = computed(() => {
  const [{ length }, atHub] = [matchingTopics.value, topicSearch.value];
  if (atHub !== undefined) {
    return { count: atHub.found.overflowed ? atHub.names.size : length, isExact: atHub.isComplete };
  }
  const hasAll = (hasAllTopics.value || !connection.storesEvents.value) && !topics.overflowed;
  return { count: length, isExact: hasAll && !(search.value.hasText && topics.hasShortened) };
});

connection.eventListeners.add((event) => {
  topics.add(event);
  topicSearch.peek()?.add(event);
});

tickListeners.add(() => {
  topics.dropExpired();
  topicSearch.peek()?.found.dropExpired();
  if (topics.overflowed) hasAllTopics.value = false;
  drawTopics();
});

effect(() => {
  if (canReadHistory.value) untracked(loadStored).then(() => hasLoaded.value = true);
});

effect(() => {
  searchText.value;
  fullSearchCount.value = 0;
});

effect(() => {
  const isNeeded = hasLoaded.value && !hasAllTopics.value && searchText.value !== "";
  const wantsAll = fullSearchCount.value > 0;
  if (!isNeeded && !wantsAll) return;
  const started = topicSearch.value = new TopicSearch(search.value);
  // To search all topics takes the hub too long to do it at each key.
  started.run(wantsAll || search.value.filters.length > 0 ? undefined : searchText.value);
  return () => {
    started.stop();
    topicSearch.value = undefined;
  };
});

/** Fills the chart and the table of topics. On a large bus, the table has only the topics of the chart's events. */
async function loadStored(): Promise<void> {
  const addTopic = (event: PageEvent) => {
    topics.add(event);
    return true;
  };
  const { hasManyTopics, storage } = connection.access.value ?? {};
  const counted = activityScan.readLast(INITIAL_EVENTS, {
    windowEvents: LARGE_BUS_EVENTS,
    storedEvents: storage?.events,
  });
  if (hasManyTopics) {
    storedListeners.add(addTopic);
  } else {
    // After a failure, the table calls its count a lower bound, and offers the rest.
    const { signal } = new AbortController();
    hasAllTopics.value = await connection.read({ filters: [">"], from: "latest" }, addTopic, signal).catch(() => false);
    drawTopics();
  }
  await counted;
  storedListeners.delete(addTopic);
  drawTopics();
}
