/**
 * Reads the entries of a Redis stream, and finds out whether entries have been removed that a subscriber has yet to
 * read.
 *
 * @module
 */
import type { Entry } from "../../../bus/subscription/page.ts";
import { GapError } from "../../../event/errors.ts";
import { type Argument, countInAttempt, type RedisServer } from "../redis_server.ts";
import { itemsOf, type Reply, textOf } from "../reply.ts";
import { parseEntries, type StreamEntry } from "./entry.ts";
import { BEFORE_FIRST, idBefore, isAfterId, timeOfId } from "./id.ts";
import type { StreamKeys } from "./keys.ts";

/**
 * Returns nothing if the entry with the given id exists. Otherwise, returns the ids of three entries: the last that
 * there ever was, the newest that `XDEL` has removed, and the first that exists.
 */
const PROBE_SCRIPT = `
if ARGV[1] ~= '' and redis.call('XRANGE', KEYS[1], ARGV[1], ARGV[1])[1] then return {} end
if redis.call('EXISTS', KEYS[1]) == 0 then return {'${BEFORE_FIRST}', '${BEFORE_FIRST}', ''} end
local info = redis.call('XINFO', 'STREAM', KEYS[1])
local found = {}
for at = 1, #info, 2 do found[info[at]] = info[at + 1] end
local first = found['first-entry']
return {found['last-generated-id'], found['max-deleted-entry-id'], first and first[1] or ''}`;

/** Returns the first of some ids whose entry exists; an empty text if there is none. */
const KEPT_SCRIPT = `
for _, id in ipairs(ARGV) do
  if redis.call('XRANGE', KEYS[1], id, id)[1] then return id end
end
return ''`;

/** Minimum number of entries whose ids are remembered, in case the server loses the last ones. */
const RECENT_COUNT = 1000;

/**
 * Number of entries that are read at first, and at most. Their bytes cannot be limited, so the number follows the size
 * of the last ones.
 */
const FIRST_COUNT = 32;
const MAX_COUNT = 1000;
const PAGE_BYTES = 1024 * 1024;

/** Maximum time that the server waits for an entry, in milliseconds. Its empty reply then serves as a heartbeat. */
const BLOCK_MS = 2000;

/** The state of a stream. */
export interface StreamState {
  /** The last entry that there ever was; {@linkcode BEFORE_FIRST} if there never was one. */
  readonly last: string;
  /** The newest entry that was removed, as far as the stream knows; {@linkcode BEFORE_FIRST} if there is none. */
  readonly removed: string;
  /** The first entry that exists; empty if there is none. */
  readonly first: string;
}

/** Some entries of a stream. */
export interface StreamPage {
  /** Entries that were removed before the others, and had not been read. */
  readonly gap: Entry<string> | undefined;
  readonly entries: readonly StreamEntry[];
  /** The id after which to read on. */
  readonly reached: string;
  /** Whether there were no more entries at the time. */
  readonly isLast: boolean;
}

/** Reads one stream. Its methods retry while the server is unreachable, and throw a `BusError` if it refuses. */
export class StreamReader {
  readonly #server: RedisServer;
  readonly #key: string;
  readonly #isWanted: () => boolean;
  #count = FIRST_COUNT;
  /** The ids of the last entries that were read, the oldest first. The very first id is the position before them. */
  #recent: string[] = [];

  /** @param signal ends the retries */
  constructor(server: RedisServer, { stream }: Pick<StreamKeys, "stream">, signal: AbortSignal) {
    this.#server = server;
    this.#key = stream;
    this.#isWanted = () => !signal.aborted;
  }

