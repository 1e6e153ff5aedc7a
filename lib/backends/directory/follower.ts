/**
 * Keeps the index of a directory open and up to date, and reports its new rows.
 *
 * Watch events name the new files in the order of their arrival, so the follower syncs their names and assigns
 * their sequence numbers. The files that arrive during one sync share the next one. If watch events may have been
 * dropped, the next one would overtake them. The follower then stops indexing until it has listed the directory. It
 * also lists a changed directory now and then, since a drop can go unnoticed.
 *
 * To confirm that the watch has reported all changes up to a moment, the follower passes a barrier through it: it
 * creates a file, and waits for that file's watch event.
 *
 * @module
 */
import { estimateQueuedBytes } from "../../core/bus/subscription/subscription.ts";
import type { TailListener } from "../../core/bus/subscription/tail.ts";
import type { BusEvent } from "../../core/event/event.ts";
import { isTimeSliceOver, queueMacrotask, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { type BusError, wrapError } from "../../platform/errors/bus_error.ts";
import { isOnNetworkFileSystem } from "../../platform/files/network_file_system.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import { isSameInode } from "../../platform/files/regular_file.ts";
import { errorReason, isOutOfDescriptors, warn } from "../../platform/runtime/errors.ts";
import type { FileInfo } from "../../platform/runtime/system.ts";
import { isCorrupt, isLocked, isOutOfSpaceError } from "../../platform/sqlite/sqlite.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { ROWS_PER_PAGE, type TableHead } from "../store/event_table.ts";
import { type Offset, readNewRows } from "../store/log.ts";
import { UntrustedFileError } from "./database_file.ts";
import { INDEX_LOCKED_MESSAGE } from "./index/database.ts";
import type { EventIndex } from "./index/event_index.ts";
import {
  addToIndex,
  isIndexFresh,
  type ListingOptions,
  readFreshness,
  refreshIndex,
  rescanDirectory,
  writeWhenUnlocked,
} from "./index/listing.ts";
import { checkSubdirectory } from "./layout.ts";
import { DirectoryWatcher } from "./watcher.ts";

/** Time between two polls of the directory in milliseconds: with a watch, and without one. */
const POLL_INTERVAL_MS = 250;
const UNWATCHED_POLL_INTERVAL_MS = 50;

/** Time between two barriers while the directory changes, in milliseconds. Other readers wait for the next one. */
const BARRIER_INTERVAL_MS = 20;

/** Time from the end of a watch to the next one, in milliseconds. */
const REWATCH_DELAY_MS = 20;

/** Time without an event after which the next one is indexed at once, in milliseconds. */
const IDLE_THRESHOLD_MS = 4;

/** Time without a poll after which the process counts as suspended, so the kernel's watch queue may have overflowed. */
const SUSPENSION_THRESHOLD_MS = 1000;

/** Interval between listings as a multiple of one listing's duration, and its upper bounds in milliseconds. */
const LISTING_INTERVAL_FACTOR = 30;
const UNWATCHED_LISTING_INTERVAL_FACTOR = 2;
const MAX_LISTING_INTERVAL_MS = 120_000;
const MAX_STALLED_LISTING_INTERVAL_MS = 2000;

/** Usual time to list one event, in milliseconds. */
const LISTING_MS_PER_EVENT = 0.005;

/** Number of times in a row that the index or the directory may be removed or damaged while it is opened. */
const MAX_OPEN_FAILURES = 5;

/** Maximum bytes of this process's events that are kept until their watch events come. */
const MAX_OWN_EVENT_BYTES = 4 * 1024 * 1024;

/** Options of a {@linkcode DirectoryFollower}. */
export interface FollowerOptions extends Pick<ListingOptions, "onProgress"> {
  /** Opens the index. The directory has `events/`. */
  open(): Promise<EventIndex>;
  /** The directory cannot be read any more. */
  onError(error: unknown): void;
}

/** A file that may be new in `events/`. */
interface AddedFile {
  readonly name: string;
  /** The event, if this process has published it and keeps it in memory. */
  readonly event?: BusEvent;
  /** The acknowledgement of an event of this process. The follower need not sync that one again. */
  readonly stored?: Promise<unknown>;
}

/** Follows one directory. */
export class DirectoryFollower {
  /** The index; `undefined` while the directory is missing, or the index cannot be opened. */
  index: EventIndex | undefined;
  /** The last row that has been reported. */
  head: TableHead = { epoch: "0", seq: 0 };
  /** Why new events cannot be indexed; `undefined` if they can. */
  stallReason: string | undefined;
  /** Without a listener, new rows are not read. */
  listener: TailListener<Offset> | undefined;
  readonly #busPath: string;
  readonly #options: FollowerOptions;
  #abortController = new AbortController();
  #isLive = false;
  #watcher: DirectoryWatcher | undefined;
  /** The directory that is watched, or that has no watch since the system provides none. */
  #watchedDirectory: FileInfo | undefined;
  #unwatchedAt = -Infinity;
  /** Whether the index may lack events that the watch does not report. */
  #needsListing = true;
  /** Names from watch events whose files may have been added or removed. */
  #addedFiles: AddedFile[] = [];
  #removedNames: string[] = [];
  /** The events of this process whose watch events have yet to come, and the bytes added since it was empty. */
  readonly #ownEvents = new Map<string, BusEvent>();
  #ownEventBytes = 0;
  /** This process's events of the last flush, until the next poll. Most watch events come during their sync. */
  #flushedOwnEvents = new Map<string, BusEvent>();
  #isFlushScheduled = false;
  #flushedAt = -Infinity;
  #flushing: Promise<void> | undefined;
  /** The running update, and the queued one. */
  #updating: Promise<unknown> = Promise.resolve();
  #nextUpdate: Promise<void> | undefined;
  /** The stamp of the directory at the last listing, and when the next one is due. */
  #lastListing = { stamp: "", due: 0 };
  #listing: Promise<void> | undefined;
  #pollTimer: Timer | undefined;
  #nextPollAt = Infinity;

  constructor(busPath: string, options: FollowerOptions) {
    this.#busPath = busPath;
    this.#options = options;
  }

  /** Whether the follower is live, and either caught up or stalled. */
  get isFollowing(): boolean {
    if (!this.#isLive || this.index === undefined) return false;
    if (this.stallReason !== undefined) return true;
    return !this.#needsListing && this.#addedFiles.length === 0 && this.#flushing === undefined;
  }

  /** Reports new events from the next {@linkcode update} on, until {@linkcode pause}. */
  follow(): void {
    this.#isLive = true;
  }

  /** Stops watching. The index stays open, and nothing keeps the process running. */
  pause(): void {
    this.#isLive = false;
    this.#abortController.abort();
    this.#abortController = new AbortController();
    this.#nextUpdate = undefined;
    clearTimeout(this.#pollTimer);
    this.#nextPollAt = Infinity;
    this.#unwatch();
  }

  /** Stops, and closes the index. */
  async close(): Promise<void> {
    this.pause();
    await Promise.allSettled([this.#updating, this.#flushing, this.#listing]);
    if (this.#isLive) return;
    this.index?.database.close();
    this.index = undefined;
  }

  /**
   * Resolves when each event that is in the directory now has been reported, or the index has stalled.
   *
   * @throws {BusError} If the directory cannot be read.
   */
  update(): Promise<void> {
    const { signal } = this.#abortController;
    // The current update may have missed events that the caller has already seen.
    this.#nextUpdate ??= this.#updating.then(() => {
      if (signal.aborted) return;
      this.#nextUpdate = undefined;
      return this.#update(signal);
    });
    this.#updating = this.#nextUpdate.catch(() => {});
    return this.#nextUpdate;
  }

  /** Reports an event of this process once it is stored, without waiting for its watch event. */
  addOwnEvent(event: BusEvent, stored: Promise<unknown>): void {
    if (this.#watcher === undefined) return;
    if (this.#ownEvents.size === 0) this.#ownEventBytes = 0;
    if ((this.#ownEventBytes += estimateQueuedBytes(event)) > MAX_OWN_EVENT_BYTES) {
      this.#ownEvents.clear();
    } else {
      this.#ownEvents.set(event.id, event);
    }
    this.#queueFile({ name: event.id, event: this.#ownEvents.get(event.id), stored });
  }

  /** Returns an event that this process has published a moment ago, so that its files need not be read back. */
  findOwnEvent(name: string): BusEvent | undefined {
    return this.#flushedOwnEvents.get(name) ?? this.#ownEvents.get(name);
  }

  /**
   * Handles an error of an index, so that another attempt may succeed.
   *
   * @throws {BusError} If neither a retry nor a rebuilt index can help.
   */
  recover(index: EventIndex | undefined, error: unknown): void {
    if (index !== this.index) return;
    try {
      this.#prepareRetry(error);
      this.#schedulePoll(POLL_INTERVAL_MS);
    } catch (failure) {
      throw this.#toBusError(failure);
    }
  }

  /** Does what {@linkcode recover} does, but passes a failure to the error callback. */
  recoverOrReport(index: EventIndex | undefined, error: unknown): void {
    try {
      this.recover(index, error);
    } catch (failure) {
      this.#options.onError(failure);
    }
  }

  async #update(signal: AbortSignal): Promise<void> {
    for (let failures = 0;; failures++) {
      try {
        await this.#catchUp(signal);
        this.#setStallReason(undefined);
        break;
      } catch (error) {
        if (signal.aborted) return;
        if (failures === MAX_OPEN_FAILURES) throw this.#toBusError(error);
        try {
          this.#prepareRetry(error);
          if (this.stallReason === undefined) continue;
          await this.#emitNewRows();
          break;
        } catch (failure) {
          if (!isCorrupt(failure)) throw this.#toBusError(failure);
        }
      }
    }
    this.#schedulePoll(this.#watcher === undefined ? UNWATCHED_POLL_INTERVAL_MS : POLL_INTERVAL_MS);
  }

  async #catchUp(signal: AbortSignal): Promise<void> {
    const eventsDirectory = ignoreNotFound(() => checkSubdirectory(this.#busPath, "events"));
    if (eventsDirectory === undefined) return this.#unwatch();
    const index = await this.#openIndex();
    if (this.#isLive) await this.#watch(eventsDirectory, index);
    const options = { signal, onProgress: this.#options.onProgress };
    while (this.#needsListing || !isIndexFresh(index)) {
      const watcher = this.#watcher;
      if (watcher === undefined || this.#needsListing) {
        // A drop from here on needs another listing.
        watcher?.clearOverflow();
        await this.#runTimedListing(() => refreshIndex(index, options));
        this.#needsListing = watcher?.hasOverflowed === true;
        if (this.#needsListing) this.#addedFiles = [];
        else await this.#flush();
        break;
      }
      const freshness = readFreshness(this.#busPath);
      await watcher.awaitBarrier();
      await this.#flush();
      signal.throwIfAborted();
      if (this.#needsListing) continue;
      const removedNames = this.#removedNames.splice(0);
      for (let at = 0; at < removedNames.length; at += ROWS_PER_PAGE) {
        await writeWhenUnlocked(index, () => index.remove(removedNames.slice(at, at + ROWS_PER_PAGE)), signal);
        if (isTimeSliceOver()) await yieldToEventLoop();
      }
      if (watcher.usedBarrierFile) await writeWhenUnlocked(index, () => index.freshness = freshness, signal);
      break;
    }
    await this.#emitNewRows();
    if (this.#needsListing) this.#schedulePoll(0);
  }

  async #openIndex(): Promise<EventIndex> {
    if (this.index !== undefined) return this.index;
    const index = await this.#options.open();
    try {
      this.head = index.head();
    } catch (error) {
      if (isCorrupt(error)) index.database.discard();
      else index.database.close();
      throw error;
    }
    this.index = index;
    this.listener?.start(this.head);
    return index;
  }

  /** Prepares the next attempt after an error. Throws the error if there is no remedy. */
  #prepareRetry(error: unknown): void {
    if (isCorrupt(error)) {
      this.#unwatch();
      this.index?.database.discard();
      this.index = undefined;
      this.#setStallReason(undefined);
    } else if (isLocked(error)) {
      this.#setStallReason(INDEX_LOCKED_MESSAGE);
    } else if (isOutOfSpaceError(error) && !isOutOfDescriptors(error)) {
      this.#setStallReason("its index cannot be written; if the disk is full, make room with ollie prune");
    } else if (isOutOfDescriptors(error)) {
      this.#setStallReason("this process has too many open files");
    } else if (!(error instanceof Deno.errors.NotFound)) throw error;
    this.#lastListing.due = Math.min(this.#lastListing.due, performance.now() + MAX_STALLED_LISTING_INTERVAL_MS);
    this.#needsListing = true;
    this.#addedFiles = [];
    this.#removedNames = [];
  }

  #setStallReason(reason: string | undefined): void {
    if (reason !== undefined && reason !== this.stallReason) {
      warn({ message: `new events in ${this.#busPath} wait: ${reason}` });
    }
    this.stallReason = reason;
  }

  #toBusError(error: unknown): BusError {
    const remedy = error instanceof UntrustedFileError ? "; remove it" : "";
    return wrapError(error, `cannot subscribe to ${this.#busPath}: ${errorReason(error, this.#busPath)}${remedy}`);
  }

  // The watch.

  /** Watches the directory that the path leads to now. */
  async #watch(eventsDirectory: FileInfo, index: EventIndex): Promise<void> {
    if (this.#watchedDirectory !== undefined && isSameInode(eventsDirectory, this.#watchedDirectory)) return;
    this.#unwatch();
    // A watch receives nothing if it begins before Deno has released the previous one.
    const delayMs = this.#unwatchedAt + REWATCH_DELAY_MS - performance.now();
    if (delayMs > 0) await new Promise((resolve) => setTimeout(resolve, delayMs));
    if (!this.#isLive) return;
    // Changes by other machines cause no watch events.
    if (isOnNetworkFileSystem(this.#busPath, eventsDirectory)) return void (this.#watchedDirectory = eventsDirectory);
    try {
      this.#watcher = new DirectoryWatcher(`${this.#busPath}/events`, index.database.directory, {
        onFileAdded: (name) => this.#ownEvents.delete(name) || this.#queueFile({ name }),
        onFileRemoved: (name) => this.#removedNames.push(name),
        onChange: () => this.#schedulePoll(BARRIER_INTERVAL_MS),
        onOverflow: () => this.#requireListing(),
        onEnd: () => {
          this.#unwatch();
          this.#schedulePoll(UNWATCHED_POLL_INTERVAL_MS);
        },
      });
    } catch (error) {
      // The system provides no watch, and frequent polls replace it. After some errors, the next poll retries.
      if (isOutOfDescriptors(error) || error instanceof Deno.errors.NotFound) return;
    }
    this.#watchedDirectory = eventsDirectory;
  }

  #unwatch(): void {
    if (this.#watcher !== undefined) this.#unwatchedAt = performance.now();
    this.#watcher?.close();
    this.#watcher = this.#watchedDirectory = undefined;
    this.#lastListing = { stamp: "", due: 0 };
    this.#ownEvents.clear();
    this.#flushedOwnEvents.clear();
    this.#addedFiles = [];
    this.#removedNames = [];
    this.#needsListing = true;
  }

  #requireListing(): void {
    this.#ownEvents.clear();
    this.#needsListing = true;
    this.#addedFiles = [];
    this.#removedNames = [];
    this.#schedulePoll(0);
  }

  #queueFile(file: AddedFile): void {
    this.#addedFiles.push(file);
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    // In a burst, all watch events of one macrotask share a transaction.
    const schedule = performance.now() - this.#flushedAt > IDLE_THRESHOLD_MS ? queueMicrotask : queueMacrotask;
    schedule(() => {
      this.#isFlushScheduled = false;
      this.#flushedAt = performance.now();
      this.#detectSuspension();
      const [{ signal }, { index }] = [this.#abortController, this];
      if (!this.#needsListing) this.#flush().catch((error) => signal.aborted || this.recoverOrReport(index, error));
    });
  }

  /** Indexes the events that the watch has reported so far, and reports the new rows. */
  async #flush(): Promise<void> {
    // The running flush lacks the latest files. The next one has them, whichever caller starts it.
    if (this.#flushing !== undefined) await this.#flushing;
    const { index } = this;
    if (index !== undefined && !this.#needsListing && this.#addedFiles.length > 0) {
      this.#flushing ??= this.#indexAddedFiles(index).finally(() => this.#flushing = undefined);
    }
    await this.#flushing;
  }

  async #indexAddedFiles(index: EventIndex): Promise<void> {
    const { signal } = this.#abortController;
    const isObsolete = () => signal.aborted || index !== this.index;
    try {
      const files = this.#addedFiles.splice(0);
      const names = await this.#syncNewFiles(index, files);
      if (isObsolete()) return;
      this.#flushedOwnEvents = new Map(files.flatMap(({ name, event }) => event === undefined ? [] : [[name, event]]));
      do {
        await addToIndex(index, names.splice(0, ROWS_PER_PAGE), signal, this.#flushedOwnEvents);
        await this.#emitNewRows();
        if (isTimeSliceOver()) await yieldToEventLoop();
      } while (names.length > 0 && !isObsolete());
    } catch (error) {
      if (isObsolete()) return;
      // Later files must not overtake these.
      this.#needsListing = true;
      throw error;
    }
  }

  /** Returns the names that the index lacks, once they would survive a power cut. */
  async #syncNewFiles(index: EventIndex, files: readonly AddedFile[]): Promise<string[]> {
    index.database.verify();
    const newFiles: AddedFile[] = [];
    for (const file of files) {
      // If the index has the name, another process has added it, or the file was moved out.
      if (file.stored === undefined && index.has(file.name)) this.#removedNames.push(file.name);
      else newFiles.push(file);
    }
    let sharedSync: Promise<void> | undefined;
    await Promise.all(newFiles.map(({ stored }) => stored ?? (sharedSync ??= index.files.syncNames())));
    return newFiles.map(({ name }) => name);
  }

  /** Reports the rows that any process has added. */
  async #emitNewRows(): Promise<void> {
    for (let index; (index = this.index) !== undefined; await yieldToEventLoop()) {
      if (this.listener === undefined) return void (this.head = index.head());
      const page = readNewRows(index, this.head);
      if (page === undefined) return;
      this.head = page.reached;
      this.listener.append(page);
      if (page.entries.length < ROWS_PER_PAGE) return;
    }
  }

  // Polls and listings.

  #schedulePoll(delayMs: number): void {
    const at = performance.now() + delayMs;
    if (!this.#isLive || at >= this.#nextPollAt) return;
    clearTimeout(this.#pollTimer);
    this.#nextPollAt = at;
    this.#pollTimer = setTimeout(() => {
      this.#detectSuspension();
      this.#nextPollAt = Infinity;
      this.#poll();
    }, delayMs);
  }

  #detectSuspension(): void {
    if (performance.now() - this.#nextPollAt > SUSPENSION_THRESHOLD_MS) this.#watcher?.reportOverflow();
  }

  async #poll(): Promise<void> {
    this.#flushedOwnEvents.clear();
    const { signal } = this.#abortController;
    const isDue = performance.now() >= this.#lastListing.due;
    if ((this.#watcher === undefined || this.stallReason !== undefined) && !isDue) {
      return this.#schedulePoll(UNWATCHED_POLL_INTERVAL_MS);
    }
    try {
      await this.update();
    } catch (error) {
      if (!signal.aborted) this.#options.onError(error);
      return;
    }
    if (isDue && !signal.aborted) {
      this.#listing ??= this.#listIfChanged(signal).finally(() => this.#listing = undefined);
    }
  }

  /** Lists the directory if it has changed, in case a watch event was dropped without notice. */
  async #listIfChanged(signal: AbortSignal): Promise<void> {
    const { index } = this;
    if (index === undefined || this.#watcher === undefined || this.#needsListing) return;
    try {
      if (this.#lastListing.stamp !== "" && this.#lastListing.stamp === readFreshness(this.#busPath).stamp) return;
      await this.#runTimedListing(() => rescanDirectory(index, { signal }));
      await this.#emitNewRows();
    } catch (error) {
      if (!signal.aborted) this.recoverOrReport(index, error);
    }
  }

  async #runTimedListing(listing: () => Promise<void>): Promise<void> {
    const { stamp } = readFreshness(this.#busPath);
    const startedAt = performance.now();
    let factor = UNWATCHED_LISTING_INTERVAL_FACTOR;
    let estimatedMs = 0;
    try {
      await listing();
      if (this.#watcher === undefined) return;
      factor = LISTING_INTERVAL_FACTOR;
      // The index may have been fresh, so that nothing was listed.
      estimatedMs = (this.index?.readTotals().events ?? 0) * LISTING_MS_PER_EVENT;
    } finally {
      const endedAt = performance.now();
      this.#lastListing = {
        stamp,
        due: endedAt + Math.min(MAX_LISTING_INTERVAL_MS, Math.max(estimatedMs, endedAt - startedAt) * factor),
      };
    }
  }
}
