/**
 * Keeps the index of a directory open and up to date, and reports its new rows.
 *
 * The watch is a hint, and the listing is the truth. So the follower starts a watch, lists the directory, and then
 * relies on the watch for as long as its watcher stays open. Each fault has the same remedy: the watcher closes,
 * and the next update starts over with a new watch and a listing. No file is numbered from a watch event in between, so
 * none overtakes a file that was missed. The index ignores a name that it has, so each file is numbered once.
 *
 * There are three loops:
 *
 * - `#runPollLoop` asks for an update once a second, and sooner if the watcher needs a barrier. Without a watch,
 *   frequent updates list the directory. With one, they confirm by a barrier that the watch has reported everything,
 *   and record the index as fresh. That saves other processes their listings.
 * - `#runIndexLoop` numbers the files that the watcher reports, in the order of their arrival. A live event goes this
 *   way.
 * - `#runRescanLoop` lists a changing directory at long intervals, since a watch can also drop an event without notice.
 *   It lists sooner if the watcher suspects that.
 *
 * The watch of a shared directory reports no removals. There, only a listing records the index as fresh, and a query
 * for the last events checks their files with `detectRemoval`.
 *
 * Outside Linux, only a listing proves that the index is complete. There, the update of each query lists a changed
 * directory. A poll leaves that to `#runRescanLoop`, whose listings take a bounded share of the time.
 *
 * A failed sync of `events/` fails its update, but no loop. The new events wait for an update whose sync succeeds.
 *
 * The first runs from `follow` to `pause`, and the other two end with their watcher. A follower that does not follow
 * runs no loop, and lists a changed directory at each update.
 *
 * @module
 */
import { estimateQueuedBytes } from "../../core/bus/subscription/subscription.ts";
import type { TailListener } from "../../core/bus/subscription/tail.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { SingleFlight } from "../../platform/async/single_flight.ts";
import { sleep } from "../../platform/async/timers.ts";
import { BusError, wrapError } from "../../platform/errors/bus_error.ts";
import { isOnNetworkFileSystem } from "../../platform/files/network_file_system.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import type { PinnedPath } from "../../platform/files/pinned_path.ts";
import { IS_WATCH_RELIABLE } from "../../platform/files/watch_directory.ts";
import { errorReason, isOutOfDescriptors, tryOrUndefined, warn } from "../../platform/runtime/errors.ts";
import type { FileInfo } from "../../platform/runtime/system.ts";
import { isCorrupt, isLocked, isOutOfSpaceError, suggestDiskRemedy } from "../../platform/sqlite/sqlite.ts";
import { realTime } from "../../platform/time/clock.ts";
import { type Row, ROWS_PER_PAGE, type TableHead } from "../store/event_table.ts";
import { type Offset, readNewRows } from "../store/log.ts";
import { announceReader } from "../store/move/exclusion.ts";
import { checkFence } from "../store/move/fence.ts";
import { UntrustedFileError } from "./database_file.ts";
import { isSyncFailure } from "./event_files.ts";
import { INDEX_LOCKED_MESSAGE } from "./index/database.ts";
import type { EventIndex } from "./index/event_index.ts";
import {
  addToIndex,
  completeIndex,
  isIndexFresh,
  type ListingOptions,
  readFreshness,
  refreshIndex,
  rescanDirectory,
  writeWhenUnlocked,
} from "./index/listing.ts";
import { checkSubdirectory, statEvent } from "./layout.ts";
import { type AddedFile, DirectoryWatcher, MAX_OWN_EVENT_BYTES } from "./watcher.ts";

/** Time between two polls of a watched directory, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/** Time from the need for a barrier to the next poll, in milliseconds. */
const BARRIER_DELAY_MS = 20;

/** Time between two listings while the watcher suspects no dropped event, in milliseconds. */
const RESCAN_INTERVAL_MS = 10_000;

/** The least pause after a listing: a multiple of the listing's duration, within bounds in milliseconds. */
const LISTING_PAUSES = {
  watched: { factor: 30, minMs: 250, maxMs: 120_000 },
  unwatched: { factor: 2, minMs: 50, maxMs: 120_000 },
  stalled: { factor: 2, minMs: 50, maxMs: 2000 },
};

/** Time for which an event of this process stays in memory, in milliseconds. It is short, since its file may change. */
const OWN_EVENT_LIFETIME_MS = 250;

/** Usual time to list one event, in milliseconds. */
const LISTING_MS_PER_EVENT = 0.005;

