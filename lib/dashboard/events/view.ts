/// <reference lib="dom" />
/**
 * Which events the page shows: those that match a search, of one topic or all, the latest or those of the past. The URL
 * has this choice, too.
 *
 * @module
 */
import { computed, signal } from "@preact/signals";
import { errorMessage } from "../../platform/runtime/errors.ts";
import type { Selection } from "./history.ts";
import { parseSearch } from "./search.ts";
import { formatViewHash, parseViewHash, type Period, type View } from "./view_hash.ts";

/** The period of live events. */
export const LIVE_PERIOD: Period = { since: undefined, until: undefined };

/** The view that the URL describes. */
export const view = signal(parseViewHash(location.hash));
addEventListener("popstate", () => view.value = parseViewHash(location.hash));

/** The only topic whose events are listed, if there is one. */
export const selectedTopic = computed(() => view.value.topic);
/** The text of the search active. A link may have an invalid one. */
export const searchText = computed(() => findSearchError(view.value.search) === undefined ? view.value.search : "");
/** The search active. */
export const search = computed(() => parseSearch(searchText.value));
/** Whether a search or a topic is chosen. */
export const isFiltered = computed(() => searchText.value !== "" || selectedTopic.value !== undefined);

/** The events that the search and the topic select. */
export const selection = computed((): Selection => {
  const [topic, { filters, texts, matches }] = [selectedTopic.value, search.value];
  return {
    filters: topic !== undefined ? [topic] : filters.length > 0 ? filters : [">"],
    texts,
    matches: (event) => (topic === undefined || topic === event.topic) && matches(event.topic, event.line),
  };
});

/** Changes the view. The browser can go back to the one before. */
export function navigate(change: Partial<View>): void {
  history.pushState(null, "", formatViewHash({ ...view.value, ...change }));
  view.value = parseViewHash(location.hash);
}

/** Changes the search. The browser's history has no entry for each key that the user types. */
export function setSearch(text: string): void {
  if (text === view.value.search) return;
  view.value = { ...view.value, search: text };
  history.replaceState(null, "", formatViewHash(view.value));
}

/** Returns why a text is not a search; `undefined` if it is one. */
export function findSearchError(text: string): string | undefined {
  try {
    parseSearch(text);
  } catch (error) {
    return errorMessage(error);
  }
}
