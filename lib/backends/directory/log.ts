/**
 * A directory as a log: the rows of its index, in the order of their sequence numbers. An event is read from its file
 * when the subscriber asks for it.
 *
 * @module
 */
import { GapError } from "../../bus/errors.ts";
import { formatTime, systemClock } from "../../bus/event/time.ts";
import type { Position } from "../../bus/position/position.ts";
import type { Log, LogQuery, Start } from "../../bus/subscription/log.ts";
import type { Page } from "../../bus/subscription/page.ts";
import type { Tails } from "../../bus/subscription/tail.ts";
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { isOutOfFiles } from "../../internal/errors.ts";
import type { EventFiles } from "./event_files.ts";
import { PAGE } from "./follower.ts";
import { type EventIndex, findFutureKey, type Row } from "./index/event_index.ts";
import {
  formatPosition,
  isBelowFloor,
  locatePosition,
  type Offset,
  parsePosition,
  type Selection,
} from "./index/position.ts";
import { isEventName, keyBefore, keyOf, timeOf } from "./name.ts";
import { type DirectoryReader, toEntry } from "./reader.ts";

/** A text that comes after all keys. */
const LAST_KEY = "~";

/** Options of a {@linkcode DirectoryLog}. */
export interface DirectoryLogOptions {
  /** It has been updated for the query. */
  readonly reader: DirectoryReader;
  readonly read: EventFiles["read"];
  /** Whether the subscriber needs positions. Otherwise, its stored events come by date. */
  readonly isResumable: boolean;
  /** Returns the first event that the subscriber's own bus has published since the call of `subscribe`. */
  firstPublished(): string | undefined;
}

/** The log of a directory, for one subscription. */
export class DirectoryLog implements Log<Offset> {
  readonly name: string;
  readonly tails: Tails<Offset>;
  readonly #query: LogQuery;
  readonly #options: DirectoryLogOptions;
  readonly #reader: DirectoryReader;
  /** The key from which on the subscriber wants no events. */
  readonly #endKey: string;

  constructor(query: LogQuery, options: DirectoryLogOptions) {
    this.#query = query;
    this.#options = options;
    this.#reader = options.reader;
    this.name = options.reader.bus;
    this.tails = options.reader.tails;
    this.#endKey = query.before === undefined ? LAST_KEY : keyBefore(query.before);
  }

  compare(a: Offset, b: Offset): number {
    return a.seq - b.seq;
  }

  format(offset: Offset): Position | undefined {
    return this.#options.isResumable ? formatPosition(offset) : undefined;
  }

