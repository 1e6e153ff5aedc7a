/**
 * The positions in a table: `EPOCH.SEQ`, and the range of a replay that is still in progress.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import type { EventTable, IdFormat, Row, TableHead } from "./event_table.ts";

/** The stored events with which a subscription begins. */
export interface ReplayRange {
  /** The last sequence number when the subscription began. Events that were removed before are not a gap. */
  readonly upTo: number;
  /** Whether the replay has only the last event of each topic. */
  readonly isLatest?: boolean;
  /** The date of its first event, as `toKeyPrefix` returns it, and the number of that event. */
  readonly floor?: { readonly time: string; readonly seq: number };
}

/** A parsed position. */
export interface Offset extends TableHead {
  readonly selection?: ReplayRange;
}

const POSITION_PATTERN =
  /^([0-9a-z]{1,12})\.(\d{1,15})(?:\.(\d{1,15})(?:\.(latest)|\.(\d{1,15})\.([\dT:,-]{23,29}))?)?$/;

/** Formats a position. */
export function formatPosition({ epoch, seq, selection }: Offset): Position {
  if (selection === undefined || seq >= selection.upTo) return `${epoch}.${seq}`;
  const { upTo, isLatest, floor } = selection;
  return `${epoch}.${seq}.${upTo}${isLatest ? ".latest" : floor === undefined ? "" : `.${floor.seq}.${floor.time}`}`;
}

/**
 * Parses a position.
 *
 * @throws {BusError} If the text is not a position.
 */
export function parsePosition(text: string, { store, example }: IdFormat): Offset {
  const [, epoch, seq, upTo, latest, floorSeq, time] = POSITION_PATTERN.exec(text) ?? [];
  if (epoch === undefined) {
    throw new BusError(
      "invalid",
      `${JSON.stringify(text)} is not the id of an event in ${store}, or a position there: ` +
        `such an id looks like ${example}`,
    );
  }
  if (upTo === undefined) return { epoch, seq: Number(seq) };
  const floor = time === undefined ? undefined : { time, seq: Number(floorSeq) };
  return { epoch, seq: Number(seq), selection: { upTo: Number(upTo), isLatest: latest !== undefined, floor } };
}

/**
 * Finds a position in a table. After a power cut or a restore, the table may have lost the last rows before it.
 *
 * @returns the same object if the table has all of them; an earlier position if it has lost some; `undefined` if it
 * does not know the epoch
 */
export function locatePosition(table: EventTable, offset: Offset): Offset | undefined {
  const { epoch, seq, selection } = offset;
  const end = table.findEpochEnd(epoch);
  if (end === undefined) return undefined;
  if (Math.max(seq, selection?.upTo ?? 0) <= end) return offset;
  return {
    epoch,
    seq: Math.min(seq, end),
    selection: selection && { ...selection, upTo: Math.min(selection.upTo, end) },
  };
}

/** Returns the rows that are not before the first event of a selection, by date. */
export function dropBelowFloor(table: EventTable, selection: ReplayRange | undefined, rows: Row[]): Row[] {
  if (selection?.floor === undefined) return rows;
  const { time, seq } = selection.floor;
  // Events of one time are ordered by key. A position cannot hold that key, since it may name a topic.
  const firstKey = table.findKey(seq);
  const floorKey = firstKey?.startsWith(time) ? firstKey : time;
  // A tombstone also stands for the earlier removals of its topic, whatever their dates.
  return rows.filter((row) => row.key >= floorKey || row.seq > selection.upTo || row.removed > 0);
}
