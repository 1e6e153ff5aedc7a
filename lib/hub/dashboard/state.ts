/// <reference lib="dom" />
/**
 * The state of the dashboard, which the components render. Thousands of events may come in a second, so an event
 * changes no signal at once. The clock does, and so does the tail a few times a second.
 *
 * @module
 */
import { computed, effect, signal, untracked } from "@preact/signals";
import { messageOf } from "../../runtime/errors.ts";
import { millisecondsOf } from "../../time/clock.ts";
import { Activity } from "./activity.ts";
import { Connection, type State } from "./connection.ts";
import { Past } from "./events/past.ts";
import type { PageEvent } from "./events/ring.ts";
import { Tail } from "./events/tail.ts";
import { isNarrowed, search, selection, view } from "./events/view.ts";
import { beforeNextFrame } from "./frames.ts";
import { LiveRate } from "./rates.ts";
import { Topics } from "./topics.ts";
import { secondText, timeText } from "./words.ts";

/** Maximum number of topics: with their last events, they take 80 MB at most, and usually a tenth of that. */
const MAX_TOPICS = 20_000;
/** Maximum number of topics whose stored events a search asks for by name. */
const MAX_NAMED = 100;
/** Time between the last key that the user types and the request for stored events, in milliseconds. */
const TYPING_MS = 300;

/** State of the connection. */
export const status = signal<State>({ is: "connecting" });
/** Whether the page has caught up with the hub. */
export const isConnected = computed(() => status.value.is === "connected");
/** Whether the bus keeps events; `true` until the hub has refused to replay them. */
export const keepsEvents = signal(true);
/** Number of subscriptions so far: each token has one. */
const logins = signal(0);
/** Number of times that the page has read the stored events. Each read opens connections that inflate the client count. */
export const loads = signal(0);
/** Whether stored events can be read. */
export const hasPast = computed(() => keepsEvents.value && logins.value > 0);
/** Whether the list has events of the past instead of the latest. */
export const showsPast = computed(() => hasPast.value && (view.value.since ?? view.value.until) !== undefined);
/** A text that the page shows until the user dismisses it. */
export const notice = signal("");
/** The time, set once a second. */
export const clock = signal(new Date());
/** The same for the table of topics, which is drawn in another frame. */
const topicsClock = signal(new Date());

/** The counts for the chart. */
export const activity = new Activity(Date.now());
/** The counts for the figures beside the chart. */
export const rate = new LiveRate(secondOf(Date.now()));
/** The last event and the rate of each topic. */
export const topics = new Topics(MAX_TOPICS, secondOf(Date.now()));
/** The topics that match the search, as of the last second. */
export const matchingTopics = computed(() => {
  topicsClock.value;
  return topics.matching(search.value);
});

/** When the connection was lost last, in milliseconds. */
let lostAt = Date.now();

/** The connection to the hub. */
export const connection: Connection = new Connection({
  state(state) {
    if (isConnected.value && state.is !== "connected") activity.awaySince = lostAt = Date.now();
    if (state.is === "connected") activity.awaySince = Infinity;
    // The status must not flicker with each attempt to reconnect.
    status.value = state.is === "connecting" && status.value.is === "waiting" ? { is: "waiting", until: 0 } : state;
  },
  began: () => logins.value++,
  event(event, isLive) {
    const second = secondOf(Date.now());
    topics.advance(second);
    topics.add(event, isLive);
    rate.add(second, isLive);
    activity.add(event);
    tail.add(event);
  },
  keepsNone: () => keepsEvents.value = false,
  missed() {
    activity.addGap(lostAt, Date.now());
    const lost = secondText(lostAt);
    notice.value = `Events may have been missed: the connection was lost at ${lost}, and the hub's bus keeps none.`;
  },
  gap(until) {
    activity.addGap(lostAt, millisecondsOf(until));
    const last = timeText(until);
    notice.value = `Events are missing, the last from ${last}: they were removed before this page could have them.`;
  },
  forbidden: (reason) => notice.value = `The hub refuses: ${reason}.`,
  trouble: (reason) => notice.value = `The hub says: ${reason}`,
});

/** The latest events. */
export const tail = new Tail(connection.read);
/** A page of earlier events. */
export const past = new Past(connection.read);

const drawChart = beforeNextFrame(() => clock.value = new Date());
const drawTopics = beforeNextFrame(() => topicsClock.value = new Date());

// Each token may read other events.
effect(() => {
  if (logins.value === 0 || !keepsEvents.value) return;
  const reading = new AbortController();
  const counted = activity.readStored(connection.read, reading.signal).then(drawChart, (error) => {
    notice.value = `The chart has only new events, because the hub cannot replay the others: ${messageOf(error)}.`;
  });
  // It may take long until a topic has a new event.
  const add = (event: PageEvent) => {
    topics.add(event, false);
    return true;
  };
  const listed = connection.read({ filters: [">"], from: "latest" }, add, reading.signal).then(drawTopics, (error) => {
    const reason = messageOf(error);
    notice.value = `Topics appear with their next event, because the hub cannot report their last one: ${reason}.`;
  });
  Promise.all([counted, listed]).then(() => loads.value++);
  return () => reading.abort();
});

// The lists follow the view.
effect(() => {
  const [wanted, period, isPast] = [selection.value, view.value, showsPast.value];
  const addsStored = hasPast.value && !isPast && isNarrowed.value;
  untracked(() => tail.filter(wanted.matches, addsStored));
  const reading = new AbortController();
  const timer = setTimeout(() => {
    if (isPast) past.show(period, wanted);
    else if (addsStored) tail.readStored(wanted, likelyFilters(), search.value.hasText, reading.signal);
  }, TYPING_MS);
  return () => {
    clearTimeout(timer);
    reading.abort();
    past.clear();
  };
});

tick();

/** Returns the filters of the view. For a text, they name the latest topics whose name or last event contains it. */
function likelyFilters(): readonly string[] {
  const hasFilters = view.value.topic !== undefined || search.value.filters.length > 0;
  return hasFilters ? selection.value.filters : matchingTopics.value.slice(-MAX_NAMED).map(({ name }) => name);
}

/** Draws the parts that change with time, at the start of every second. */
function tick(): void {
  const now = Date.now();
  topics.advance(secondOf(now));
  drawChart();
  drawTopics();
  setTimeout(tick, 1010 - now % 1000);
}

function secondOf(milliseconds: number): number {
  return Math.floor(milliseconds / 1000);
}