  async head(): Promise<Offset> {
    // An update may list the directory, and a query without live events has had one a moment ago.
    if (this.#query.isLive) await this.#reader.follower.update();
    this.#reader.checkIndex();
    return this.#reader.follower.head;
  }

  load(id: string): ReturnType<EventFiles["read"]> | "later" {
    try {
      return this.#options.read(id);
    } catch (error) {
      // The clients of a server can cause this, and it must not cost other clients an event.
      if (isOutOfFiles(error)) return "later";
      throw error;
    }
  }

  // Where a subscription begins.

  async locate(head: Offset): Promise<Start<Offset>> {
    // Thousands of subscriptions may have waited for the same update.
    if (isTurnOver()) await yieldToEventLoop();
    const { from } = this.#query;
    const after = typeof from === "object" && "after" in from ? from.after : undefined;
    if (after !== undefined && !isEventName(after)) return { after: parsePosition(after) };
    const start = await this.#reader.read(this.#query, (index) => this.#findStart(index, this.#reader.follower.head));
    return { ...start ?? { after: head }, afterEventId: after };
  }

  async #findStart(index: EventIndex, head: Offset): Promise<Start<Offset>> {
    const { from } = this.#query;
    const { epoch, seq: upTo } = head;
    const startAt = (seq = upTo + 1, selection?: Selection) => ({ after: { epoch, seq: seq - 1, selection } });
    if (from === "now") {
      return startAt(Math.min(upTo + 1, index.seqOf(this.#options.firstPublished() ?? "") ?? Infinity));
    }
    if (from === "latest" && this.#options.isResumable) return startAt(1, { upTo, isLatest: true });
    if (from === "latest" || from === "retained") {
      const rows = await this.#findLatest(index, upTo, from === "latest" ? "all" : "retained");
      return { after: head, snapshot: { pages: [toUnpositionedPage(rows.sort((a, b) => a.key < b.key ? -1 : 1))] } };
    }
    if (from === "start") return this.#startAtDate(index, head, undefined);
    if ("since" in from) return this.#startAtDate(index, head, { time: keyBefore(from.since), seq: 0 });
    if ("after" in from) {
      const seq = index.seqOf(from.after);
      // The number of an event is forgotten some time after its removal. Then its date has to do.
      return startAt(seq === undefined ? index.firstAfter(keyOf(from.after)) : seq + 1);
    }
    if (from.last === 0) return { after: head };
    const newest = this.#endKey === LAST_KEY ? await this.#findFirstOfLast(index, 1, upTo, "date") : undefined;
    if (newest !== undefined && newest.key > findFutureKey(index.bus)) {
      // An event that is dated in the future would stay among the last ones for ever.
      return startAt((await this.#findFirstOfLast(index, from.last, upTo, "arrival"))?.seq ?? 1, { upTo });
    }
    const first = await this.#findFirstOfLast(index, from.last, upTo, "date");
    return this.#startAtDate(index, head, first && { time: keyBefore(timeOf(first.name)), seq: first.seq });
  }

  /** Begins with the stored events from a date on, or with all. */
  #startAtDate(index: EventIndex, head: Offset, floor: Selection["floor"]): Start<Offset> {
    const selection = { upTo: head.seq, floor };
    if (!this.#options.isResumable) return { after: head, snapshot: { pages: this.#readByDate(head, selection) } };
    const first = floor === undefined ? 1 : index.firstAfter(floor.time) ?? head.seq + 1;
    return { after: { epoch: head.epoch, seq: first - 1, selection } };
  }

  /** Returns the first of the last few events; `undefined` if there are fewer. */
  async #findFirstOfLast(index: EventIndex, count: number, upTo: number, order: "date" | "arrival") {
    const { filters, signal } = this.#query;
    const query = { filters, upTo, removedAfter: Number.MAX_SAFE_INTEGER };
    for (
      let before = { key: this.#endKey, seq: upTo + 1 }, found = 0, limit = Math.min(count, PAGE);
      !signal.aborted;
    ) {
      const rows = order === "date"
        ? index.beforeKey(before.key, { ...query, limit })
        : index.beforeSeq(before.seq, { ...query, limit });
      for (const row of rows) if (this.#matches(row) && ++found === count) return row;
      if (rows.length < limit) break;
      [before, limit] = [rows[limit - 1], PAGE];
      if (isTurnOver()) await yieldToEventLoop();
    }
  }

  /** Returns the newest stored event of each topic, or the newest retained one, in no order. */
  async #findLatest(index: EventIndex, upTo: number, among: "all" | "retained"): Promise<Row[]> {
    const latest: Row[] = [];
    for (const rows of index.latest({ filters: this.#query.filters, upTo, limit: PAGE }, among)) {
      // An empty event clears the retained one.
      for (const row of rows) if (this.#matches(row) && (among === "all" || row.bytes > 0)) latest.push(row);
      if (isTurnOver()) await yieldToEventLoop();
    }
    return latest;
  }

  #matches({ topic }: Row): boolean {
    return topic === undefined || this.#query.matches(topic);
  }

  // Reading.

  /** Reads stored events by date, as the shell pair does. If the index is replaced, the scan after this repeats all. */
  async *#readByDate(head: Offset, selection: Selection): AsyncGenerator<Page<undefined>> {
    const { filters } = this.#query;
    for (let key = selection.floor?.time ?? ""; key < this.#endKey;) {
      const rows = await this.#reader.read(this.#query, (index) => {
        const upTo = locatePosition(index, head)?.seq ?? 0;
        return index.afterKey(key, { filters, upTo, removedAfter: upTo, limit: PAGE });
      }) ?? [];
      yield toUnpositionedPage(rows.filter((row) => !isBelowFloor(selection, row.seq, row.key)));
      key = rows[PAGE - 1]?.key ?? LAST_KEY;
      if (isTurnOver()) await yieldToEventLoop();
    }
  }

  async *scan(after: Offset, end: Offset): AsyncGenerator<Page<Offset>> {
    for (;;) {
      const page = await this.#reader.read(this.#query, (index) => {
        if (locatePosition(index, end) !== end) end = this.#reader.follower.head;
        const found = locatePosition(index, after);
        if (found !== after) return this.#reportLostOffset(found);
        const { seq, selection } = after;
        if (selection?.isLatest && seq < selection.upTo) return this.#readLatest(index, after, selection.upTo);
        return seq < end.seq ? this.#readRange(index, after, end) : undefined;
      });
      if (page === undefined) return;
      yield page;
      after = page.reached;
      if (isTurnOver()) await yieldToEventLoop();
    }
  }

  #readRange(index: EventIndex, { seq, selection }: Offset, { epoch, seq: upTo }: Offset): Page<Offset> {
    const { filters } = this.#query;
    const rows = index.afterSeq(seq, { filters, upTo, removedAfter: selection?.upTo ?? 0, limit: PAGE });
    const selected = rows.filter((row) => !isBelowFloor(selection, row.seq, row.key));
    return {
      entries: selected.map((row) => toEntry(row, { epoch, seq: row.seq, selection })),
      reached: { epoch, seq: rows[PAGE - 1]?.seq ?? upTo, selection },
    };
  }

  /** Reads the rest of the events that were the latest at a number. One that was removed since has its tombstone. */
  async #readLatest(index: EventIndex, after: Offset, upTo: number): Promise<Page<Offset>> {
    const stored = await this.#findLatest(index, upTo, "all");
    const newest = new Map(stored.map(({ topic, key }) => [topic, key]));
    const removed = index.findRemovedSince(upTo).filter(({ topic, key }) => key > (newest.get(topic) ?? ""));
    const rows = [...stored, ...removed].filter(({ seq }) => seq > after.seq).sort((a, b) => a.seq - b.seq);
    return { entries: rows.map((row) => toEntry(row, { ...after, seq: row.seq })), reached: { ...after, seq: upTo } };
  }

  /**
   * Returns the gap for an offset that the index cannot vouch for.
   *
   * @param found the last offset before it that the index has, if it knows the epoch
   */
  #reportLostOffset(found: Offset | undefined): Page<Offset> {
    const { epoch, seq: upTo } = this.#reader.follower.head;
    const offset = found ?? { epoch, seq: 0, selection: { upTo } };
    const gap = new GapError(this.name, { after: undefined, until: { id: "", time: formatTime(systemClock()) } });
    gap.message = found === undefined
      ? `${this.name}: its index does not know the subscriber's position, since it is new or from a backup; ` +
        "all stored events follow, some may be repeats, and removed ones are not reported"
      : `${this.name}: its index has lost its last entries, by a power cut or a restore; ` +
        "the stored ones of these events follow, and some may be repeats";
    return { entries: [{ offset, content: gap }], reached: offset };
  }
}

function toUnpositionedPage(rows: readonly Row[]): Page<undefined> {
  return { entries: rows.map((row) => toEntry(row, undefined)), reached: undefined };
}
