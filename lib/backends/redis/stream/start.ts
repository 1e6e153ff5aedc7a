/**
 * Finds where a subscription begins in a Redis stream.
 *
 * @module
 */
import type { GapError } from "../../../bus/errors.ts";
import { type Position, type StartPosition, startPosition } from "../../../bus/position/position.ts";
import { BEFORE_FIRST, checkEventId, idAtTime, idBefore, isAfterId, keyOfId } from "./id.ts";
import type { StreamReader } from "./reader.ts";

/** Where a subscription begins. */
export interface StreamStart {
  /** The entry before the first one to read. */
  readonly after: string;
  /** Whether the subscriber knows that entry. If so, it has missed the later entries that are gone. */
  readonly isKnown: boolean;
  /** The position, for a subscriber that resumes later. */
  readonly position: Position;
  /** Lost events, to report before all others. */
  readonly gap?: GapError;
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
 * Checks the ids in a position.
 *
 * @param from as the options of a subscription have it
 * @throws {BusError} If one of them is not the id of an event in a stream.
 */
export function checkStartPosition(from: StartPosition): void {
  const position = startPosition(from);
  if (position === undefined) return;
  for (const event of [position.after, position.gone, ...position.seen]) {
    if (event !== undefined) checkEventId(event.id);
  }
}

/**
 * Returns the start of a subscription that does not begin now.
 *
 * @param part what it reads
 * @param from as its options have it, but neither `"now"` nor `"latest"`
 */
export async function streamStart(
  part: StreamPart,
  from: Exclude<StartPosition, "now" | "latest">,
): Promise<StreamStart> {
  const { reader, isWanted } = part;
  const position = startPosition(from);
  if (position !== undefined) {
    const after = position.after?.id ?? BEFORE_FIRST;
    const last = position.seen.reduce((last, { id }) => isAfterId(id, last) ? id : last, after);
    const gap = last === after ? undefined : await reader.lossAfter(after, last, isWanted);
    return { after, isKnown: true, position, gap };
  }
  const { last, removed } = await reader.state(isWanted);
  if (typeof from === "object" && "since" in from) {
    const first = idAtTime(from.since);
    const [before] = await reader.readBack(first, 1, isWanted);
    return startAfter(idBefore(first), before?.id ?? removed);
  }
  if (typeof from === "object" && "last" in from) {
    const after = from.last === 0 ? last : await beforeLast(part, from.last);
    return startAfter(after, isAfterId(after, removed) ? after : removed);
  }
  return startAfter(BEFORE_FIRST, removed);
}

/**
 * Returns the start after an id, which need not be that of an entry.
 *
 * @param after the id
 * @param known the last known entry up to that id, even if it was removed
 */
export function startAfter(after: string, known: string): StreamStart {
  return { after, isKnown: false, position: { after: keyOfId(known), seen: [] } };
}

/** Returns the entry before the last few that match. The stream is read backwards, as far as needed. */
async function beforeLast({ reader, matches, before, isWanted }: StreamPart, count: number): Promise<string> {
  let [found, end] = [0, before];
  for (;;) {
    const entries = await reader.readBack(end, Infinity, isWanted);
    if (entries.length === 0) return end === "" ? BEFORE_FIRST : idBefore(end);
    for (const { id, event } of entries) {
      end = id;
      if (event !== undefined && matches(event.topic) && ++found === count) return idBefore(id);
    }
  }
}
