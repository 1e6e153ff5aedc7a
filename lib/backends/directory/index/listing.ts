/**
 * Brings an index up to date with its directory, by a listing if that is needed.
 *
 * @module
 */
import type { EventParts } from "../../../core/event/event.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { IS_WATCH_RELIABLE } from "../../../platform/files/watch_directory.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { isLocked, isOutOfSpaceError, retryWhileLocked } from "../../../platform/sqlite/sqlite.ts";
import { formatEpochMs, formatTime, realTime, systemClock } from "../../../platform/time/clock.ts";
import { isEventName, sortKeyToName, toLowerBoundKey, toSortKey } from "../../store/event_name.ts";
import { ROWS_PER_PAGE } from "../../store/event_table.ts";
import type { ClockSteps } from "../clock_steps.ts";
import { checkSubdirectory, MTIME_GRANULARITY_MS } from "../layout.ts";
import { awaitSidecars } from "../sidecars.ts";
import { requestBarrier } from "../watcher.ts";
import type { EventIndex, Freshness } from "./event_index.ts";
import { NameSet } from "./name_set.ts";
import { SortedKeys } from "./sorted_keys.ts";

/**
 * Time after a change, in milliseconds, in which another may leave the modification time the same. It replaces
 * {@linkcode MTIME_GRANULARITY_MS} on a file system whose timestamps have the resolution of a kernel tick.
 */
const FINE_MTIME_GRANULARITY_MS = 30;

/** Time after which an index counts as stalled, if it stays locked and gets no new events, in milliseconds. */
const STALL_TIMEOUT_MS = 2000;

/** Index size from which a reader first waits for another process's follower, instead of listing at once. */
const LARGE_INDEX_EVENTS = 20_000;
const FOLLOWER_WAIT_MS = 100;

/** Number of files from which a directory counts as large: a listing of these takes about a second. */
export const LARGE_DIRECTORY_FILES = 100_000;

/** Duration from which the listing of a large directory counts as slow, in milliseconds. */
const SLOW_LISTING_MS = 1000;

/** The advice for a large directory. */
export const LARGE_DIRECTORY_REMEDY =
  "remove old events, as with ollie prune --keep 10000, or take a SQLite bus: ollie move DIR sqlite:FILE";

/**
 * Number of events in one transaction: while a large index is built, and otherwise. Each transaction writes a page for
 * each of its topics, but a long one blocks the event loop.
 */
const BULK_BATCH_SIZE = 20_000;
const BATCH_SIZE = 500;

/** Pause for each full page of incomplete rows, in milliseconds. A bus may have lost millions of headers for good. */
const COMPLETION_PAUSE_MS = 250;

/** Maximum number of times that a listing reads a changing directory. A link can add old events without end. */
const MAX_PASSES = 3;

/** Options of {@linkcode refreshIndex} and {@linkcode rescanDirectory}. */
export interface ListingOptions {
  /** Aborts the listing, which rejects with the signal's reason. */
  readonly signal?: AbortSignal;
  /** Receives the number of files that were listed or indexed so far, and their total if it is known. */
  readonly onProgress?: (phase: "listing" | "indexing", done: number, total: number | undefined) => void;
  /** Is called after a slow listing of a large directory, with its files and its duration in milliseconds. */
  readonly onSlowListing?: (files: number, durationMs: number) => void;
}

/** Returns the current state of the directory, to store once the index has all its events. */
export function readFreshness(busPath: string): Freshness {
  const complete = realTime.dateNow();
  const { ino, mtime, ctime, size, mode } = checkSubdirectory(busPath, "events");
  const mtimeMs = mtime?.getTime() ?? complete;
  const isTrusted =
    Math.abs(complete - mtimeMs) > (mtimeMs % 1000 === 0 ? MTIME_GRANULARITY_MS : FINE_MTIME_GRANULARITY_MS);
  return { version: isTrusted ? `${ino} ${mtimeMs} ${ctime?.getTime()} ${size} ${mode}` : "", complete };
}

/** Whether the directory has not changed since an index was complete. */
export function isIndexFresh(index: EventIndex): boolean {
  const { version } = index.freshness;
  return version !== "" && version === readFreshness(index.busPath).version;
}

/**
 * Runs a transaction, and retries it while another process has the lock.
 *
 * @throws {Error} If the index stays locked and does not change, or the transaction fails.
 */
