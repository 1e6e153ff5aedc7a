/**
 * Brings an index up to date with its directory, by a listing if that is needed.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../../async/event_loop.ts";
import { sleep } from "../../../async/timers.ts";
import type { EventParts } from "../../../event/event.ts";
import { unlessMissing } from "../../../files/paths.ts";
import { isLocked, lacksRoom } from "../../../files/sqlite.ts";
import { formatTime, systemClock, timeAt } from "../../../time/clock.ts";
import { checkPart, SETTLED_MS } from "../layout.ts";
import { isEventName, keyBefore, keyOf, nameOfKey } from "../name.ts";
import type { EventIndex, Freshness } from "./event_index.ts";
import { NameSet } from "./name_set.ts";
import { SortedKeys } from "./sorted_keys.ts";

/** The same as {@linkcode SETTLED_MS}, on a file system whose timestamps have the resolution of a kernel tick. */
const TICK_MS = 30;

/** Time after which an index counts as stalled, if it stays locked and gets no new events, in milliseconds. */
const STALL_MS = 2000;

/** Index size from which a reader first waits for another process's follower, instead of listing at once. */
const LARGE = 20_000;
const FOLLOWER_MS = 100;

/**
 * Number of events in one transaction: while a large index is built, and otherwise. Each transaction writes a page for
 * each of its topics, but a long one blocks the event loop.
 */
const LARGE_BATCH = 20_000;
const BATCH = 500;

/** Maximum number of times that a listing reads a changing directory. A link can add old events without end. */
const MAX_PASSES = 3;

/** Options of {@linkcode refresh} and {@linkcode list}. */
export interface ListingOptions {
  /** Aborts the listing, which rejects with the signal's reason. */
  readonly signal?: AbortSignal;
  /** Receives the number of files that were listed or indexed so far, and their total if it is known. */
  readonly onProgress?: (doing: "listing" | "indexing", done: number, total: number | undefined) => void;
}

/** Returns the current state of the directory, to store once the index has all its events. */
export function freshnessNow(bus: string): Freshness {
  const complete = Date.now();
  const { ino, mtime, ctime, size, mode } = checkPart(bus, "events");
  const changed = mtime?.getTime() ?? complete;
  const isTrusted = Math.abs(complete - changed) > (changed % 1000 === 0 ? SETTLED_MS : TICK_MS);
  return { stamp: isTrusted ? `${ino} ${changed} ${ctime?.getTime()} ${size} ${mode}` : "", complete };
}

/** Whether the directory has not changed since an index was complete. */
export function isFresh(index: EventIndex): boolean {
  const { stamp } = index.freshness;
  return stamp !== "" && stamp === freshnessNow(index.bus).stamp;
}

/**
 * Runs a transaction, and retries it while another process has the lock.
 *
 * @throws {Error} If the index stays locked and does not change, or the transaction fails.
 */
export async function whenUnlocked(index: EventIndex, write: () => void, signal?: AbortSignal): Promise<void> {
  let stalled = { seq: -1, at: 0, tries: 0 };
  for (;;) {
    signal?.throwIfAborted();
    try {
      return write();
    } catch (error) {
      if (!isLocked(error)) throw error;
      const { seq } = index.head();
      if (seq !== stalled.seq) stalled = { seq, at: performance.now(), tries: 0 };
      // Elapsed time alone is not enough, since this process may have been suspended.
      if (++stalled.tries > 50 && performance.now() - stalled.at > STALL_MS) throw error;
      await sleep(Math.min(stalled.tries, 20));
    }
  }
}

/** Indexes events in order. On a full disk, it indexes as many as fit, and then throws. */
export async function addAll(
  index: EventIndex,
  names: readonly string[],
  signal?: AbortSignal,
  known?: ReadonlyMap<string, EventParts>,
): Promise<void> {
  try {
    await whenUnlocked(index, () => index.add(names, known), signal);
  } catch (error) {
    if (!lacksRoom(error) || names.length === 1) throw error;
    await addAll(index, names.slice(0, names.length >> 1), signal);
    await addAll(index, names.slice(names.length >> 1), signal);
  }
}

/** Resolves when each event that is in the directory now is indexed. Lists the directory only if it has to. */
export async function refresh(index: EventIndex, options: ListingOptions = {}): Promise<void> {
  if (isFresh(index)) return;
  const began = Date.now();
  const isFollowed = () => {
    const { complete } = index.freshness;
    return complete > began && complete <= Date.now();
  };
  if (index.totals().events >= LARGE) {
    for (let waited = 0; waited < FOLLOWER_MS; waited += 2) {
      await sleep(2);
      options.signal?.throwIfAborted();
      if (isFollowed()) return;
    }
  }
  await list(index, options, isFollowed);
}

