/**
 * Finds where a subscription begins in a Redis stream.
 *
 * @module
 */
import type { Position, StartPosition } from "../../../bus/position/position.ts";
import { BEFORE_FIRST, idAtTime, idBefore, isAfterId } from "./id.ts";
import type { StreamReader } from "./reader.ts";

/** Where a subscription begins. */
export interface StreamStart {
  /** The entry before the first one to read. */
  readonly after: string;
  /** Whether the subscriber knows that entry. If so, it has missed the later entries that are gone. */
  readonly isKnown: boolean;
  /** The last entry up to that one, even if it was removed. An id that no entry ever had would count as a lost one. */
  readonly position: Position;
}

/** The entries that the subscription reads. */
export interface StreamPart {
  readonly reader: StreamReader;
  readonly matches: (topic: string) => boolean;
  /** The entry after the last one to read; empty if there is no end. */
  readonly before: string;
  /** Whether the subscription has not ended. */
  readonly isWanted: () => boolean;
}

/**
 * Returns the start of a subscription that does not begin now.
 *
 * @param part what it reads
 * @param from as its options have it, if that is a place in the stream
 */
export async function streamStart(
  part: StreamPart,
  from: Exclude<StartPosition, "now" | "latest" | "retained">,
): Promise<StreamStart> {
  const { reader, isWanted } = part;
  if (typeof from === "object" && "after" in from) return { after: from.after, isKnown: true, position: from.after };
  const { last, removed, first } = await reader.state(isWanted);
  // Another program may have removed an entry from the middle of the stream.
  const beforeAll = first !== "" && isAfterId(removed, first) ? BEFORE_FIRST : removed;
  if (from === "start") return { after: BEFORE_FIRST, isKnown: false, position: beforeAll };
  if ("last" in from && from.last === 0) return { after: last, isKnown: false, position: last };
  const wanted = "since" in from ? idAtTime(from.since) : await firstOfLast(part, from.last);
  if (wanted === "") return { after: BEFORE_FIRST, isKnown: false, position: beforeAll };
  const [before] = await reader.readBack(wanted, 1, isWanted);
  return { after: idBefore(wanted), isKnown: false, position: before?.id ?? beforeAll };
}

/**
 * Returns the first of the last few entries that match; an empty text if the stream is empty. The stream is read
 * backwards, as far as needed.
 */
async function firstOfLast({ reader, matches, before, isWanted }: StreamPart, count: number): Promise<string> {
  let [found, end] = [0, before];
  for (;;) {
    const entries = await reader.readBack(end, Infinity, isWanted);
    if (entries.length === 0) return end;
    for (const { id, event } of entries) {
      end = id;
      if (event !== undefined && matches(event.topic) && ++found === count) return id;
    }
  }
}