  /** Returns the state of the stream. */
  async state(): Promise<StreamState> {
    return parseState(await this.#server.run((connection) => connection.send(this.#probe("")), this.#isWanted)) ??
      EMPTY;
  }

  /**
   * Reads the entries after a position.
   *
   * @param after an entry that was read, or {@linkcode BEFORE_FIRST}
   * @param options `isNew` if no entry has been read, so that none can be missed; `waits` to wait for an entry if there
   * is none
   */
  async read(after: string, { isNew = false, waits = false }): Promise<StreamPage> {
    return await this.#server.run(async (connection, attempts) => {
      // After a reconnect, the server may have lost entries. So it answers at once.
      const block = waits && attempts === 0 ? ["BLOCK", BLOCK_MS] : [];
      const count = countInAttempt(this.#count, attempts);
      // The server runs both commands before those of other clients, since they come together.
      const [probed, reply] = await Promise.all([
        isNew ? [] : connection.send(this.#probe(after)),
        connection.send(["XREAD", "COUNT", count, ...block, "STREAMS", this.#key, after]),
      ]);
      const state = parseState(probed);
      const gap = state && this.#findGap(after, state);
      if (state !== undefined && gap !== undefined && !isAfterId(state.removed, after)) {
        // The server may have lost its last entries. If its clock is behind, the next ones have lower ids. So continue
        // after the last entry that it still has.
        const kept = textOf(await connection.send(["EVAL", KEPT_SCRIPT, 1, this.#key, ...this.#recent.toReversed()]));
        const offset = kept === "" && isAfterId(after, state.last) ? state.last : kept;
        if (offset !== "") return { gap: { offset, content: gap }, entries: [], reached: offset, isLast: false };
      }
      const entries = parseEntries(itemsOf(reply)[1]);
      this.#adaptCount(entries);
      this.#remember(after, entries);
      // If no entry came, the server has removed all of them, up to its last one.
      const reached = entries.at(-1)?.offset ?? state?.last ?? after;
      const isLast = entries.length < count;
      if (gap === undefined) return { gap, entries, reached, isLast };
      // Another program may have removed an entry from the middle of the stream.
      const offset = entries.length === 0 ? reached : isAfterId(entries[0].offset, gap.until.id) ? gap.until.id : after;
      return { gap: { offset, content: gap }, entries, reached, isLast };
    }, this.#isWanted);
  }

  /**
   * Reads entries backwards.
   *
   * @param before the entry after them; `undefined` for the end of the stream
   * @param most maximum number of entries
   * @returns the newest one first
   */
  async readBack(before: string | undefined, most: number): Promise<readonly StreamEntry[]> {
    // Redis refuses a range that ends before the lowest id.
    if (before === BEFORE_FIRST) return [];
    const command: Argument[] = ["XREVRANGE", this.#key, before === undefined ? "+" : `(${before}`, "-", "COUNT"];
    const count = Math.min(this.#count, most);
    const reply = await this.#server.run((connection, attempts) => {
      return connection.send([...command, countInAttempt(count, attempts)]);
    }, this.#isWanted);
    const entries = parseEntries(reply);
    this.#adaptCount(entries);
    return entries;
  }

  /**
   * Returns the gap after an entry that does not exist any more; `undefined` if no other entry was removed after it.
   */
  #findGap(after: string, { last, removed, first }: StreamState): GapError | undefined {
    if (after === removed || after === last || (first !== "" && after === idBefore(first))) return undefined;
    const known = isAfterId(removed, after) ? removed : undefined;
    if (after === BEFORE_FIRST && known === undefined) return undefined;
    // Another program has removed entries, or the server has lost some. It does not report which ones.
    const until = known ?? (first !== "" && isAfterId(first, after) ? idBefore(first) : after);
    const gap = new GapError(this.#server.address.shown, {
      after: after === BEFORE_FIRST ? undefined : after,
      until: { id: until, time: timeOfId(until) },
    });
    if (known === undefined) {
      gap.message =
        `${this.#server.address.shown}: the event ${JSON.stringify(after)} is not in the stream any more, ` +
        "and the stream does not know which others were removed or lost; events may be missing";
    }
    return gap;
  }

  #probe(id: string): Argument[] {
    return ["EVAL", PROBE_SCRIPT, 1, this.#key, id];
  }

  #remember(after: string, entries: readonly StreamEntry[]): void {
    if (this.#recent.length === 0) this.#recent.push(after);
    for (const { offset } of entries) this.#recent.push(offset);
    if (this.#recent.length > 2 * RECENT_COUNT) this.#recent = this.#recent.slice(-RECENT_COUNT);
  }

  #adaptCount(entries: readonly StreamEntry[]): void {
    if (entries.length === 0) return;
    const bytes = entries.reduce((sum, entry) => sum + entry.bytes, 1);
    const fitting = Math.ceil(PAGE_BYTES * entries.length / bytes);
    this.#count = Math.max(1, Math.min(MAX_COUNT, fitting, 4 * this.#count));
  }
}

const EMPTY: StreamState = { last: BEFORE_FIRST, removed: BEFORE_FIRST, first: "" };

/** Reads a reply of {@linkcode PROBE_SCRIPT}; `undefined` if the entry exists. */
function parseState(reply: Reply): StreamState | undefined {
  const [last, removed, first] = itemsOf(reply).map(textOf);
  return last === undefined ? undefined : { last, removed, first };
}