/**
 * Lists the directory. Indexes the new events by date, and records the removed ones.
 *
 * A listing may show an event that arrives meanwhile, and miss the one before it. So it leaves out the events that are
 * dated since it began. The others may still have waited for their syncs then. So if the directory has changed, it is
 * read again until no more of them appear.
 *
 * @param index the index
 * @param options of the listing
 * @param isNeedless whether another process has done the work meanwhile
 */
export async function list(index: EventIndex, options: ListingOptions, isNeedless = () => false): Promise<void> {
  const { signal, onProgress } = options;
  const before = freshnessNow(index.bus);
  const moment = systemClock();
  const [earlier, began] = [moment - 1n, moment].map((time) => keyBefore(formatTime(time)));
  let future = index.findFutureKey();
  const { seq } = index.head();
  const turn = async () => {
    await yieldToEventLoop();
    signal?.throwIfAborted();
  };

  const known = new NameSet(index.totals().events);
  for (const names of index.names(seq)) {
    for (const name of names) known.add(name);
    if (isTurnOver()) await turn();
    if (isNeedless()) return;
  }

  const found = new SortedKeys();
  const seen = new NameSet();
  let listed = 0;
  let hasChanged = false;
  for (let pass = 1, hasNew = true; hasNew && pass <= MAX_PASSES; pass++) {
    hasNew = false;
    for await (const { name, isDirectory } of Deno.readDir(`${index.bus}/events`)) {
      if (!isDirectory && known.mark(name) === "missing" && isEventName(name) && seen.add(name)) {
        const key = keyOf(name);
        // An event that arrives during this listing may be later than `future`, too.
        const isMisdated = key > future && key > (future = index.findFutureKey());
        found.add(isMisdated ? `${estimateArrival(index.bus, name, earlier, future)}/${name}` : key);
        hasNew ||= key < began && !index.has(name);
      }
      if (++listed % 200 !== 0 || !isTurnOver()) continue;
      await turn();
      onProgress?.("listing", listed, undefined);
      if (isNeedless()) return;
    }
    hasChanged = before.stamp === "" || before.stamp !== freshnessNow(index.bus).stamp;
    if (!hasChanged) break;
  }

  const ended = keyBefore(formatTime(systemClock()));
  await whenUnlocked(index, () => {
    for (const name of index.checkPruned()) if (seen.add(name)) found.add(keyOf(name));
  }, signal);
  let done = 0;
  let reached = seq;
  let isWhole = true;
  for (const keys of found.pieces(found.size > 10 * LARGE_BATCH ? LARGE_BATCH : BATCH)) {
    const settled = hasChanged ? keys.filter((key) => key < began || key > ended) : keys;
    isWhole &&= settled.length === keys.length;
    // Other processes may index the same events. Skipping those avoids contention for the write lock.
    const names = settled.map(nameOfKey);
    await addAll(index, index.head().seq === reached ? names : index.unnumbered(names), signal);
    reached = index.head().seq === reached + names.length ? reached + names.length : -1;
    onProgress?.("indexing", done += keys.length, found.size);
    await turn();
  }

  for (const names of known.unmarked > 0 ? index.names(seq) : []) {
    const gone = names.filter((name) => known.mark(name) === "unmarked");
    await whenUnlocked(index, () => index.remove(gone), signal);
    if (isTurnOver()) await turn();
  }
  try {
    index.freshness = isWhole ? before : { ...before, stamp: "" };
  } catch (error) {
    // The record only saves the next listing.
    if (!isLocked(error) && !lacksRoom(error)) throw error;
  }
}

/**
 * Returns the key of the time when a misdated event arrived. If its file times are wrong too, it sorts first.
 *
 * @param earlier the last key before the listing began
 * @param future the key after which times are wrong
 */
function estimateArrival(bus: string, name: string, earlier: string, future: string): string {
  const { mtime, ctime } = unlessMissing(() => Deno.lstatSync(`${bus}/events/${name}`)) ?? {};
  // Deno returns `ctime` in whole seconds.
  const [written, changed] = [Number(mtime), Number(ctime) + 999]
    .map((time) => time >= 0 ? keyBefore(timeAt(time)) : undefined);
  if (written !== undefined && written <= future) return written;
  if (changed === undefined || changed > future) return "";
  // The end of that second may fall into the listing, which would leave out an event that was here before.
  return changed < earlier ? changed : earlier;
}
