/**
 * A subscription to a directory: a number in its index. It reads the rows after that number, a page at a time. Once it
 * has caught up, it receives the new rows of the follower.
 *
 * An event is read from its file when the subscriber asks for it. A tombstone or a missing file is a gap.
 *
 * @module
 */
import type { SubscribeOptions } from "../../bus/bus.ts";
import { BusError, GapError } from "../../bus/errors.ts";
import type { BusEvent } from "../../bus/event/event.ts";
import { formatTime, systemClock, type Timer } from "../../bus/event/time.ts";
import type { Position } from "../../bus/position/position.ts";
import { PulledSubscription } from "../../bus/subscription/subscription.ts";
import { compileFilters } from "../../filter/filter.ts";
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { Queue } from "../../internal/async/queue.ts";
import { isOutOfFiles } from "../../internal/errors.ts";
import type { EventFiles } from "./event_files.ts";
import { type Follower, PAGE } from "./follower.ts";
import { type EventIndex, findFutureKey, type Query, type Row } from "./index/event_index.ts";
import {
  formatPosition,
  isBelowFloor,
  locatePosition,
  parsePosition,
  type Place,
  type Selection,
} from "./index/position.ts";
import { keyBefore, keyOf, parseName, timeOf } from "./name.ts";

/** Time until an event is read again if this process had too many open files, in milliseconds. */
const RETRY_MS = 100;

/** A text that comes after all keys. */
const LAST_KEY = "~";

/** Options of a {@linkcode DirectorySubscription}. */
export interface DirectorySubscriptionOptions {
  /** The directory, for error messages. */
  readonly bus: string;
  /** Reads an event. */
  readonly read: EventFiles["read"];
  /** The filters, which have been checked. */
  readonly filters: readonly string[];
  readonly options: SubscribeOptions;
  /** Is called once when the subscription ends. */
  readonly release: () => void;
}

/** Where a subscription begins in an index. */
interface Start {
  readonly seq: number;
  readonly selection?: Selection;
  /** The selected events in their order, if they are known one by one. */
  readonly rows?: readonly Row[];
  /** The key after which the selected events are read by date, if they are. */
  readonly key?: string;
}

/** Reads the events of a directory. */
export class DirectorySubscription extends PulledSubscription {
  readonly filters: readonly string[];
  /** The first event that its own bus has published while it began. The subscriber expects that one, too. */
  firstPublished: string | undefined;
  readonly #bus: string;
  readonly #read: EventFiles["read"];
  readonly #options: SubscribeOptions;
  readonly #release: () => void;
  readonly #matches: (topic: string) => boolean;
  /** The key from which on the subscriber wants no events. */
  readonly #end: string;
  #follower: Follower | undefined;
  /** The index that the numbers belong to; `undefined` while the directory is missing. */
  #index: EventIndex | undefined;
  /** The position after the rows that have been taken, unless the subscription has caught up. */
  #place: Place | undefined;
  /** The rows that have yet to be taken. */
  readonly #rows = new Queue<Row>();
  /** The number up to which all rows have been queued. */
  #queued = 0;
  /** While stored events are read by date: the key up to which they have been queued. */
  #queuedKey: string | undefined;
  /** Whether the follower brings the rows after the queued ones. */
  #isLive = false;
  /** The last number to read, once it is known; `"soon"` while the follower looks for the last events. */
  #limit: number | "soon" = Infinity;
  /** The index that this number belongs to. */
  #limitIndex: EventIndex | undefined;
  /** The removed events since the last returned one, and the position before them. */
  #gap: { readonly place: Place | undefined; last: Row; readonly topics: Set<string | undefined> } | undefined;
  #lostPlace: GapError | undefined;
  /** The id of the last returned event. */
  #last: string | undefined;
  /** Whether a missing event is a gap. A subscriber without a position begins with the first event that exists. */
  #isOwed = true;
  /** Whether the next event is looked for later: other work has its turn, or this process has too many open files. */
  #isWaiting = false;
  #retry: Timer | undefined;
  #hasEnded = false;

  /** @throws {BusError} If `from` is not an id or a position of a directory. */
  constructor({ bus, read, filters, options, release }: DirectorySubscriptionOptions) {
    const { from, until } = options;
    const after = typeof from === "object" && "after" in from ? from.after : undefined;
    const isId = after !== undefined && parseName(after) !== undefined;
    const place = after === undefined || isId ? undefined : parsePosition(after);
    super(options);
    this.#place = place;
    this.#last = isId ? after : undefined;
    this.#bus = bus;
    this.#read = read;
    this.filters = filters;
    this.#options = options;
    this.#release = release;
    this.#matches = compileFilters(filters);
    this.#end = typeof until === "object" ? keyBefore(until.before) : LAST_KEY;
  }

