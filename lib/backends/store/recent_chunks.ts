/**
 * Keeps the lists of a log's last chunks in memory. After a restart of a server, each client searches those chunks for
 * its own topics. With the lists, it pays for its own events, and not for those of all others.
 *
 * A committed row never changes its list. So the lists stay right as long as the log keeps its history, except that
 * some of their events may have been removed.
 *
 * @module
 */
import { CorruptDatabaseError } from "../../platform/sqlite/sqlite.ts";

/** Sequence numbers in a chunk. With fewer, a query reads more summaries; with more, it scans a longer tail. */
export const CHUNK_SIZE = 4096;

/** Maximum number of chunks in memory. Each takes 48 KB. */
const MAX_RECENT_CHUNKS = 32;

/** Rows that searches read in a chunk before its lists are kept. So a single query never pays for building them. */
const MIN_SEARCHED_ROWS = 4 * CHUNK_SIZE;

/** The events of a range of numbers, as lists. */
export interface EventLists {
  /** The number before the range. */
  readonly after: number;
  /** The id of each list. */
  readonly lists: Float64Array;
  /** The number of events in each list. */
  readonly counts: Uint16Array;
  /** The numbers of the events minus `after`: list by list, and rising within each. */
  readonly places: Uint16Array;
}

/** The lists of one chunk, as a hash table with chains. Its size is the same for any number of topics. */
export class ChunkLists {
  /** The last number that has been read into the lists. */
  upTo: number;
  /** Number of events in the lists. */
  events = 0;
  readonly #after: number;
  /** The last event of each bucket, as its number minus `#after`; 0 ends a chain. */
  readonly #buckets = new Uint16Array(CHUNK_SIZE);
  /** For each event, the one before it in its bucket, and the id of its list. */
  readonly #previous = new Uint16Array(CHUNK_SIZE + 1);
  readonly #listIds = new Float64Array(CHUNK_SIZE + 1);

  /** @param after the number before the chunk */
  constructor(after: number) {
    this.#after = this.upTo = after;
  }

  /**
   * Adds the events that follow those in the lists, up to a number. `undefined` stands for none.
   *
   * @throws {CorruptDatabaseError} If an event is outside of the chunk, or is in the lists already.
   */
  add(events: EventLists | undefined, upTo: number): void {
    this.upTo = upTo;
    if (events === undefined) return;
    const { after, lists, counts, places } = events;
    for (let list = 0, at = 0; list < lists.length; list++) {
      const bucket = findBucket(lists[list]);
      for (const end = at + counts[list]; at < end; at++) {
        const place = after + places[at] - this.#after;
        // A place that comes twice would close a chain to a loop.
        if (this.#listIds[place] !== 0 || lists[list] === 0) {
          throw new CorruptDatabaseError("a summary of its events is invalid");
        }
        this.#listIds[place] = lists[list];
        this.#previous[place] = this.#buckets[bucket];
        this.#buckets[bucket] = place;
      }
    }
    this.events += places.length;
  }

  /** Returns the numbers of a list within a range, ascending. */
  find(list: number, after: number, upTo: number): number[] {
    const seqs: number[] = [];
    for (let place = this.#buckets[findBucket(list)]; place > 0; place = this.#previous[place]) {
      const seq = this.#after + place;
      if (this.#listIds[place] === list && seq > after && seq <= upTo) seqs.push(seq);
    }
    return seqs.reverse();
  }
}

function findBucket(list: number): number {
  return list & (CHUNK_SIZE - 1);
}

/** The lists of the last chunks that searches read often. Each chunk is named by the number before it. */
export class RecentChunks {
  /** The lists of each chunk, or the rows that searches have read in it so far. */
  readonly #chunks = new Map<number, ChunkLists | number>();
  #oldest = 0;

  /** The first chunk that has lists; a number after all chunks if none has. */
  get firstListed(): number {
    let first = Number.MAX_SAFE_INTEGER;
    for (const [after, chunk] of this.#chunks) if (chunk instanceof ChunkLists) first = Math.min(first, after);
    return first;
  }

  /** Drops the chunks that are too far before the last one. */
  dropOldChunks(lastChunk: number): void {
    this.#oldest = lastChunk - (MAX_RECENT_CHUNKS - 1) * CHUNK_SIZE;
    for (const after of this.#chunks.keys()) if (after < this.#oldest) this.#chunks.delete(after);
  }

  /**
   * Returns the lists of a chunk for a search, which must bring them up to date.
   *
   * @param rows the rows that the search would read without them
   * @returns `undefined` if the chunk is too old, or has not been searched enough
   */
  requestLists(after: number, rows: number): ChunkLists | undefined {
    if (after < this.#oldest) return undefined;
    const chunk = this.#chunks.get(after) ?? 0;
    if (chunk instanceof ChunkLists) return chunk;
    if (chunk >= MIN_SEARCHED_ROWS) return this.resetLists(after);
    this.#chunks.set(after, chunk + rows);
    return undefined;
  }

  /** Replaces the lists of a chunk with empty ones. */
  resetLists(after: number): ChunkLists {
    const chunk = new ChunkLists(after);
    this.#chunks.set(after, chunk);
    return chunk;
  }
}
