/**
 * Keeps the index of a directory open and up to date, and reports its new rows.
 *
 * Watch events name the new files in the order of their arrival, so the follower assigns their sequence numbers at once. If some may have
 * been dropped, the next one would overtake them. The follower then stops indexing until it has listed the
 * directory. It also lists a changed directory now and then, since a drop can go unnoticed.
 *
 * To confirm that the watch has reported all changes up to a moment, the follower passes a barrier through it: it creates
 * a file, and waits for that file's watch event.
 *
 * @module
 */
import { isTurnOver, queueMacrotask, yieldToEventLoop } from "../../async/event_loop.ts";
import { queuedBytes } from "../../bus/subscription/subscription.ts";
import type { TailListener } from "../../bus/subscription/tail.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import type { BusEvent } from "../../event/event.ts";
import { isOnNetwork } from "../../files/network_file_system.ts";
import { unlessMissing } from "../../files/paths.ts";
import { isSame } from "../../files/plain_file.ts";
import { isCorrupt, isLocked, lacksRoom } from "../../files/sqlite.ts";
import { isOutOfFiles, reasonOf, warn } from "../../runtime/errors.ts";
import { type Head, PAGE } from "../../store/event_table.ts";
import { readNewRows } from "../../store/log.ts";
import type { Offset } from "../../store/position.ts";
import type { Timer } from "../../time/clock.ts";
import { PlantedFileError } from "./database_file.ts";
import { LOCKED } from "./index/database.ts";
import type { EventIndex } from "./index/event_index.ts";
import { addAll, freshnessNow, isFresh, list, type ListingOptions, refresh, whenUnlocked } from "./index/listing.ts";
import { checkPart } from "./layout.ts";
import { DirectoryWatcher } from "./watcher.ts";

/** Time between two polls of the directory in milliseconds: with a watch, and without one. */
const POLL_MS = 250;
const POLL_WITHOUT_WATCH_MS = 50;

/** Time between two barriers while the directory changes, in milliseconds. Other readers wait for the next one. */
const BARRIER_PERIOD_MS = 20;

/** Time from the end of a watch to the next one, in milliseconds. */
const REWATCH_MS = 20;

/** Time without an event after which the next one is indexed at once, in milliseconds. */
const QUIET_MS = 4;

/** Time without a poll after which the process counts as suspended, so the kernel's watch queue may have overflowed. */
const STOPPED_MS = 1000;

/** Interval between listings as a multiple of one listing's duration, and its upper bounds in milliseconds. */
const REST_FACTOR = 30;
const REST_WITHOUT_WATCH_FACTOR = 2;
const MAX_REST_MS = 120_000;
const MAX_STALL_REST_MS = 2000;

/** Usual time to list one event, in milliseconds. */
const LISTING_MS = 0.005;

/** Number of times in a row that the index or the directory may be removed or damaged while it is opened. */
const MAX_FAILURES = 5;

/** Maximum bytes of this process's events that are kept until their watch events come. */
const MAX_OWN_BYTES = 4 * 1024 * 1024;

/** Options of a {@linkcode Follower}. */
export interface FollowerOptions extends Pick<ListingOptions, "onProgress"> {
  /** Opens the index. The directory has `events/`. */
  open(): Promise<EventIndex>;
  /** The directory cannot be read any more. */
  failed(error: unknown): void;
}

