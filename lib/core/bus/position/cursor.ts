/**
 * A cursor: which events a subscriber has handled, so that its next run resumes where this one stopped. It holds the
 * position up to which all events are handled, and the later events that were acknowledged out of order.
 *
 * The position says nothing of the events that the subscriber's filters have skipped. A cursor also holds the filters.
 *
 * A cursor numbers the events that it passes. A bus returns them in the same order in each run, and only removes some.
 * So the number of an event never grows. Once the position has reached that number, the cursor forgets the event, even
 * if the event was removed and never came again.
 *
 * @module
 */
import type { EventKey } from "../../event/event.ts";
import type { Position } from "./position.ts";

/** A position up to which all events are handled. */
export interface PositionRecord {
  readonly position: Position;
  /** The number of the last event before the position. */
  readonly number: number;
}

/** An event that was acknowledged before an earlier one. */
export interface EventRecord extends EventKey {
  readonly number: number;
}

/** The filters whose events up to the position are all handled. */
export interface FiltersRecord {
  readonly filters: readonly string[];
}

/** A change of a cursor, stored as one JSON object. The first record of a cursor is a position. */
export type CursorRecord = PositionRecord | FiltersRecord | EventRecord;

/** Remembers which events have been handled. */
export interface Cursor extends Disposable {
  /** The cursor's state, with all records so far applied. */
  readonly state: CursorState;

  /**
   * Adds a record to the state, and stores it.
   *
   * @throws {BusError} If the cursor cannot be written. The next call also stores this record.
   */
  record(record: CursorRecord): void | Promise<void>;
}

/** The content of a cursor, independent of where it is stored. */
export class CursorState {
  #committed: PositionRecord | undefined;
  #filters: FiltersRecord | undefined;
  readonly #ackedOutOfOrder = new Map<string, EventRecord>();

  /** The position where a subscription resumes; `undefined` if the cursor is new. */
  get committed(): PositionRecord | undefined {
    return this.#committed;
  }

  /** The filters of the last run; `undefined` if the cursor has recorded none. */
  get filters(): readonly string[] | undefined {
    return this.#filters?.filters;
  }

  /** Whether an event after the position has been handled. */
  has({ id, time }: EventKey): boolean {
    // After a power cut, NATS gives the ids of lost events to new ones.
    return this.#ackedOutOfOrder.get(id)?.time === time;
  }

  /** Applies a record. */
  add(record: CursorRecord): void {
    if ("position" in record) this.#committed = record;
    else if ("filters" in record) this.#filters = record;
    else this.#ackedOutOfOrder.set(record.id, record);
  }

  /** Forgets the events that the position has passed. Returns the records that are still needed. */
  compact(): CursorRecord[] {
    if (this.#committed === undefined) return [];
    for (const { id, number } of this.#ackedOutOfOrder.values()) {
      if (number <= this.#committed.number) this.#ackedOutOfOrder.delete(id);
    }
    return [this.#committed, ...this.#filters === undefined ? [] : [this.#filters], ...this.#ackedOutOfOrder.values()];
  }
}
