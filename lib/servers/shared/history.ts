/**
 * Reads stored events backwards, a page at a time. The cursor is the id of an event, and the order is that of arrival.
 * So events with equal or late times are neither skipped nor repeated.
 *
 * @module
 */
import type { RawBus, RawSubscription } from "../../core/bus/bus.ts";
import type { StartPosition } from "../../core/bus/position/position.ts";
import { estimateQueuedBytes, REJECT_ON_LOSS } from "../../core/bus/subscription/subscription.ts";
import { UnreadableEventError } from "../../core/event/errors.ts";
import type { EventHead, RawEvent } from "../../core/event/event.ts";
import { isExpired } from "../../core/event/headers.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { Semaphore } from "../../platform/async/semaphore.ts";
import { ignoreIf } from "../../platform/runtime/errors.ts";
import { PageBudget } from "../../platform/runtime/memory_budget.ts";

/** Number of events on a page, unless the client names another. */
export const DEFAULT_PAGE_EVENTS = 50;
/** Maximum number of events on a page. */
export const MAX_PAGE_EVENTS = 1000;
/** Maximum bytes of a page with several events. A server holds the whole page in memory. */
const MAX_PAGE_BYTES = 512 * 1024;
/** Maximum number of events that the search for a page covers. Under steady pruning, it never finds the oldest one. */
const MAX_WINDOW_EVENTS = 2 ** 26;

/** The pages that this process is reading. */
const pageBudget = new PageBudget();

/** Limits the searches that hold an event longer than their page. None of them waits for its client. */
const oversizedSearches = new Semaphore(8);

/** Ends a search that must begin again as one of those. */
class OversizedEventError extends Error {}

const READ_OPTIONS = { until: "now", resumable: true, ...REJECT_ON_LOSS, onGap() {} } as const;

/** A request for a page. */
export interface HistoryQuery {
  readonly filters: readonly string[];
  /** The id of the event that follows the page; `undefined` for the newest page. */
  readonly before: string | undefined;
  /** Maximum number of events. */
  readonly limit: number;
  /** Whether the client may receive an event, or learn that it is `"lost"`. Other events do not count. */
  readonly mayReceive: (topic: string, payload: Uint8Array | "lost") => boolean;
  readonly signal: AbortSignal;
}

/** Consecutive events. */
export interface HistoryPage {
  /** The events, the oldest first. */
  readonly events: readonly RawEvent[];
  /** Whether the bus has an older event for this client. */
  readonly hasMore: boolean;
  /** Number of events that belong on this page, but cannot be read. */
  readonly unreadable: number;
}

/** An event, or as much as the bus knows of one that it cannot read. */
type Entry = RawEvent | (Partial<EventHead> & { readonly payload: "lost" });

/**
 * Reads one page of the events that the bus has now.
 *
 * @throws {BusError} If the bus keeps no events, or `before` is not an id of this bus.
 * @throws The reason of the signal, if that is aborted.
 */
export async function readHistoryPage(bus: RawBus, query: HistoryQuery): Promise<HistoryPage> {
  const page = await searchPage(bus, query, "refuse").catch(ignoreIf((error) => error instanceof OversizedEventError));
  return page ?? await oversizedSearches.run(() => searchPage(bus, query, "keep"));
}

async function searchPage(bus: RawBus, query: HistoryQuery, oversized: "refuse" | "keep"): Promise<HistoryPage> {
  query.signal.throwIfAborted();
  // One event beyond the limit shows that there are more. If some do not count, the window doubles.
  for (let windowSize = query.limit + 1;; windowSize *= 2) {
    const { firstId, ...page } = await readWindow(bus, query, windowSize, oversized);
    // A short window does not mark the start: the bus also counts events that it then withholds, or finds removed.
    const isComplete = page.hasMore || firstId === (await findFirst(bus, query, "start"))?.id;
    query.signal.throwIfAborted();
    if (isComplete || windowSize > MAX_WINDOW_EVENTS) return page;
  }
}

/** Reads the last events before the cursor, and keeps the newest ones that fit on a page. */
async function readWindow(bus: RawBus, query: HistoryQuery, last: number, oversized: "refuse" | "keep") {
  const { filters, before, limit, mayReceive, signal } = query;
  const stored = bus.subscribe(filters, { ...READ_OPTIONS, signal, from: { last, before } });
  try {
    await stored.ready;
    const maxBytes = MAX_PAGE_BYTES * pageBudget.reserve(stored, MAX_PAGE_BYTES);
    const checkSize = (entry: Entry | undefined) => {
      if (oversized === "refuse" && (entry?.payload.length ?? 0) > maxBytes) throw new OversizedEventError();
    };
    // The event of the cursor may have been removed, or have another topic. Then its successor ends the page.
    const successor = before === undefined ? undefined : await findFirst(bus, query, { after: before });
    checkSize(successor);
    const kept: { readonly event: RawEvent; readonly unreadableBefore: number }[] = [];
    let firstId: string | undefined;
    let bytes = 0;
    let unreadable = 0;
    let hasMore = false;
    for (let entry; (entry = await readEntry(stored)) !== undefined;) {
      firstId ??= entry.id;
      if (isBeyondPage(entry, before, successor)) break;
      checkSize(entry);
      if (isTurnOver()) await waitForTurn();
      if (entry.topic !== undefined && !mayReceive(entry.topic, entry.payload)) continue;
      if (entry.payload === "lost") {
        unreadable++;
        continue;
      }
      kept.push({ event: entry, unreadableBefore: unreadable });
      bytes += estimateQueuedBytes(entry);
      while (kept.length > (bytes > maxBytes ? 1 : limit)) {
        bytes -= estimateQueuedBytes(kept[0].event);
        kept.shift();
        hasMore = true;
      }
    }
    // The next page counts those before the first event of this one.
    if (hasMore) unreadable -= kept[0].unreadableBefore;
    return { events: kept.map(({ event }) => event), hasMore, unreadable, firstId };
  } finally {
    pageBudget.release(stored);
    await stored.return();
  }
}

function isBeyondPage({ id, time }: Entry, before: string | undefined, successor: Entry | undefined): boolean {
  if (id === undefined || time === undefined) return false;
  if (id === before || id === successor?.id) return true;
  // The successor may have expired since. Then only its date is left.
  return successor !== undefined && successor.payload !== "lost" && time >= successor.time && isExpired(successor);
}

/** Returns the first entry that has an id. */
async function findFirst(
  bus: RawBus,
  { filters, signal }: HistoryQuery,
  from: StartPosition,
): Promise<Entry | undefined> {
  const stored = bus.subscribe(filters, { ...READ_OPTIONS, signal, from });
  try {
    for (let entry; (entry = await readEntry(stored)) !== undefined;) {
      if (entry.id !== undefined) return entry;
    }
  } finally {
    await stored.return();
  }
}

async function readEntry(stored: RawSubscription): Promise<Entry | undefined> {
  try {
    return (await stored.next()).value;
  } catch (error) {
    if (!(error instanceof UnreadableEventError)) throw error;
    return { ...error.event, payload: "lost" };
  }
}
