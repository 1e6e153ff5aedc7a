/**
 * The positions in a table: `EPOCH.SEQ`, and the range of a replay that is still in progress.
 *
 * @module
 */
import type { Position } from "../bus/position/position.ts";
import { BusError } from "../errors/bus_error.ts";
import type { EventTable, IdFormat, TableHead } from "./event_table.ts";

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

/** Whether an event is before the first one of a selection. */
export function isBelowFloor(selection: ReplayRange | undefined, seq: number, key: string): boolean {
  if (selection?.floor === undefined || seq > selection.upTo) return false;
  const { floor } = selection;
  return key < floor.time || (key.startsWith(floor.time) && seq < floor.seq);
}
