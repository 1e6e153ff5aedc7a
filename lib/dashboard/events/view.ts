/// <reference lib="dom" />
/**
 * The view of the page: which events it lists, and which dialog is open. The URL holds the view, for sharing.
 *
 * Each entry of the browser's history names the user who has seen it, and no other user gets its view. A link names
 * none, so it outlasts a login.
 *
 * @module
 */
import { computed, effect, signal } from "@preact/signals";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { ANONYMOUS } from "../../protocols/credentials.ts";
import { connection, isRefused } from "../state.ts";
import type { Selection } from "./history.ts";
import { parseSearch } from "./search.ts";
import { formatViewHash, parseViewHash, type Period, type View } from "./view_hash.ts";

/** The period of live events. */
export const LIVE_PERIOD: Period = { since: undefined, until: undefined };

/** The name of the user: empty without a login, and `undefined` until the hub has answered. */
const user = computed(() => {
  const access = isRefused.value ? { name: undefined } : connection.access.value;
  return access && (access.name === ANONYMOUS ? "" : access.name ?? "");
});

/** The view that the URL describes. */
export const view = signal(readView());
addEventListener("popstate", () => view.value = readView());
effect(() => {
  const hasOwner = Boolean(history.state?.owner);
  const current = readView();
  // Otherwise, the page shows it already. To read it again would move a time such as `10m`.
  if (hasOwner) view.value = current;
});

/** Returns the view of the current entry, and claims that entry. One of another user loses its view. */
function readView(): View {
  const [owner, name] = [history.state?.owner, user.value];
  // The URL must not change during a reload: the earlier one would come back without its owner, as a link.
  if (name === undefined || connection.isReloading) return parseViewHash(owner ? "" : location.hash);
  history.replaceState({ owner: name }, "", owner && owner !== name ? location.pathname : undefined);
  return parseViewHash(location.hash);
}

const since = computed(() => view.value.since);
const until = computed(() => view.value.until);
/** The period of the listed events. It stays the same object when a dialog opens, so the list is not read again. */
export const period = computed((): Period => ({ since: since.value, until: until.value }));

/** The only topic whose events are listed, if there is one. */
export const selectedTopic = computed(() => view.value.topic);
/** The text of the active search; empty if the URL holds an invalid search. */
export const searchText = computed(() => findSearchError(view.value.search) === undefined ? view.value.search : "");
/** The active search. */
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

/** Changes the view, with a new entry in the browser's history, so that Back undoes the change. */
export function navigate(change: Partial<View>): void {
  history.pushState({ owner: user.value }, "", formatViewHash({ ...view.value, ...change }));
  view.value = parseViewHash(location.hash);
}

/** Changes the view without a new entry in the browser's history, as for each key that the user types. */
export function replaceView(change: Partial<View>): void {
  const changed = { ...view.value, ...change };
  if (formatViewHash(changed) === formatViewHash(view.value)) return;
  view.value = changed;
  history.replaceState({ owner: user.value }, "", formatViewHash(changed));
}

/** Returns the URL of a view. It leaves out the query and the credentials of the page's URL, which may hold a token. */
export function formatLink(view: Partial<View>): string {
  return location.origin + location.pathname + formatViewHash(view);
}

/** Returns why a text is not a search; `undefined` if it is one. */
export function findSearchError(text: string): string | undefined {
  try {
    parseSearch(text);
  } catch (error) {
    return errorMessage(error);
  }
}
