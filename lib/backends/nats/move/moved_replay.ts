/**
 * Resumes a subscriber of the old bus in the stream to which that has moved.
 *
 * The events come from the stream, like any others. The archive adds the tombstones of the old log, and leaves out the
 * events that a replay in progress had not selected. A position of the stream can express neither. So the subscriber
 * keeps getting positions of the old bus, until it has passed the last tombstone and the end of its replay.
 *
 * @module
 */
import type { Entry, LogQuery, LogStart, Page } from "../../../core/bus/subscription/log.ts";
import { GapError } from "../../../core/event/errors.ts";
import { RawEvent } from "../../../core/event/event.ts";
import { formatTime, systemClock } from "../../../platform/time/clock.ts";
import { DATABASE_ID_FORMAT } from "../../store/database_id.ts";
import {
  formatPosition,
  isPosition,
  locatePosition,
  type Offset as OldOffset,
  parsePosition,
} from "../../store/log.ts";
import { createOffset, type Offset } from "../event_id.ts";
import { fetchOffset } from "../stream/rollback.ts";
import type { Stream } from "../stream/stream.ts";
import type { ArchivedRow, LogIndex } from "./archive.ts";
import type { MovedLog } from "./moved_log.ts";

/** Whether a text is a position or an id of a directory or a SQLite bus. */
export function isMovedPosition(text: string): boolean {
  return isPosition(text) || DATABASE_ID_FORMAT.isId(text);
}

/** The part of one subscription that lies in the old log. */
export class MovedReplay {
  readonly #stream: Stream;
  readonly #log: MovedLog;
  readonly #query: LogQuery;
  /** The subscriber's position in the old log, and in the stream. */
  #position: OldOffset = { epoch: "0", seq: 0 };
  #offset: Offset;
  /** The rows after the position. They end where a position of the stream is sufficient. */
  #rows: AsyncIterator<ArchivedRow, undefined> | undefined;
  #nextRow: ArchivedRow | undefined;
  #endSeq = 0;
  #isSelected: (row: ArchivedRow) => boolean = () => true;

  constructor(stream: Stream, log: MovedLog, query: LogQuery) {
    this.#stream = stream;
    this.#log = log;
    this.#query = query;
    this.#offset = createOffset(stream.id, 0);
  }

