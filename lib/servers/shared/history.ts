/**
 * Reads stored events backwards, a page at a time. The cursor is the id of an event, and the order is that of arrival.
 * So events with equal or late times are neither skipped nor repeated.
 *
 * @module
 */
import type { Bus } from "../../core/bus/bus.ts";
import type { StartPosition } from "../../core/bus/position/position.ts";
import { estimateQueuedBytes } from "../../core/bus/subscription/subscription.ts";
import type { BusEvent } from "../../core/event/event.ts";
import { isExpired } from "../../core/event/headers.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";

/** Number of events on a page, unless the client names another. */
export const DEFAULT_PAGE_EVENTS = 50;
/** Maximum number of events on a page. */
export const MAX_PAGE_EVENTS = 1000;
/** Maximum bytes of a page with several events. A server holds the whole page in memory. */
const MAX_PAGE_BYTES = 512 * 1024;
/** Maximum number of events that the search for a page covers. Under steady pruning, it never finds the oldest one. */
const MAX_WINDOW_EVENTS = 2 ** 26;

const READ_OPTIONS = { until: "now", resumable: true, onGap() {}, onUnreadable() {} } as const;

/** A request for a page. */
export interface HistoryQuery {
  readonly filters: readonly string[];
  /** The id of the event that follows the page; `undefined` for the newest page. */
  readonly before: string | undefined;
  /** Maximum number of events. */
  readonly limit: number;
  /** Whether the client may receive an event. Other events do not count. */
  readonly mayReceive: (event: BusEvent) => boolean;
  readonly signal: AbortSignal;
}

/** Consecutive events. */
export interface HistoryPage {
  /** The events, the oldest first. */
  readonly events: readonly BusEvent[];
  /** Whether the bus has an older event for this client. */
  readonly hasMore: boolean;
}

/**
 * Reads one page. It omits events that were removed or cannot be read.
 *
 * @throws {BusError} If the bus keeps no events, or `before` is not an id of this bus.
 * @throws The reason of the signal, if that is aborted.
 */
export async function readHistoryPage(bus: Bus, query: HistoryQuery): Promise<HistoryPage> {
  // One event beyond the limit shows that there are more. If some do not count, the window doubles.
  for (let windowSize = query.limit + 1;; windowSize *= 2) {
    const { events, hasMore, firstId } = await readWindow(bus, query, windowSize);
    // A short window does not mark the start: the bus also counts events that it then withholds, or finds removed.
    const isComplete = hasMore || firstId === (await findFirst(bus, query, "start"))?.id;
    query.signal.throwIfAborted();
    if (isComplete || windowSize > MAX_WINDOW_EVENTS) return { events, hasMore };
  }
}

/** Reads the last events before the cursor, and keeps the newest ones that fit on a page. */
async function readWindow(bus: Bus, query: HistoryQuery, last: number) {
  const { filters, before, limit, mayReceive, signal } = query;
  const page = { events: new Array<BusEvent>(), hasMore: false };
  const stored = bus.subscribe(filters, { ...READ_OPTIONS, signal, from: { last, before } });
  try {
    await stored.ready;
    // The event of the cursor may have been removed, or have another topic. Then its successor ends the page.
    const successor = before === undefined ? undefined : await findFirst(bus, query, { after: before });
    let firstId: string | undefined;
    let bytes = 0;
    for await (const event of stored) {
      firstId ??= event.id;
      if (event.id === before || event.id === successor?.id) break;
      // The successor may have expired since. Then only its date is left.
      if (successor !== undefined && event.time >= successor.time && isExpired(successor)) break;
      if (isTurnOver()) await waitForTurn();
      if (!mayReceive(event)) continue;
      page.events.push(event);
      bytes += estimateQueuedBytes(event);
      while (page.events.length > (bytes > MAX_PAGE_BYTES ? 1 : limit)) {
        bytes -= estimateQueuedBytes(page.events[0]);
        page.events.shift();
        page.hasMore = true;
      }
    }
    return { ...page, firstId };
  } finally {
    await stored.return();
  }
}

async function findFirst(
  bus: Bus,
  { filters, signal }: HistoryQuery,
  from: StartPosition,
): Promise<BusEvent | undefined> {
  for await (const event of bus.subscribe(filters, { ...READ_OPTIONS, signal, from })) return event;
}
