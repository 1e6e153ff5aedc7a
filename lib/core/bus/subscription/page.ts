/**
 * The entries of a log, as a backend returns them: stored or live, and a page at a time.
 *
 * @module
 */
import type { GapError } from "../../event/errors.ts";
import type { BusEvent, EventKey } from "../../event/event.ts";

/** Consecutive entries of a log. */
export interface Page<Offset> {
  /** The entries, in the order of the log. */
  readonly entries: readonly Entry<Offset>[];
  /** The offset up to which the log has been searched. */
  readonly reached: Offset;
}

/** One item of a log. */
export interface Entry<Offset> {
  /** The offset after it. */
  readonly offset: Offset;
  /** `undefined` for something that another program has stored, and that is not an event. */
  readonly content: BusEvent | EventReference | GapError | undefined;
}

/** An event that `Log.load` reads, or its tombstone. Consecutive removed events are reported as one gap. */
export interface EventReference extends EventKey {
  /** `undefined` for a tombstone that stands for all topics. */
  readonly topic: string | undefined;
  /** Whether it is a tombstone. */
  readonly isRemoved: boolean;
}
