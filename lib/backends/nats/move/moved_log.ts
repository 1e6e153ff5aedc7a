/**
 * The log of the bus that has moved into a stream, as its archive describes it. It finds the old positions, ids and
 * times among the sequences of the stream, also after the stream has removed the events.
 *
 * @module
 */
import type { Entry } from "../../../core/bus/subscription/log.ts";
import { RawEvent } from "../../../core/event/event.ts";
import { toErrorCode } from "../../../platform/errors/bus_error.ts";
import { BoundedMap } from "../../../platform/runtime/bounded_map.ts";
import { DATABASE_ID_FORMAT } from "../../store/database_id.ts";
import type { Offset } from "../event_id.ts";
import { fetchStoredEvent } from "../message.ts";
import type { Stream } from "../stream/stream.ts";
import { type ArchivedRow, type Documents, MoveArchive } from "./archive.ts";
import type { MoveEnd } from "./mark.ts";

/** Number of documents that stay in memory. The clients of a hub resume together, mostly near the end of the log. */
const MAX_CACHED_DOCUMENTS = 16;

/** The old log of one bus. A signal ends the retries of a method. */
export class MovedLog {
  readonly end: MoveEnd;
  readonly #stream: Stream;
  readonly #archive: MoveArchive;
  /** The documents by name, the last used one last. */
  readonly #cache = new BoundedMap<string, Promise<unknown>>(MAX_CACHED_DOCUMENTS);

  constructor(stream: Stream, end: MoveEnd) {
    this.end = end;
    this.#stream = stream;
    this.#archive = new MoveArchive(stream);
  }

  /**
   * Returns a document; `undefined` if an operator has removed the archive.
   *
   * @throws {BusError} If the server refuses the request.
   */
  read<Name extends keyof Documents>(name: Name, signal?: AbortSignal): Promise<Documents[Name] | undefined> {
    const readCached = () => {
      // The name of a document decides its type.
      const reading = this.#cache.get(name) as Promise<Documents[Name] | undefined> ?? this.#archive.read(name);
      this.#cache.set(name, reading);
      reading.catch(() => this.#cache.delete(name));
      return reading;
    };
    return this.#stream.requestWithRetry(readCached, () => signal?.aborted === false);
  }

  /** Reads the rows after a number of the old log. */
  async *readRows(afterSeq: number, signal: AbortSignal): AsyncGenerator<ArchivedRow, undefined> {
    for (const [at, { lastSeq }] of (await this.read("index", signal))?.pages.entries() ?? []) {
      if (lastSeq > afterSeq) yield* (await this.read(`page-${at}`, signal))?.filter(([seq]) => seq > afterSeq) ?? [];
    }
  }

  /** Returns the sequence of the stream up to which a subscriber at a number of the old log has had the events. */
  async findSequence(seq: number, signal: AbortSignal): Promise<number> {
    const pages = (await this.read("index", signal))?.pages ?? [];
    const at = pages.findIndex(({ lastSeq }) => lastSeq > seq);
    if (at < 0) return this.end.last;
    const [, sequence] = (await this.read(`page-${at}`, signal))?.findLast(([rowSeq]) => rowSeq <= seq) ?? [];
    return sequence ?? pages[at].after;
  }

  /** Returns the row of an old id, also if it is a tombstone. */
  async findRow(id: string, signal?: AbortSignal): Promise<ArchivedRow | undefined> {
    if (!DATABASE_ID_FORMAT.isId(id)) return undefined;
    const key = DATABASE_ID_FORMAT.toKey(id);
    const pages = (await this.read("index", signal))?.pages ?? [];
    for (let at = pages.length - 1; at >= 0; at--) {
      if (key < pages[at].minKey || key > pages[at].maxKey) continue;
      const row = (await this.read(`page-${at}`, signal))?.findLast(([, , rowId]) => rowId === id);
      if (row !== undefined) return row;
    }
  }

  /** Returns the sequence in the stream of the event with an old id, if that has moved. */
  async findMovedEvent(id: string): Promise<number | undefined> {
    const [, sequence, , , removed] = await this.findRow(id) ?? [];
    return removed === 0 ? sequence : undefined;
  }

  /** Returns the number of the first row that is dated after an old id, which the old log may have forgotten. */
  async findNextSeq(id: string, signal: AbortSignal): Promise<number | undefined> {
    const key = DATABASE_ID_FORMAT.toKey(id);
    const at = (await this.read("index", signal))?.pages.findIndex(({ maxKey }) => maxKey > key) ?? -1;
    const rows = at < 0 ? undefined : await this.read(`page-${at}`, signal);
    return rows?.find(([, , rowId]) => DATABASE_ID_FORMAT.toKey(rowId) > key)?.[0];
  }

  /** Returns the sequence of the stream that ends the events before an old id; `undefined` for any other text. */
  async findSequenceBefore(id: string, signal: AbortSignal): Promise<number | undefined> {
    if (!DATABASE_ID_FORMAT.isId(id)) return undefined;
    const seq = (await this.findRow(id, signal))?.[0] ?? await this.findNextSeq(id, signal) ?? Infinity;
    return await this.findSequence(seq - 1, signal);
  }

  // NATS searches by the time when it stored an event, which for a moved event is the time of the move.

  /** Returns a sequence up to which all moved events are dated before a time. */
  async findStart(since: string, signal: AbortSignal): Promise<number> {
    const key = DATABASE_ID_FORMAT.toKeyPrefix(since);
    if (key > this.end.maxKey) return this.end.last;
    return (await this.#readIfPermitted("index", signal))?.pages.find(({ maxKey }) => maxKey >= key)?.after ?? 0;
  }

  /** Returns a sequence after which no moved event is dated before a time. */
  async findEnd(before: string, signal: AbortSignal): Promise<number> {
    const key = DATABASE_ID_FORMAT.toKeyPrefix(before);
    const index = await this.#readIfPermitted("index", signal);
    return index === undefined ? this.end.last : index.pages.findLast(({ minKey }) => minKey < key)?.last ?? 0;
  }

  /** Replaces the last event of a topic with its newest one by date, which the old bus took for the latest. */
  async selectNewest(entries: readonly Entry<Offset>[], signal: AbortSignal): Promise<readonly Entry<Offset>[]> {
    if (!this.end.hasLateEvents) return entries;
    const stream = this.#stream;
    const newestByLast = new Map(await this.#readIfPermitted("newest", signal));
    return await Promise.all(entries.map(async ({ offset, content }) => {
      const seq = content instanceof RawEvent ? newestByLast.get(offset.sequence) : undefined;
      if (seq === undefined) return { offset, content };
      const fetchNewest = () => stream.withReadSlot(() => fetchStoredEvent(stream, { seq }));
      return { offset, content: await stream.requestWithRetry(fetchNewest, () => !signal.aborted) };
    }));
  }

  /** Reads a document for a query that any subscriber may make. */
  async #readIfPermitted<Name extends keyof Documents>(name: Name, signal: AbortSignal) {
    try {
      return await this.read(name, signal);
    } catch (error) {
      if (toErrorCode(error) !== "forbidden") throw error;
    }
  }
}