  /** Finds an old position or id, as the old bus would have. */
  async locate(text: string): Promise<LogStart<Offset>> {
    const { signal } = this.#query;
    const index = await this.#log.read("index", signal);
    if (index === undefined) {
      const { first, purges } = await this.#stream.requestWithRetry(
        () => this.#stream.fetchState(),
        () => !signal.aborted,
      );
      this.#offset = { ...createOffset(this.#stream.id, first - 1), purges };
      return this.#startWithGap(text, "the positions from before the move were removed; all stored events follow");
    }
    const isId = DATABASE_ID_FORMAT.isId(text);
    const wanted = isId ? await this.#findId(text, index) : parsePosition(text, DATABASE_ID_FORMAT);
    const found = await this.#checkEpoch(wanted, index);
    await this.#seek(found ?? { ...index.head, seq: 0, selection: { upTo: index.head.seq } }, index);
    if (found === undefined) {
      return this.#startWithGap(
        text,
        "the position did not exist on the old bus before ollie move; all stored events follow",
      );
    }
    if (found !== wanted) {
      return this.#startWithGap(text, "the old bus lost its last events before the move; later stored events follow");
    }
    const snapshot = { before: this.#label(this.#offset), pages: [] };
    return { after: this.#offset, afterEventId: isId ? text : undefined, snapshot };
  }

  async #findId(id: string, { head }: LogIndex): Promise<OldOffset> {
    const { signal } = this.#query;
    const [seq] = await this.#log.findRow(id, signal) ?? [];
    return { ...head, seq: seq ?? (await this.#log.findNextSeq(id, signal) ?? head.seq + 1) - 1 };
  }

  /** Returns the result of {@linkcode locatePosition}. Most positions are from the last epoch, and need no list. */
  async #checkEpoch(position: OldOffset, { head }: LogIndex): Promise<OldOffset | undefined> {
    const ends = new Map([["0", 0], [head.epoch, head.seq]]);
    const end = ends.get(position.epoch) ??
      (await this.#log.read("epochs", this.#query.signal))?.find(([epoch]) => epoch === position.epoch)?.[1];
    return locatePosition({ findEpochEnd: () => end }, position);
  }

  async #seek({ seq, selection }: OldOffset, { head, lastTombstone }: LogIndex): Promise<void> {
    const { signal } = this.#query;
    this.#position = { epoch: head.epoch, seq, selection };
    this.#offset = await fetchOffset(this.#stream, await this.#log.findSequence(seq, signal), signal);
    this.#endSeq = Math.max(lastTombstone, selection?.upTo ?? 0);
    if (seq >= this.#endSeq) return;
    if (selection !== undefined) this.#isSelected = await this.#compileSelection(selection);
    this.#rows = this.#log.readRows(seq, signal);
    this.#nextRow = (await this.#rows.next()).value;
  }

  async #compileSelection(
    { upTo, isLatest, floor }: NonNullable<OldOffset["selection"]>,
  ): Promise<(row: ArchivedRow) => boolean> {
    const latest = isLatest ? await this.#findLatestRows(upTo) : undefined;
    const floorKey = floor && await this.#findFloorKey(floor.time, floor.seq);
    return ([seq, , id, topic, removed]) => {
      if (removed > 0 && removed <= upTo) return false;
      if (seq > upTo) return true;
      if (latest !== undefined) return latest.get(topic) === seq;
      // A tombstone also stands for the earlier removals of its topic, whatever their dates.
      return floorKey === undefined || removed > 0 || DATABASE_ID_FORMAT.toKey(id) >= floorKey;
    };
  }

  /** Returns the number of the row that was the latest of each topic at a number, if it lies after the position. */
  async #findLatestRows(upTo: number): Promise<Map<string | null, number>> {
    const latest = new Map<string | null, number>();
    for await (const [seq, , , topic, removed, late] of this.#log.readRows(this.#position.seq, this.#query.signal)) {
      if (seq > upTo) break;
      if (!late && (removed === 0 || removed > upTo)) latest.set(topic, seq);
    }
    return latest;
  }

  /** Returns the key of the first event of a replay by date. Events of one time are ordered by their keys. */
  async #findFloorKey(time: string, floorSeq: number): Promise<string> {
    if (floorSeq === 0) return time;
    const [seq, , id = ""] = (await this.#log.readRows(floorSeq - 1, this.#query.signal).next()).value ?? [];
    const key = DATABASE_ID_FORMAT.toKey(id);
    return seq === floorSeq && key.startsWith(time) ? key : time;
  }

  #startWithGap(text: string, reason: string): LogStart<Offset> {
    const { address } = this.#stream.connection;
    const gap = new GapError(address, {
      after: undefined,
      until: { id: "", time: formatTime(systemClock()) },
      reason: `cannot resume at ${JSON.stringify(text)}: ${reason}, and some may be repeats`,
    });
    const offset = this.#label(this.#offset);
    const pages = [{ entries: [{ offset, content: gap }], reached: offset }];
    return { after: this.#offset, snapshot: { before: { ...offset, movedPosition: text }, pages } };
  }

  /** Converts the pages of the subscription's first scan, which covers all moved events that it wants. */
  async *translate(pages: AsyncIterable<Page<Offset>>): AsyncGenerator<Page<Offset>> {
    for await (const page of pages) yield this.#nextRow === undefined ? page : await this.#translatePage(page);
    if (this.#nextRow === undefined) return;
    // A tombstone beyond the end of a scan may stand for earlier events.
    const entries = await this.#passRows(Infinity);
    yield { entries, reached: this.#offset };
  }

  async #translatePage(page: Page<Offset>): Promise<Page<Offset>> {
    let entries: Entry<Offset>[] = [];
    for (const { offset, content } of page.entries) {
      const isEvent = content instanceof RawEvent;
      const tombstones = await this.#passRows(isEvent ? offset.passed - 1 : offset.passed);
      // A gap of the stream includes those of the old log.
      if (tombstones.length > 0 && !(content instanceof GapError)) entries = entries.concat(tombstones);
      const [, sequence, , , removed] = this.#nextRow ?? [];
      const isWanted = !isEvent || sequence !== offset.passed || removed !== 0 || await this.#takeRow();
      this.#offset = offset;
      entries.push({ offset: this.#label(offset), content: isWanted ? content : undefined });
    }
    entries = entries.concat(await this.#passRows(page.reached.passed));
    this.#offset = page.reached;
    return { entries, reached: this.#label(page.reached) };
  }

  /** Moves the position past the rows up to a sequence of the stream. Returns the subscriber's tombstones. */
  async #passRows(lastSequence: number): Promise<Entry<Offset>[]> {
    const tombstones: Entry<Offset>[] = [];
    while (this.#nextRow !== undefined && this.#nextRow[1] <= lastSequence) {
      const [, , id, topic, removed] = this.#nextRow;
      const isSelected = await this.#takeRow();
      if (!isSelected || removed === 0 || (topic !== null && !this.#query.matches(topic))) continue;
      const content = { id, time: DATABASE_ID_FORMAT.parseTime(id), topic: topic ?? undefined, isRemoved: true };
      tombstones.push({ offset: this.#label(this.#offset), content });
    }
    return tombstones;
  }

  /** Moves the position past the next row. Returns whether the subscriber's replay has selected it. */
  async #takeRow(): Promise<boolean> {
    const row = this.#nextRow;
    if (row === undefined) return false;
    const [seq] = row;
    this.#position = { ...this.#position, seq };
    this.#nextRow = seq < this.#endSeq ? (await this.#rows?.next())?.value : undefined;
    return this.#isSelected(row);
  }

  /** Gives an offset the position in the old log, as long as the subscriber needs that. */
  #label(offset: Offset): Offset {
    return this.#nextRow === undefined ? offset : { ...offset, movedPosition: formatPosition(this.#position) };
  }
}