/** Number of times in a row that the index or the directory may be removed or damaged during one update. */
const MAX_UPDATE_RETRIES = 5;

/** Options of a {@linkcode DirectoryFollower}. */
export interface FollowerOptions extends Omit<ListingOptions, "signal"> {
  /** Opens the index. The directory has `events/`. */
  open(): Promise<EventIndex>;
  /** Is called when the directory cannot be read any more. */
  onError(error: unknown): void;
}

/** The cause of an update. Outside Linux, a query lists a changed directory, and a poll does not. */
type UpdatePurpose = "query" | "poll";

/** Follows one directory. */
export class DirectoryFollower {
  /** The index; `undefined` until the directory exists, and while the index cannot be opened. */
  index: EventIndex | undefined;
  /** The last row that has been reported. */
  head: TableHead = { epoch: "0", seq: 0 };
  /** Why new events cannot be indexed; `undefined` if they can. */
  stallReason: string | undefined;
  /** Number of errors so far that have begun or prolonged a stall. */
  stalls = 0;
  /** Without a listener, new rows are not read. */
  listener: TailListener<Offset> | undefined;
  readonly #bus: PinnedPath;
  readonly #options: FollowerOptions;
  readonly #updates = new SingleFlight();
  /** Is aborted by a pause, and replaced by the next update. */
  #stop = new AbortController();
  #isLive = false;
  #hasWarnedOfSync = false;
  /** Whether a query cannot rely on the watch, for example since it has found a removal that the watch has missed. */
  #needsListing = false;
  /** Whether other machines may change the directory. Their changes cause no watch events. */
  #isOnNetwork = false;
  /** The last watcher, which may have closed; `undefined` if the last update has failed or got no watch. */
  #watcher: DirectoryWatcher | undefined;
  /** Resolves when the two loops of the last watcher have ended. */
  #watcherLoops: Promise<unknown> | undefined;
  /** Keeps a move away, from the first use of a private index until the close. */
  #readerLock: Disposable | undefined;
  readonly #ownEvents = new RecentOwnEvents();

  constructor(bus: PinnedPath, options: FollowerOptions) {
    this.#bus = bus;
    this.#options = options;
  }

  /** Whether the follower reports new events, from {@linkcode follow} until {@linkcode pause}. */
  get isLive(): boolean {
    return this.#isLive;
  }

  /** Whether the follower is live, and either stalled or caught up with a watch. */
  get isFollowing(): boolean {
    if (!this.#isLive || this.index === undefined) return false;
    return this.stallReason !== undefined || this.#watcher?.isDrained === true;
  }

  /** Reports new events until {@linkcode pause}. */
  follow(): void {
    if (this.#isLive) return;
    this.#isLive = true;
    this.#runPollLoop(this.#resume());
  }

  /** Stops all loops and updates. The index stays open, and nothing keeps the process running. */
  pause(): void {
    this.#isLive = false;
    this.#stop.abort();
    this.#watcher?.close();
    this.#ownEvents.evict(Infinity);
  }

  /** Stops, and closes the index. */
  async close(): Promise<void> {
    this.pause();
    await this.#updates.runExclusive(async () => {
      await this.#unwatch();
      this.index?.database.close();
      this.index = undefined;
      this.#readerLock?.[Symbol.dispose]();
      this.#readerLock = undefined;
    });
  }

