/**
 * A Redis stream as a log. An offset is the id of an entry that the stream has or once had. Any other id would count as
 * a lost entry.
 *
 * @module
 */
import type { Position } from "../../../core/bus/position/position.ts";
import {
  emptyOnRelease,
  type Entry,
  type Log,
  type LogQuery,
  type LogStart,
  type Page,
} from "../../../core/bus/subscription/log.ts";
import type { TailListener, Tails } from "../../../core/bus/subscription/tail.ts";
import type { RedisServer } from "../redis_server.ts";
import { AFTER_LAST, BEFORE_FIRST, checkEventId, isAfterId, timeToId } from "./id.ts";
import type { StreamKeys } from "./keys.ts";
import { PAGE_MEMORY_BYTES, StreamReader } from "./reader.ts";
import { beginLatest, readRetained } from "./snapshots.ts";

/** The parts of the bus that a log uses. */
export interface RedisLogOptions {
  readonly server: RedisServer;
  readonly keys: StreamKeys;
  readonly tails: Tails<string>;
  /** The newest event that this bus has published. Live events begin after it. */
  readonly published: string;
}

/** The log of a stream, for one subscription. */
export class RedisLog implements Log<string> {
  readonly name: string;
  readonly tails: Tails<string>;
  readonly #query: LogQuery;
  readonly #options: RedisLogOptions;
  readonly #reader: StreamReader;
  /** The exclusive upper bound of the query. Ids are in the order of their times. */
  readonly #endId: string | undefined;
  /** Whether the next scan begins with whatever is stored, so that the entries removed before it are not a gap. */
  #ignoresInitialGap = false;

  constructor(query: LogQuery, options: RedisLogOptions) {
    this.#query = query;
    this.#options = options;
    this.name = options.server.address.redacted;
    this.tails = options.tails;
    this.#reader = new StreamReader(options.server, options.keys, query.signal);
    this.#endId = query.before === undefined ? undefined : timeToId(query.before);
  }

  compare(a: string, b: string): number {
    return a === b ? 0 : isAfterId(a, b) ? 1 : -1;
  }

  format(id: string): Position {
    return id;
  }

  async head(): Promise<string> {
    return (await this.#reader.fetchState()).last;
  }

  async locate(head: string): Promise<LogStart<string>> {
    const { from, isLive } = this.#query;
    if (from === "latest" || from === "retained") {
      // A topic may get a newer event meanwhile. A live subscription delivers it later, and any other one here.
      const after = await this.#findLiveStart(head);
      const pages = from === "latest"
        ? await beginLatest(this.#options, this.#query, after)
        : readRetained(this.#options, this.#query, isLive ? after : AFTER_LAST);
      return { after, snapshot: { pages } };
    }
    if (from === "now") return { after: await this.#findLiveStart(head) };
    if (typeof from === "object" && "after" in from) return { after: from.after };
    this.#ignoresInitialGap = true;
    const { last, removed, first } = await this.#reader.fetchState();
    if (from !== "start") {
      if ("last" in from && from.last === 0) return { after: last };
      const firstId = "since" in from ? timeToId(from.since) : await this.#findNthLastId(from.last, from.before);
      const [before] = firstId === undefined ? [] : await this.#reader.readBackwards(firstId, 1);
      if (before !== undefined) return { after: before.offset };
    }
    // Another program may have removed an entry from the middle of the stream.
    return { after: first !== "" && isAfterId(removed, first) ? BEFORE_FIRST : removed };
  }

  /** Returns where the live events begin. The tail may not have reached the events of this bus yet. */
  async #findLiveStart(head: string): Promise<string> {
    const { published } = this.#options;
    // A replica that has replaced the server may lack the event that this bus published last.
    const isStored = isAfterId(published, head) && !isAfterId(published, await this.head());
    return isStored ? published : head;
  }

  /** Returns the first of the last few entries that match; `undefined` if there are fewer. */
  async #findNthLastId(count: number, beforeId: string | undefined): Promise<string | undefined> {
    if (beforeId !== undefined) checkEventId(beforeId);
    const [end] = [beforeId, this.#endId].filter((id) => id !== undefined).sort(this.compare);
    for (let matchCount = 0, before: string | undefined = end;;) {
      const entries = await this.#reader.readBackwards(before, Infinity);
      if (entries.length === 0) return undefined;
      for (const { offset, content } of entries) {
        if (content !== undefined && this.#query.matches(content.topic) && ++matchCount === count) return offset;
        before = offset;
      }
    }
  }

  async *scan(after: string, end: string): AsyncGenerator<Page<string>> {
    const { from, matches } = this.#query;
    let isNew = this.#ignoresInitialGap;
    this.#ignoresInitialGap = false;
    const isPastEnd = ({ offset }: Entry<string>) =>
      isAfterId(offset, end) || (this.#endId !== undefined && !isAfterId(this.#endId, offset));
    // An offset after the end is read, too: the server may have lost it.
    while (after !== end) {
      const fraction = this.#query.reservePage(PAGE_MEMORY_BYTES);
      const { gap, entries, reached, isLast } = await this.#options.server.largeReads.run(
        () => this.#reader.read(after, { isNew, fraction }),
        (page) => Math.max(0, ...page.entries.map(({ bytes }) => bytes)),
        this.#query.signal,
      );
      if (gap !== undefined) yield { entries: [gap], reached: gap.offset };
      if (entries.length > 0 && isPastEnd(entries[entries.length - 1])) {
        const inRange = entries.slice(0, entries.findIndex(isPastEnd));
        return yield { entries: inRange, reached: inRange.at(-1)?.offset ?? gap?.offset ?? after };
      }
      // The first event of a subscriber from the start may follow pages of other topics.
      isNew &&= from === "start" && !entries.some(({ content }) => content !== undefined && matches(content.topic));
      yield emptyOnRelease({ entries, reached });
      if (isLast) return;
      after = reached;
    }
  }
}

/**
 * Follows a stream. Redis has no filters for streams.
 *
 * @param server a connection of its own, which this closes. The server answers nothing else while it waits for an entry
 */
export async function followStream(
  server: RedisServer,
  keys: StreamKeys,
  listener: TailListener<string>,
  signal: AbortSignal,
): Promise<void> {
  signal.addEventListener("abort", () => server.close());
  const reader = new StreamReader(server, keys, signal);
  let after = (await reader.fetchState()).last;
  listener.start(after);
  const onRetry = () => listener.reportInterruption();
  while (!signal.aborted) {
    const { gap, entries, reached } = await reader.read(after, { waits: true, onRetry });
    listener.append({ entries: gap === undefined ? entries : [gap, ...entries], reached });
    after = reached;
  }
}