/** Follows one directory. */
export class Follower {
  /** The index; `undefined` while the directory is missing, or the index cannot be opened. */
  index: EventIndex | undefined;
  /** The last row that has been reported. */
  head: Head = { epoch: "0", seq: 0 };
  /** Why new events cannot be indexed; `undefined` if they can. */
  stall: string | undefined;
  /** Without a listener, new rows are not read. */
  listener: TailListener<Offset> | undefined;
  readonly #bus: string;
  readonly #options: FollowerOptions;
  #stop = new AbortController();
  #isLive = false;
  #watcher: DirectoryWatcher | undefined;
  /** The directory that is watched, or that has no watch since the system provides none. */
  #watched: Deno.FileInfo | undefined;
  #unwatchedAt = -Infinity;
  /** Whether the index may lack events that the watch does not report. */
  #needsListing = true;
  /** Names from watch events whose files may have been added or removed. */
  #appeared: string[] = [];
  #vanished: string[] = [];
  /** The events of this process whose watch events have yet to come, and the bytes added since it was empty. */
  readonly #own = new Map<string, BusEvent>();
  #ownBytes = 0;
  #isFlushDue = false;
  #flushedAt = -Infinity;
  #flushing: Promise<void> | undefined;
  /** The running update, and the queued one. */
  #updating: Promise<unknown> = Promise.resolve();
  #nextUpdate: Promise<void> | undefined;
  /** The stamp of the directory at the last listing, and when the next one is due. */
  #listed = { stamp: "", due: 0 };
  #listing: Promise<void> | undefined;
  #timer: Timer | undefined;
  #timerAt = Infinity;

  constructor(bus: string, options: FollowerOptions) {
    this.#bus = bus;
    this.#options = options;
  }