  /**
   * Resolves when each event that is in the directory now has been reported, or the index has stalled. Updates run one
   * at a time, and callers that wait share the next one.
   *
   * @throws {BusError} If the directory cannot be read.
   */
  update(purpose: UpdatePurpose = "query"): Promise<void> {
    // Without an open watch, the update lists a changed directory anyway.
    if (purpose === "query" && !IS_WATCH_RELIABLE && this.#watcher?.signal.aborted === false) this.#needsListing = true;
    this.#resume();
    return this.#updates.runShared("update", () => this.#updateWithRetries(this.#stop.signal));
  }

  /**
   * Updates as {@linkcode update} does, but retries with one warning while the new events cannot be synced.
   *
   * @param signal aborts the retries, which rejects with its reason
   */
  async updateWhenSynced(signal: AbortSignal, purpose: UpdatePurpose = "query"): Promise<void> {
    for (;;) {
      const startedAt = realTime.now();
      try {
        await this.update(purpose);
        this.#hasWarnedOfSync = false;
        return;
      } catch (error) {
        if (!(error instanceof BusError && isSyncFailure(error))) throw error;
        if (!this.#hasWarnedOfSync) {
          warn({ message: `delivery from ${this.#bus.name} is paused: ${errorReason(error.cause)}` });
        }
        this.#hasWarnedOfSync = true;
      }
      await pauseAfterListing("stalled", realTime.now() - startedAt, signal);
      signal.throwIfAborted();
    }
  }

  /** Returns whether the watch has missed the removal of one of some rows. The next update then lists the directory. */
  async detectRemoval(index: EventIndex, rows: AsyncIterable<Row>): Promise<boolean> {
    if (!this.#watcher?.missesRemovals || isIndexFresh(index)) return false;
    for await (const { id } of rows) {
      if (statEvent(this.#bus.path, id) === undefined && index.has(id)) return this.#needsListing = true;
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
    return false;
  }

  /** Reports an event of this process once it is stored, without waiting for its watch event. */
  addOwnEvent(event: RawEvent, stored: Promise<unknown>): void {
    this.#watcher?.addOwnEvent(event, stored);
  }

  /** Returns an event that this process has published a moment ago, so that its files need not be read back. */
  findOwnEvent(name: string): RawEvent | undefined {
    return this.#ownEvents.get(name);
  }

  /**
   * Handles an error of an index, so that the next update starts over. Discards the index if it is corrupt.
   *
   * @throws {BusError} If neither a retry nor a rebuilt index can help.
   */
  recover(index: EventIndex | undefined, error: unknown): void {
    if (index !== this.index) return;
    const stallReason = describeStall(error);
    if (isCorrupt(error)) this.#discardIndex();
    else if (stallReason === undefined && !(error instanceof Deno.errors.NotFound)) throw this.#toBusError(error);
    this.#watcher?.close();
    if (stallReason !== undefined && stallReason !== this.stallReason) {
      warn({ message: `delivery of new events in ${this.#bus.name} is paused: ${stallReason}` });
    }
    if (stallReason !== undefined) this.stalls++;
    this.stallReason = stallReason;
  }

  /** Calls {@linkcode recover}, and passes a failure to the error callback. */
  recoverOrReport(index: EventIndex | undefined, error: unknown): void {
    try {
      this.recover(index, error);
    } catch (failure) {
      if (!isSyncFailure(failure)) this.#options.onError(failure);
    }
  }

  // The three loops.

  async #runPollLoop(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const startedAt = realTime.now();
      await this.updateWhenSynced(signal, "poll").catch((error) => signal.aborted || this.#options.onError(error));
      if (signal.aborted) return;
      if (this.stallReason !== undefined) {
        await pauseAfterListing("stalled", realTime.now() - startedAt, signal);
      } else if (this.#watcher === undefined) {
        await pauseAfterListing("unwatched", realTime.now() - startedAt, signal);
      } else {
        const pollAt = realTime.now() + POLL_INTERVAL_MS;
        await this.#watcher.waitUntilBarrierNeeded(POLL_INTERVAL_MS);
        // If the wait has ended early, the needs that follow share this barrier.
        if (realTime.now() + BARRIER_DELAY_MS < pollAt) await sleep(BARRIER_DELAY_MS, signal);
      }
    }
  }

  async #runIndexLoop(index: EventIndex, watcher: DirectoryWatcher): Promise<void> {
    for await (const batch of watcher.readBatches()) {
      index.database.verify();
      const unindexed = new Set(index.filterUnindexed(batch.flatMap(({ name, stored }) => stored ? [] : name)));
      const newFiles: AddedFile[] = [];
      for (const file of batch) {
        // If the index has the name, another process has added it, or the file was moved out.
        if (file.stored === undefined && !unindexed.has(file.name)) watcher.suspectRemoval(file.name);
        else newFiles.push(file);
      }
      // A power cut must not erase a file that has a number.
      let sharedSync: Promise<void> | undefined;
      const syncNames = () => sharedSync ??= index.files.syncNames();
      // An event is in `events/` even if the sync of its publisher fails.
      await Promise.all(newFiles.map(({ stored }) => stored?.catch(syncNames) ?? syncNames()));
      this.#ownEvents.add(batch);
      const ownEvents = new Map(newFiles.flatMap(({ name, event }) => event === undefined ? [] : [[name, event]]));
      const names = newFiles.map(({ name }) => name);
      do {
        watcher.signal.throwIfAborted();
        await addToIndex(index, names.splice(0, ROWS_PER_PAGE), watcher.signal, ownEvents);
        await this.#reportNewRows(index);
        if (isTimeSliceOver()) await yieldToEventLoop();
      } while (names.length > 0);
    }
  }

  /** @param listedVersion the version of the directory before its last listing */
  async #runRescanLoop(index: EventIndex, watcher: DirectoryWatcher, listedVersion: string): Promise<void> {
    const { signal, missesRemovals } = watcher;
    // The duration of the first listing says little: it may have built the index, or have found it fresh.
    for (let listingMs = index.readTotals().events * LISTING_MS_PER_EVENT; !signal.aborted;) {
      const rescanAt = realTime.now() + RESCAN_INTERVAL_MS;
      await pauseAfterListing("watched", listingMs, signal);
      if (IS_WATCH_RELIABLE) await watcher.waitUntilDropSuspected(Math.max(0, rescanAt - realTime.now()));
      if (signal.aborted) return;
      const { version } = readFreshness(this.#bus.path);
      const isWatchPartial = missesRemovals || !IS_WATCH_RELIABLE;
      if (isWatchPartial ? isIndexFresh(index) : version !== "" && version === listedVersion) continue;
      const startedAt = realTime.now();
      await rescanDirectory(index, { signal });
      listingMs = realTime.now() - startedAt;
      listedVersion = version;
      await this.#reportNewRows(index);
    }
  }

  // One update.

  async #updateWithRetries(signal: AbortSignal): Promise<void> {
    for (let retries = 0; !signal.aborted; retries++) {
      try {
        await this.#catchUp(signal);
        this.stallReason = undefined;
        return;
      } catch (error) {
        if (signal.aborted) return;
        await this.#unwatch();
        this.recover(this.index, error);
        if (this.stallReason !== undefined) return;
        if (retries === MAX_UPDATE_RETRIES) throw this.#toBusError(error);
      }
    }
  }

  async #catchUp(signal: AbortSignal): Promise<void> {
    this.#ownEvents.evict();
    const directory = ignoreNotFound(() => checkSubdirectory(this.#bus.path, "events"));
    if (directory === undefined) return await this.#unwatch();
    const index = this.index ?? await this.#openIndex(directory);
    checkFence(this.#bus.path);
    const watcher = this.#watcher;
    if (watcher !== undefined && !watcher.isWatching(directory)) watcher.close();
    try {
      if (watcher?.signal.aborted === false) await this.#confirmWatch(index, watcher, signal);
      if (watcher === undefined || watcher.signal.aborted) await this.#watchAndList(index, directory, signal);
      if (this.#needsListing) {
        this.#needsListing = false;
        if (!isIndexFresh(index)) await rescanDirectory(index, { signal });
      }
    } finally {
      // Other processes may add rows while this one is stalled.
      await this.#reportNewRows(index);
    }
  }

  /** Brings the index up to date from the watch, unless the watcher closes meanwhile. */
  async #confirmWatch(index: EventIndex, watcher: DirectoryWatcher, signal: AbortSignal): Promise<void> {
    await completeIndex(index, signal);
    if (isIndexFresh(index)) return void watcher.takeRemovedNames();
    // The barrier vouches only for the changes before it, so the state to record is read first.
    const { version, complete } = readFreshness(this.#bus.path);
    if (watcher.hasConfirmed(version)) return;
    const isCertain = await watcher.awaitBarrier(version);
    await watcher.drain();
    if (watcher.signal.aborted) return;
    const removedNames = watcher.takeRemovedNames();
    for (let at = 0; at < removedNames.length; at += ROWS_PER_PAGE) {
      await writeWhenUnlocked(index, () => index.remove(removedNames.slice(at, at + ROWS_PER_PAGE)), signal);
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
    const record = () => {
      index.freshness = { version: watcher.missesRemovals ? index.freshness.version : version, complete };
    };
    if (isCertain) await writeWhenUnlocked(index, record, signal);
  }

  /** Starts a new watch if it can, brings the index up to date by a listing, and then starts the watcher's loops. */
  async #watchAndList(index: EventIndex, directory: FileInfo, signal: AbortSignal): Promise<void> {
    await this.#unwatch();
    signal.throwIfAborted();
    // If the system provides no watch, frequent polls replace it, and each tries again.
    const watcher = this.#watcher = this.#isLive && !this.#isOnNetwork
      ? tryOrUndefined(() => new DirectoryWatcher(`${this.#bus.path}/events`, directory, index.database.directory))
      : undefined;
    const { version } = readFreshness(this.#bus.path);
    await refreshIndex(index, { ...this.#options, signal });
    if (watcher === undefined) return;
    const onError = (error: unknown) => {
      if (watcher.signal.aborted) return;
      watcher.close();
      this.recoverOrReport(index, error);
    };
    this.#watcherLoops = Promise.all([
      this.#runIndexLoop(index, watcher).catch(onError),
      this.#runRescanLoop(index, watcher, version).catch(onError),
    ]);
    await watcher.drain();
  }

  async #unwatch(): Promise<void> {
    this.#watcher?.close();
    await Promise.all([this.#watcher?.released, this.#watcherLoops]);
    this.#watcher = undefined;
  }

  /** Reports the rows that any process has added. */
  async #reportNewRows(index: EventIndex): Promise<void> {
    for (; index === this.index; await yieldToEventLoop()) {
      if (this.listener === undefined) return void (this.head = index.head());
      const page = readNewRows(index, this.head);
      if (page === undefined) return;
      this.head = page.reached;
      this.listener.append(page);
      if (page.entries.length < ROWS_PER_PAGE) return;
    }
  }

  async #openIndex(directory: FileInfo): Promise<EventIndex> {
    this.#isOnNetwork = isOnNetworkFileSystem(this.#bus.path, directory);
    const index = await this.#options.open();
    try {
      this.head = index.head();
    } catch (error) {
      if (isCorrupt(error)) index.database.discard();
      else index.database.close();
      throw error;
    }
    this.index = index;
    if (index.database.directory !== `${this.#bus.path}/index`) this.#readerLock ??= announceReader(this.#bus.path);
    this.listener?.start(this.head);
    return index;
  }

  #discardIndex(): void {
    try {
      this.index?.database.discard();
      this.index = undefined;
    } catch (error) {
      throw this.#toBusError(error);
    }
  }

  /** Returns the signal that the next pause aborts. */
  #resume(): AbortSignal {
    if (this.#stop.signal.aborted) this.#stop = new AbortController();
    return this.#stop.signal;
  }

  #toBusError(error: unknown): BusError {
    const remedy = error instanceof UntrustedFileError ? "; remove it" : "";
    return wrapError(error, `cannot subscribe to ${this.#bus.name}: ${errorReason(error, this.#bus.path)}${remedy}`);
  }
}

/** The events that this process has just published, until its subscribers have had the time to take them. */
class RecentOwnEvents {
  /** The events by name, the oldest first. */
  readonly #entries = new Map<string, { readonly event: RawEvent; readonly expiresAt: number }>();
  #bytes = 0;

  get(name: string): RawEvent | undefined {
    const entry = this.#entries.get(name);
    return entry !== undefined && entry.expiresAt > realTime.now() ? entry.event : undefined;
  }

  add(files: readonly AddedFile[]): void {
    const expiresAt = realTime.now() + OWN_EVENT_LIFETIME_MS;
    for (const { name, event } of files) {
      // A new file can have the name of a removed one.
      this.#delete(name);
      if (event === undefined) continue;
      this.#entries.set(name, { event, expiresAt });
      this.#bytes += estimateQueuedBytes(event);
    }
    this.evict();
  }

  /** Drops the events that have expired at a time, and the oldest ones beyond the limit of bytes. */
  evict(now = realTime.now()): void {
    for (const [name, { expiresAt }] of this.#entries) {
      if (expiresAt > now && this.#bytes <= MAX_OWN_EVENT_BYTES) return;
      this.#delete(name);
    }
  }

  #delete(name: string): void {
    const event = this.#entries.get(name)?.event;
    if (event !== undefined) this.#bytes -= estimateQueuedBytes(event);
    this.#entries.delete(name);
  }
}

/** Waits so long that listings take a bounded share of the time. */
function pauseAfterListing(state: keyof typeof LISTING_PAUSES, listingMs: number, signal: AbortSignal): Promise<void> {
  const { factor, minMs, maxMs } = LISTING_PAUSES[state];
  return sleep(Math.min(maxMs, Math.max(minMs, listingMs * factor)), signal);
}

/** Returns why new events have to wait after an error; `undefined` if waiting does not help. */
function describeStall(error: unknown): string | undefined {
  if (isLocked(error)) return INDEX_LOCKED_MESSAGE;
  if (isOutOfDescriptors(error)) return "this process has too many open files";
  if (isOutOfSpaceError(error)) return `its index cannot be written; ${suggestDiskRemedy(error)}`;
}
