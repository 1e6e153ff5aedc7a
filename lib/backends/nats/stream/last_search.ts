/**
 * Finds the last few events of some filters. JetStream cannot read backwards, but a new consumer reports how many
 * events follow its start. So the search narrows a range by counts, and reads only the headers of that range.
 *
 * @module
 */
import type { RawEvent } from "../../../core/event/event.ts";
import { parseEventId } from "../event_id.ts";
import type { StreamReplay } from "./replay.ts";

/** Number of headers that cost about as much to read as a few counts. */
const CHEAP_HEADERS = 256;

/** Factor by which a range grows while it has too few events. */
const GROWTH = 4;

/** The events among which to search. */
export interface LastSearch {
  /** The sequence before the first stored event. */
  readonly floor: number;
  /** The last sequence to search. */
  readonly last: number;
  /** The last sequence of the stream. */
  readonly head: number;
  /** Replays the headers after a sequence. Its subjects may match more events than are counted, but not fewer. */
  replayAfter(after: number): StreamReplay;
  isCounted(event: RawEvent): boolean;
}

/** Returns the sequence before the last `count` events; the floor if there are fewer. */
export async function findSequenceBeforeLast(search: LastSearch, count: number): Promise<number> {
  for (let [end, missing, wanted] = [search.last, count, count]; end > search.floor;) {
    const { after, sequences } = await readRangeBefore(search, end, wanted);
    if (sequences.length >= missing) return sequences[sequences.length - missing] - 1;
    [end, missing, wanted] = [after, missing - sequences.length, Math.max(CHEAP_HEADERS, GROWTH * wanted)];
  }
  return search.floor;
}

/** Reads a range up to a sequence that has about as many messages as wanted. Returns its counted events. */
async function readRangeBefore(search: LastSearch, end: number, wanted: number) {
  const needed = wanted + (end < search.head ? await countAfter(search, end) : 0);
  /** The starts after which enough events follow, and too few. */
  let [enough, tooFew]: [number | undefined, number] = [undefined, end];
  for (let after = Math.max(search.floor, end - Math.max(CHEAP_HEADERS, wanted));;) {
    using replay = search.replayAfter(after);
    const surplus = await replay.countPending() - needed;
    if (surplus < 0 ? after === (enough ?? search.floor) : Math.min(surplus, tooFew - after) <= CHEAP_HEADERS) {
      const sequences: number[] = [];
      for await (const events of replay.readEvents(end)) {
        sequences.push(...events.filter(search.isCounted).map(({ id }) => parseEventId(id).sequence));
      }
      return { after, sequences };
    }
    if (surplus < 0) tooFew = after;
    // Each event of the surplus has a sequence of its own.
    else enough = Math.min(after + surplus, tooFew - 1);
    if (enough === undefined) after = Math.max(search.floor, end - GROWTH * (end - after));
    // If the range is dense, its new start is nearly exact. Otherwise halve it.
    else if (tooFew - enough <= Math.max(CHEAP_HEADERS, surplus)) after = enough;
    else after = Math.floor((enough + tooFew) / 2);
  }
}

async function countAfter(search: LastSearch, after: number): Promise<number> {
  using replay = search.replayAfter(after);
  return await replay.countPending();
}