  /** Whether it returns events that arrive from now on. */
  get needsWatch(): boolean {
    return !this.isPast;
  }

  /** Whether its start depends on events that have arrived a moment ago. */
  get needsUpdate(): boolean {
    return this.isPast || (this.#place === undefined && (this.#options.from ?? "now") !== "now");
  }

  /** Whether it can begin only with an index. */
  get needsIndex(): boolean {
    return this.#place === undefined && !this.isPast;
  }

  /** Whether it waits for the rows of the follower. */
  get isLive(): boolean {
    return this.#isLive;
  }

  /** Starts to deliver events. The follower is up to date. */
  async begin(follower: Follower): Promise<void> {
    const { index, head } = follower;
    if (this.isPast) this.#endAtHead(follower);
    if (this.#place === undefined) {
      const { seq, selection, rows = [], key } = index === undefined ? { seq: 0 } : await this.#start(index, head.seq);
      this.#place = { epoch: head.epoch, seq, selection };
      this.#isOwed = this.#options.resumable === true || selection === undefined;
      this.#queued = rows.length > 0 || key !== undefined || selection?.isLatest ? head.seq : seq;
      this.#queuedKey = key;
      for (const row of rows) this.#rows.push(row);
      this.#index = index;
    } else if (index !== undefined) {
      this.#resume(index, this.#place, follower);
      const { seq, selection } = this.#place;
      if (selection?.isLatest) {
        for (const row of await this.#latest(index, selection.upTo)) if (row.seq > seq) this.#rows.push(row);
        this.#queued = selection.upTo;
      }
    }
    if (this.#hasEnded) return;
    this.#follower = follower;
    this.begun();
  }

  /** Finds the stored events with which a subscription without a position begins. */
  async #start(index: EventIndex, upTo: number): Promise<Start> {
    const { from = "now", resumable } = this.#options;
    if (from === "now") return { seq: Math.min(upTo, (index.seqOf(this.firstPublished ?? "") ?? Infinity) - 1) };
    if (from === "latest" || from === "retained") {
      return { seq: 0, selection: { upTo, isLatest: true }, rows: await this.#latest(index, upTo) };
    }
    if (from === "start") return { seq: 0, selection: { upTo }, key: resumable ? undefined : "" };
    if ("after" in from) {
      // The number of an event is forgotten some time after its removal. Then its date has to do.
      return { seq: index.seqOf(from.after) ?? (index.firstAfter(keyOf(from.after)) ?? upTo + 1) - 1 };
    }
    if ("last" in from && from.last === 0) return { seq: upTo };
    const newest = "last" in from && this.#end === LAST_KEY ? await this.#findFirstOfLast(index, 1, upTo) : undefined;
    const order = newest !== undefined && newest.key > findFutureKey(index.bus) ? "arrival" : "date";
    const first = "last" in from ? await this.#findFirstOfLast(index, from.last, upTo, order) : undefined;
    if (order === "arrival") return { seq: (first?.seq ?? 1) - 1, selection: { upTo } };
    const time = first !== undefined ? keyBefore(timeOf(first.name)) : "since" in from ? keyBefore(from.since) : "";
    if (time === "") return { seq: 0, selection: { upTo }, key: resumable ? undefined : "" };
    const selection = { upTo, floor: { time, seq: first?.seq ?? 0 } };
    return resumable ? { seq: (index.firstAfter(time) ?? upTo + 1) - 1, selection } : { seq: 0, selection, key: time };
  }

  /** Returns the first of the last few events; `undefined` if there are fewer. */
  async #findFirstOfLast(index: EventIndex, count: number, upTo: number, order: "date" | "arrival" = "date") {
    const query = { filters: this.filters, upTo, removedAfter: Number.MAX_SAFE_INTEGER };
    for (let before = { key: this.#end, seq: upTo + 1 }, found = 0, limit = Math.min(count, PAGE); !this.#hasEnded;) {
      const rows = order === "date"
        ? index.beforeKey(before.key, { ...query, limit })
        : index.beforeSeq(before.seq, { ...query, limit });
      for (const row of rows) if (this.#isFor(row) && ++found === count) return row;
      if (rows.length < limit) break;
      [before, limit] = [rows[limit - 1], PAGE];
      if (isTurnOver()) await yieldToEventLoop();
    }
  }

  async #latest(index: EventIndex, upTo: number): Promise<Row[]> {
    const latest: Row[] = [];
    const among = this.#options.from === "retained" ? "retained" : "all";
    for (const rows of index.latest({ filters: this.filters, upTo, limit: PAGE }, among)) {
      // An empty event clears the retained one.
      for (const row of rows) if (this.#isFor(row) && (among === "all" || row.bytes > 0)) latest.push(row);
      if (isTurnOver()) await yieldToEventLoop();
    }
    return latest.sort(this.#options.resumable ? (a, b) => a.seq - b.seq : (a, b) => a.key < b.key ? -1 : 1);
  }

  /** Continues at a position. If the index has lost the rows before it, their events are repeated. */
  #resume(index: EventIndex, place: Place, { head }: Follower): void {
    this.#index = index;
    this.#rows.clear();
    this.#queuedKey = undefined;
    const found = locatePosition(index, place);
    this.#place = found ?? { epoch: head.epoch, seq: 0, selection: { upTo: head.seq } };
    this.#queued = this.#place.seq;
    if (found === place) return;
    this.#lostPlace = new GapError(this.#bus, { after: undefined, until: { id: "", time: formatTime(systemClock()) } });
    this.#lostPlace.message = found === undefined
      ? `${this.#bus}: its index does not know the subscriber's position, since it is new or from a backup; ` +
        "all stored events follow, some may be repeats, and removed ones are not reported"
      : `${this.#bus}: its index has lost its last entries, by a power cut or a restore; ` +
        "the stored ones of these events follow, and some may be repeats";
  }

  override get position(): Position | undefined {
    if (this.#follower === undefined || this.#place === undefined || !this.#options.resumable) return undefined;
    if (this.#options.from === "retained") return undefined;
    const { head } = this.#follower;
    const isIdle = this.#isLive && this.#rows.size === 0 && head.seq > this.#place.seq;
    return formatPosition(this.#gap?.place ?? (isIdle ? head : this.#place));
  }

  /** Receives a new row that matches. `turn` resolves when the subscription may return it. */
  arrived(row: Row, turn: Promise<void> | undefined): void {
    if (!this.#isLive || row.seq <= this.#queued) return this.wakeIn(turn);
    if (this.#rows.size === 0 && this.#gap === undefined) this.#moveTo(row.seq - 1);
    this.#queued = row.seq;
    if (row.key < this.#end) this.#rows.push(row);
    // A slow subscriber costs a page of memory.
    if (this.#rows.size >= PAGE) this.#isLive = false;
    this.wakeIn(turn);
  }

  /** Lets it read the index again, which has new rows or is another one. */
  readOn(): void {
    this.#isLive = false;
    this.wakeIn(Promise.resolve());
  }

  #moveTo(seq: number): void {
    const head = this.#follower?.head;
    // Stored events that come by date leave no position behind.
    if (head === undefined || this.#index !== this.#follower?.index || this.#queuedKey !== undefined) return;
    // The position may come from a process that is ahead of the follower.
    if (seq > (this.#place?.seq ?? 0)) this.#place = { epoch: head.epoch, seq, selection: this.#place?.selection };
  }

  protected take(): BusEvent | undefined {
    for (let row; !this.#isWaiting && (row = this.#nextRow()) !== undefined;) {
      const event = row.removed > 0 ? "gone" : this.#look(row);
      if (event === "later") return undefined;
      // The event stays in the queue until the gap before it has been reported.
      if (typeof event !== "string") this.#reportGap();
      if (event === "gone" && this.#isOwed) this.#addToGap(row);
      this.#rows.shift();
      this.#moveTo(row.seq);
      if (event instanceof Error) throw event;
      if (typeof event !== "string") {
        this.#isOwed = true;
        this.#last = event.id;
        return event;
      }
      if (isTurnOver()) this.#wait(yieldToEventLoop());
    }
    if (!this.#isWaiting) this.#reportGap();
    return undefined;
  }

  /** Returns the next row without taking it; `undefined` if there is none at the moment. */
  #nextRow(): Row | undefined {
    const follower = this.#follower;
    if (follower === undefined || this.#place === undefined) return undefined;
    const { index } = follower;
    if (typeof this.#limit === "number" && index !== this.#limitIndex) this.#limit = Infinity;
    try {
      if (index !== undefined && index !== this.#index) this.#resume(index, this.#place, follower);
      // Read the next page before the last row is taken. If prune overtakes the subscriber, that row is missing.
      while (index !== undefined && this.#rows.size <= 1 && !this.#isLive && this.#readPage(index, follower.head.seq)) {
        // After a pause there would be new rows to look at. Thousands of subscriptions would then never catch up.
        const isAtHead = this.#queuedKey === undefined && this.#queued >= follower.head.seq;
        if (this.#rows.size > 1 || isAtHead || !isTurnOver()) continue;
        this.#wait(yieldToEventLoop());
        return undefined;
      }
    } catch (error) {
      follower.broke(index, error);
      this.#waitToRetry();
      return undefined;
    }
    const lost = this.#lostPlace;
    this.#lostPlace = undefined;
    if (lost !== undefined) throw lost;
    if (this.#rows.size > 0) return this.#rows.first;
    this.#isOwed = true;
    if (this.#limit !== Infinity) return undefined;
    if (this.isPast) this.#findRest(follower);
    else this.#isLive = index !== undefined;
    return undefined;
  }

  /** Queues the next rows. Returns whether there may be more. */
  #readPage(index: EventIndex, head: number): boolean {
    const selection = this.#place?.selection;
    const query: Query = { filters: this.filters, upTo: head, removedAfter: selection?.upTo ?? 0, limit: PAGE };
    let rows;
    if (this.#queuedKey !== undefined) {
      rows = index.afterKey(this.#queuedKey, { ...query, upTo: this.#queued });
      const key = rows[PAGE - 1]?.key ?? LAST_KEY;
      this.#queuedKey = key < this.#end ? key : undefined;
    } else {
      const upTo = typeof this.#limit === "number" ? Math.min(head, this.#limit) : head;
      if (this.#queued >= upTo) return false;
      rows = index.afterSeq(this.#queued, { ...query, upTo });
      this.#queued = rows[PAGE - 1]?.seq ?? upTo;
    }
    for (const row of rows) {
      if (this.#isFor(row) && !isBelowFloor(selection, row.seq, row.key)) this.#rows.push(row);
    }
    return true;
  }

  #isFor({ key, topic }: Row): boolean {
    return key < this.#end && (topic === undefined || this.#matches(topic));
  }

  /**
   * Reads an event. Returns `"later"` if this process has too many open files. The clients of a server could cause
   * that.
   */
  #look({ name }: Row): ReturnType<EventFiles["read"]> | "later" | Error {
    try {
      return this.#read(name);
    } catch (error) {
      if (!isOutOfFiles(error) && error instanceof Error) return error;
      this.#waitToRetry();
      return "later";
    }
  }

  #addToGap(row: Row): void {
    this.#gap ??= { place: this.#place, last: row, topics: new Set() };
    this.#gap.last = row;
    this.#gap.topics.add(row.topic);
  }

  #reportGap(): void {
    if (this.#gap === undefined) return;
    const { last: { name }, topics } = this.#gap;
    this.#gap = undefined;
    throw new GapError(this.#bus, {
      after: this.#last,
      until: { id: name, time: timeOf(name) },
      topics: topics.has(undefined) ? undefined : [...topics].filter((topic) => topic !== undefined),
    });
  }

  /** Finds the last events when the end has come. They may have been published a moment ago. */
  async #findRest(follower: Follower): Promise<void> {
    this.#limit = "soon";
    if (this.#isLive) this.#queued = follower.head.seq;
    this.#isLive = false;
    try {
      await follower.update();
      this.#endAtHead(follower);
      this.wake();
    } catch (error) {
      this.fail(error);
    }
  }

  #endAtHead({ index, head, stall }: Follower): void {
    if (index === undefined && stall !== undefined) {
      throw new BusError(`cannot read the events in ${this.#bus}: ${stall}`);
    }
    this.#limit = head.seq;
    this.#limitIndex = index;
  }

  protected override get isDrained(): boolean {
    return this.#limit !== "soon" && this.#limit !== Infinity && !this.#isWaiting;
  }

  override get caughtUp(): boolean | undefined {
    return !this.#isWaiting && super.caughtUp;
  }

  #waitToRetry(): void {
    this.#wait(new Promise((resolve) => this.#retry = setTimeout(resolve, RETRY_MS)));
  }

  /** Looks for the next event when a promise resolves. */
  async #wait(promise: Promise<void>): Promise<void> {
    this.#isWaiting = true;
    await promise;
    this.#isWaiting = false;
    this.wake();
  }

  /** Ends the subscription with an error at once. Otherwise `next()` would first return stored events, with a gap. */
  override fail(error: unknown): void {
    this.release();
    super.fail(error);
  }

  protected release(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = this.#isWaiting = true;
    if (this.#isLive && this.#rows.size === 0 && this.#gap === undefined) this.#moveTo(this.#follower?.head.seq ?? 0);
    this.#isLive = false;
    this.#rows.clear();
    clearTimeout(this.#retry);
    this.#release();
  }
}