export function writeWhenUnlocked<Result>(
  index: EventIndex,
  write: () => Result,
  signal?: AbortSignal,
): Promise<Result> {
  return retryWhileLocked(write, { timeoutMs: STALL_TIMEOUT_MS, readProgress: () => index.head().seq, signal });
}

/** Indexes events in order, once their sidecar files are there. On a full disk, it adds as many as fit, and throws. */
export async function addToIndex(
  index: EventIndex,
  names: readonly string[],
  signal?: AbortSignal,
  ownEvents?: ReadonlyMap<string, EventParts>,
): Promise<void> {
  try {
    for (let rest = names;;) {
      const awaitedName = await writeWhenUnlocked(index, () => index.add(rest, ownEvents), signal);
      if (awaitedName === undefined) return;
      await awaitSidecars(index.busPath, awaitedName, signal);
      rest = rest.slice(rest.indexOf(awaitedName));
    }
  } catch (error) {
    if (!isOutOfSpaceError(error) || names.length === 1) throw error;
    await addToIndex(index, names.slice(0, names.length >> 1), signal);
    await addToIndex(index, names.slice(names.length >> 1), signal);
  }
}

/** Completes the rows whose sidecar files have come late. No watch reports those, and `events/` does not change. */
export async function completeIndex(index: EventIndex, signal?: AbortSignal): Promise<void> {
  if (realTime.now() < index.nextCompletionAt) return;
  let pauseMs = 0;
  for (let rows = index.listIncomplete(0); rows.length > 0; rows = index.listIncomplete(rows[rows.length - 1].seq)) {
    await writeWhenUnlocked(index, () => index.completeRows(rows), signal);
    if (rows.length === ROWS_PER_PAGE) pauseMs += COMPLETION_PAUSE_MS;
    if (isTimeSliceOver()) await yieldToEventLoop();
    signal?.throwIfAborted();
  }
  index.nextCompletionAt = realTime.now() + pauseMs;
}

/** Resolves when each event that is in the directory now is indexed. Lists the directory only if it has to. */
export async function refreshIndex(index: EventIndex, options: ListingOptions = {}): Promise<void> {
  await completeIndex(index, options.signal);
  if (isIndexFresh(index)) return;
  const startedAt = realTime.dateNow();
  const isUpdatedByFollower = () => {
    const { complete } = index.freshness;
    return (complete > startedAt && complete <= realTime.dateNow()) || isIndexFresh(index);
  };
  if (IS_WATCH_RELIABLE && index.readTotals().events >= LARGE_INDEX_EVENTS) {
    using _request = requestBarrier(index.database.directory);
    for (let waitedMs = 0; waitedMs < FOLLOWER_WAIT_MS; waitedMs += 2) {
      await sleep(2);
      options.signal?.throwIfAborted();
      if (isUpdatedByFollower()) return;
    }
  }
  await rescanDirectory(index, options, isUpdatedByFollower);
}

/**
 * Lists the directory. Indexes the new events in order of publication, and records the removed ones.
 *
 * A listing may show an event that arrives meanwhile, and miss the one before it. So it leaves out the events that are
 * dated since it began. The others may still have waited for their syncs then. So if the directory has changed, it is
 * read again until no more of them appear.
 *
 * @param isAlreadyDone returns whether another process has done the work meanwhile
 */
