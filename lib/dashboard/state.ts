/// <reference lib="dom" />
/**
 * The state that all panels share: the connection, the clock, and the counts of all events. Thousands of events may
 * come in a second, so an event does not update a signal. The clock updates signals once a second.
 *
 * @module
 */
import { computed, effect, signal } from "@preact/signals";
import { isExpired } from "../core/event/headers.ts";
import { parseEpochMs } from "../platform/time/clock.ts";
import { Activity } from "./activity.ts";
import { Connection } from "./connection.ts";
import type { PageEvent } from "./events/ring.ts";
import { Scan, type Span, type Tally } from "./events/scan.ts";
import { formatEventTime, formatLocalTime } from "./format.ts";
import { throttleRender } from "./throttle_render.ts";

/** Time between the last key that the user types and the request for stored events, in milliseconds. */
export const SEARCH_DEBOUNCE_MS = 300;

/** A text about missed events, which the page shows until the user dismisses it. */
export const notice = signal<string>(history.state?.notice ?? "");
history.replaceState({ ...history.state, notice: undefined }, "");
/** The time, set once a second. */
export const currentTime = signal(new Date());
/** The periods in which the page has missed live events. */
export const missedSpans = signal<readonly Span[]>([]);
/** When the page has last stopped being live, in milliseconds. */
let disconnectedAt = Date.now();

/** The connection to the hub. */
export const connection: Connection = new Connection({
  onResumeFailure() {
    missedSpans.value = [...missedSpans.value, [disconnectedAt, Date.now()]];
    const lost = formatLocalTime(disconnectedAt);
    notice.value = `Events may have been missed: the connection was lost at ${lost}, and the hub cannot replay them.`;
  },
  onGap(until) {
    missedSpans.value = [...missedSpans.value, [disconnectedAt, parseEpochMs(until)]];
    const last = formatEventTime(until);
    notice.value = `Some events up to ${last} are missing: they were removed before this page received them.`;
  },
  onUnreadable: (reason) => notice.value = `The hub reports an error: ${reason}`,
  onOtherBus() {
    const text = `Since ${formatLocalTime(Date.now())}, the hub serves another bus. This page shows only that one.`;
    history.replaceState({ ...history.state, notice: text }, "");
    connection.reload();
  },
});

/** Whether the page has caught up with the hub. */
export const isConnected = computed(() => connection.state.value.is === "connected");
/** Whether the user has to log in. */
export const isRefused = computed(() => connection.state.value.is === "refused");
/** Whether stored events can be read. */
export const canReadHistory = computed(() => connection.storesEvents.value && connection.hasSubscribed.value);

/** Why the page may lack events or show outdated data now; `undefined` if nothing is wrong. */
export const trouble = computed(() => {
  const state = connection.state.value;
  if (state.is === "refused") return undefined;
  if (state.is === "waiting") return state.outage || "the connection to the hub is lost";
  return connection.accessFailure.value ?? connection.access.value?.outage ?? connection.readFailure.value;
});

/** Whether the page receives each event as it is published. */
export const isLive = computed(() => isConnected.value && trouble.value === undefined);

effect(() => isLive.value ? () => void (disconnectedAt = Date.now()) : undefined);

const drawChart = throttleRender(() => currentTime.value = new Date());

/** Receivers of the stored events that {@linkcode activityScan} reads. */
export const storedListeners = new Set<(event: PageEvent) => void>();

/** The counts of all events, for the chart, the sparklines and the rates. */
export const activityScan = new Scan({
  read: connection.read,
  getHubTime: connection.getHubTime,
  selection: { filters: [">"], texts: [], matches: () => true },
  createTally: () => new Activity(),
  onStored: (event) => storedListeners.forEach((receive) => receive(event)),
  onStateChange: drawChart,
});
connection.eventListeners.add((event, isNew) => isExpired(event) || activityScan.addReceived(event, isNew));

/** Returns the periods of missed live events that a scan has not read from the bus since. */
export function listMissedSpans({ startedAt }: Scan<Tally>): Span[] {
  return missedSpans.peek().filter(([, until]) => until > startedAt || !connection.storesEvents.peek());
}

/** Returns the periods whose events {@linkcode activityScan} has not all counted. */
export function listUncountedSpans(): Span[] {
  const offline: Span | undefined = isLive.peek() ? undefined : [disconnectedAt, Infinity];
  return [activityScan.uncounted, offline, ...listMissedSpans(activityScan)].filter((span) => span !== undefined);
}

/** Functions that run at the start of every second. */
export const tickListeners = new Set<() => void>([drawChart]);

function tick(): void {
  for (const listener of tickListeners) listener();
  setTimeout(tick, 1010 - Date.now() % 1000);
}

tick();