  /** Whether the follower is live, and either caught up or stalled. */
  get isFollowing(): boolean {
    if (!this.#isLive || this.index === undefined) return false;
    return this.stall !== undefined || (!this.#needsListing && this.#appeared.length === 0);
  }

  /** Reports new events from the next {@linkcode update} on, until {@linkcode rest}. */
  follow(): void {
    this.#isLive = true;
  }

  /** Stops watching. The index stays open, and nothing keeps the process running. */
  rest(): void {
    this.#isLive = false;
    this.#stop.abort();
    this.#stop = new AbortController();
    this.#nextUpdate = undefined;
    clearTimeout(this.#timer);
    this.#timerAt = Infinity;
    this.#unwatch();
  }

  /** Stops, and closes the index. */
  async close(): Promise<void> {
    this.rest();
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
    const { signal } = this.#stop;
    // The current update may have missed events that the caller has already seen.
    this.#nextUpdate ??= this.#updating.then(() => {
      if (signal.aborted) return;
      this.#nextUpdate = undefined;
      return this.#update(signal);
    });
    this.#updating = this.#nextUpdate.catch(() => {});
    return this.#nextUpdate;
  }

  /** Reports an event of this process without waiting for its watch event. */
  published(event: BusEvent): void {
    if (this.#watcher === undefined) return;
    if (this.#own.size === 0) this.#ownBytes = 0;
    if ((this.#ownBytes += queuedBytes(event)) > MAX_OWN_BYTES) {
      this.#own.clear();
    } else {
      this.#own.set(event.id, event);
    }
    this.#queueName(event.id);
  }

  /** Returns an event that this process has published a moment ago, so that its files need not be read back. */
  findOwnEvent(name: string): BusEvent | undefined {
    return this.#own.get(name);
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
      this.#pollIn(POLL_MS);
    } catch (failure) {
      throw this.#failure(failure);
    }
  }

  /** Does what {@linkcode recover} does, but passes a failure to the error callback. */
  broke(index: EventIndex | undefined, error: unknown): void {
    try {
      this.recover(index, error);
    } catch (failure) {
      this.#options.failed(failure);
    }
  }

  async #update(signal: AbortSignal): Promise<void> {
    for (let failures = 0;; failures++) {
      try {
        await this.#catchUp(signal);
        this.#setStall(undefined);
        break;
      } catch (error) {
        if (signal.aborted) return;
        if (failures === MAX_FAILURES) throw this.#failure(error);
        try {
          this.#prepareRetry(error);
          if (this.stall === undefined) continue;
          await this.#report();
          break;
        } catch (failure) {
          if (!isCorrupt(failure)) throw this.#failure(failure);
        }
      }
    }
    this.#pollIn(this.#watcher === undefined ? POLL_WITHOUT_WATCH_MS : POLL_MS);
  }

  async #catchUp(signal: AbortSignal): Promise<void> {
    const events = unlessMissing(() => checkPart(this.#bus, "events"));
    if (events === undefined) return this.#unwatch();
    const index = await this.#openIndex();
    if (this.#isLive) await this.#watch(events, index);
    const options = { signal, onProgress: this.#options.onProgress };
    while (this.#needsListing || !isFresh(index)) {
      const watcher = this.#watcher;
      if (watcher === undefined || this.#needsListing) {
        // A drop from here on needs another listing.
        watcher?.forgetDrops();
        await this.#timeListing(() => refresh(index, options));
        this.#needsListing = watcher?.hasDropped === true;
        if (this.#needsListing) this.#appeared = [];
        else await this.#flush();
        break;
      }
      const now = freshnessNow(this.#bus);
      await watcher.barrier();
      signal.throwIfAborted();
      if (this.#needsListing) continue;
      await this.#flush();
      const vanished = this.#vanished.splice(0);
      for (let at = 0; at < vanished.length; at += PAGE) {
        await whenUnlocked(index, () => index.remove(vanished.slice(at, at + PAGE)), signal);
        if (isTurnOver()) await yieldToEventLoop();
      }
      if (watcher.isExact) await whenUnlocked(index, () => index.freshness = now, signal);
      break;
    }
    await this.#report();
    if (this.#needsListing) this.#pollIn(0);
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
      this.#setStall(undefined);
    } else if (isLocked(error)) {
      this.#setStall(LOCKED);
    } else if (lacksRoom(error) && !isOutOfFiles(error)) {
      this.#setStall("its index cannot be written; if the disk is full, make room with ollie prune");
    } else if (isOutOfFiles(error)) {
      this.#setStall("this process has too many open files");
    } else if (!(error instanceof Deno.errors.NotFound)) throw error;
    this.#listed.due = Math.min(this.#listed.due, performance.now() + MAX_STALL_REST_MS);
    this.#needsListing = true;
    this.#appeared = [];
    this.#vanished = [];
  }

  #setStall(reason: string | undefined): void {
    if (reason !== undefined && reason !== this.stall) warn({ message: `new events in ${this.#bus} wait: ${reason}` });
    this.stall = reason;
  }

  #failure(error: unknown): BusError {
    const remedy = error instanceof PlantedFileError ? "; remove it" : "";
    return new BusError(
      toErrorCode(error),
      `cannot subscribe to ${this.#bus}: ${reasonOf(error, this.#bus)}${remedy}`,
      { cause: error },
    );
  }

  // The watch.

  /** Watches the directory that the path leads to now. */
  async #watch(events: Deno.FileInfo, index: EventIndex): Promise<void> {
    if (this.#watched !== undefined && isSame(events, this.#watched)) return;
    this.#unwatch();
    // A watch receives nothing if it begins before Deno has released the previous one.
    const rest = this.#unwatchedAt + REWATCH_MS - performance.now();
    if (rest > 0) await new Promise((resolve) => setTimeout(resolve, rest));
    if (!this.#isLive) return;
    // Changes by other machines cause no watch events.
    if (isOnNetwork(this.#bus, events)) return void (this.#watched = events);
    try {
      this.#watcher = new DirectoryWatcher(`${this.#bus}/events`, index.database.directory, {
        appeared: (name) => this.#own.delete(name) || this.#queueName(name),
        vanished: (name) => this.#vanished.push(name),
        changed: () => this.#pollIn(BARRIER_PERIOD_MS),
        dropped: () => this.#requireListing(),
        ended: () => {
          this.#unwatch();
          this.#pollIn(POLL_WITHOUT_WATCH_MS);
        },
      });
    } catch (error) {
      // The system provides no watch, and frequent polls replace it. After some errors, the next poll retries.
      if (isOutOfFiles(error) || error instanceof Deno.errors.NotFound) return;
    }
    this.#watched = events;
  }

  #unwatch(): void {
    if (this.#watcher !== undefined) this.#unwatchedAt = performance.now();
    this.#watcher?.close();
    this.#watcher = this.#watched = undefined;
    this.#listed = { stamp: "", due: 0 };
    this.#own.clear();
    this.#appeared = [];
    this.#vanished = [];
    this.#needsListing = true;
  }

  #requireListing(): void {
    this.#own.clear();
    this.#needsListing = true;
    this.#appeared = [];
    this.#vanished = [];
    this.#pollIn(0);
  }

  #queueName(name: string): void {
    this.#appeared.push(name);
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    // In a burst, all watch events of one macrotask share a transaction.
    const queue = performance.now() - this.#flushedAt > QUIET_MS ? queueMicrotask : queueMacrotask;
    queue(() => {
      this.#isFlushDue = false;
      this.#flushedAt = performance.now();
      this.#detectStoppedProcess();
      const [{ signal }, { index }] = [this.#stop, this];
      if (!this.#needsListing) this.#flush().catch((error) => signal.aborted || this.broke(index, error));
    });
  }

  /** Indexes the events that the watch has reported, and reports the new rows. */
  async #flush(): Promise<void> {
    while (this.#flushing !== undefined) await this.#flushing;
    const { index } = this;
    if (index === undefined || this.#needsListing || this.#appeared.length === 0) return;
    await (this.#flushing = this.#number(index, this.#stop.signal).finally(() => this.#flushing = undefined));
  }

  async #number(index: EventIndex, signal: AbortSignal): Promise<void> {
    while (this.#appeared.length > 0 && !this.#needsListing) {
      index.database.verify();
      const names: string[] = [];
      // If the index has the name, another process has added it, or the file was moved out.
      for (const name of this.#appeared.splice(0, PAGE)) {
        (!this.#own.has(name) && index.has(name) ? this.#vanished : names).push(name);
      }
      await addAll(index, names, signal, this.#own);
      await this.#report();
      if (isTurnOver()) await yieldToEventLoop();
    }
  }

  /** Reports the rows that any process has added. */
  async #report(): Promise<void> {
    for (let index; (index = this.index) !== undefined; await yieldToEventLoop()) {
      if (this.listener === undefined) return void (this.head = index.head());
      const page = readNewRows(index, this.head);
      if (page === undefined) return;
      this.head = page.reached;
      this.listener.append(page);
      if (page.entries.length < PAGE) return;
    }
  }

  // Polls and listings.

  #pollIn(milliseconds: number): void {
    const at = performance.now() + milliseconds;
    if (!this.#isLive || at >= this.#timerAt) return;
    clearTimeout(this.#timer);
    this.#timerAt = at;
    this.#timer = setTimeout(() => {
      this.#detectStoppedProcess();
      this.#timerAt = Infinity;
      this.#poll();
    }, milliseconds);
  }

  #detectStoppedProcess(): void {
    if (performance.now() - this.#timerAt > STOPPED_MS) this.#watcher?.drop();
  }

  async #poll(): Promise<void> {
    const { signal } = this.#stop;
    const isDue = performance.now() >= this.#listed.due;
    if ((this.#watcher === undefined || this.stall !== undefined) && !isDue) return this.#pollIn(POLL_WITHOUT_WATCH_MS);
    try {
      await this.update();
    } catch (error) {
      if (!signal.aborted) this.#options.failed(error);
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
      if (this.#listed.stamp !== "" && this.#listed.stamp === freshnessNow(this.#bus).stamp) return;
      await this.#timeListing(() => list(index, { signal }));
      await this.#report();
    } catch (error) {
      if (!signal.aborted) this.broke(index, error);
    }
  }

  async #timeListing(listing: () => Promise<void>): Promise<void> {
    const { stamp } = freshnessNow(this.#bus);
    const began = performance.now();
    let factor = REST_WITHOUT_WATCH_FACTOR;
    let took = 0;
    try {
      await listing();
      if (this.#watcher === undefined) return;
      factor = REST_FACTOR;
      // The index may have been fresh, so that nothing was listed.
      took = (this.index?.totals().events ?? 0) * LISTING_MS;
    } finally {
      const ended = performance.now();
      this.#listed = { stamp, due: ended + Math.min(MAX_REST_MS, Math.max(took, ended - began) * factor) };
    }
  }
}