export async function rescanDirectory(
  index: EventIndex,
  options: ListingOptions,
  isAlreadyDone = () => false,
): Promise<void> {
  const { signal, onProgress, onSlowListing } = options;
  const startedAt = realTime.now();
  const initialFreshness = readFreshness(index.busPath);
  const startNs = systemClock();
  const [keyBeforeStart, startKey] = [startNs - 1n, startNs].map((time) => toLowerBoundKey(formatTime(time)));
  let futureKey = index.findFutureKey();
  const { seq } = index.head();
  const yieldOrAbort = async () => {
    await yieldToEventLoop();
    signal?.throwIfAborted();
  };

  const indexedNames = new NameSet(index.readTotals().events);
  for (const names of index.listNames(seq)) {
    for (const name of names) indexedNames.add(name);
    if (isTimeSliceOver()) await yieldOrAbort();
    if (isAlreadyDone()) return;
  }

  let steps: ClockSteps | undefined;
  const newKeys = new SortedKeys();
  const seen = new NameSet();
  let listedCount = 0;
  let fileCount = 0;
  let hasChanged = false;
  for (let pass = 1, hasNew = true; hasNew && pass <= MAX_PASSES; pass++) {
    hasNew = false;
    for await (const { name, isDirectory } of Deno.readDir(`${index.busPath}/events`)) {
      if (!isDirectory && indexedNames.mark(name) === "missing" && isEventName(name) && seen.add(name)) {
        const key = (steps ??= index.readClockSteps()).toPublicationKey(toSortKey(name));
        // An event that arrives during this listing may be later than `future`, too.
        const isMisdated = key > futureKey && key > (futureKey = index.findFutureKey());
        newKeys.add(isMisdated ? `${estimateArrival(index.busPath, name, keyBeforeStart, futureKey)}/${name}` : key);
        hasNew ||= key < startKey && !index.has(name);
      }
      if (++listedCount % 200 !== 0 || !isTimeSliceOver()) continue;
      await yieldOrAbort();
      onProgress?.("listing", listedCount, undefined);
      if (isAlreadyDone()) return;
    }
    if (pass === 1) fileCount = listedCount;
    hasChanged = initialFreshness.version === "" || initialFreshness.version !== readFreshness(index.busPath).version;
    if (!hasChanged) break;
  }

  const endKey = toLowerBoundKey(formatTime(systemClock()));
  if (newKeys.size > 0) await index.files.syncNames();
  await writeWhenUnlocked(index, () => {
    for (const name of index.checkPruned()) if (seen.add(name)) newKeys.add(toSortKey(name));
  }, signal);
  let done = 0;
  let expectedSeq = seq;
  let isComplete = true;
  for (const keys of newKeys.drainBatches(newKeys.size > 10 * BULK_BATCH_SIZE ? BULK_BATCH_SIZE : BATCH_SIZE)) {
    const stableKeys = hasChanged ? keys.filter((key) => key < startKey || key > endKey) : keys;
    isComplete &&= stableKeys.length === keys.length;
    // Other processes may index the same events. Skipping those avoids contention for the write lock.
    const names = stableKeys.map(sortKeyToName);
    await addToIndex(index, index.head().seq === expectedSeq ? names : index.filterUnindexed(names), signal);
    expectedSeq = index.head().seq === expectedSeq + names.length ? expectedSeq + names.length : -1;
    done += keys.length;
    onProgress?.("indexing", done, newKeys.size);
    if (done < newKeys.size) await yieldOrAbort();
  }

  for (const names of indexedNames.unmarkedCount > 0 ? index.listNames(seq) : []) {
    const removedNames = names.filter((name) => indexedNames.mark(name) === "unmarked");
    await writeWhenUnlocked(index, () => index.remove(removedNames), signal);
    if (isTimeSliceOver()) await yieldOrAbort();
  }
  // The record only saves the next listing.
  tryOrUndefined(() => {
    if (!isIndexFresh(index)) index.freshness = isComplete ? initialFreshness : { ...initialFreshness, version: "" };
  }, (error) => isLocked(error) || isOutOfSpaceError(error));
  const durationMs = realTime.now() - startedAt;
  if (fileCount >= LARGE_DIRECTORY_FILES && durationMs >= SLOW_LISTING_MS) onSlowListing?.(fileCount, durationMs);
}

/**
 * Returns the key of the time when a misdated event arrived. If its file times are wrong too, it sorts first.
 *
 * @param keyBeforeStart the last key before the listing began
 * @param futureKey the key after which times are wrong
 */
function estimateArrival(busPath: string, name: string, keyBeforeStart: string, futureKey: string): string {
  const { mtime, ctime } = ignoreNotFound(() => Deno.lstatSync(`${busPath}/events/${name}`)) ?? {};
  // WORKAROUND(Deno 2.9.6): Deno returns `ctime` in whole seconds.
  const [mtimeKey, ctimeKey] = [Number(mtime), Number(ctime) + 999]
    .map((time) => time >= 0 ? toLowerBoundKey(formatEpochMs(time)) : undefined);
  if (mtimeKey !== undefined && mtimeKey <= futureKey) return mtimeKey;
  if (ctimeKey === undefined || ctimeKey > futureKey) return "";
  // The end of that second may fall into the listing, which would leave out an event that was here before.
  return ctimeKey < keyBeforeStart ? ctimeKey : keyBeforeStart;
}
