/**
 * Reads the entries of a Redis stream, and finds out whether entries have been removed that a subscriber has yet to
 * read.
 *
 * @module
 */
import { GapError } from "../../../bus/errors.ts";
import { entriesIn, type Entry } from "./entry.ts";
import { type Argument, countInAttempt, type RedisServer } from "../redis_server.ts";
import { itemsOf, type Reply, textOf } from "../reply.ts";
import { BEFORE_FIRST, idBefore, isAfterId, timeOfId } from "./id.ts";
import type { StreamKeys } from "./keys.ts";

/**
 * Returns nothing if the entry with the given id exists. Otherwise, returns the ids of three entries: the last that
 * there ever was, the newest that `XDEL` has removed, and the first that exists.
 */
const LOOK_SCRIPT = `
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

/** Maximum time that the server waits for an entry, in milliseconds. Then it answers, which shows that it is there. */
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
export interface Page {
  /** The entries, in order. */
  readonly entries: readonly Entry[];
  /** Entries that were removed before them and had not been read. */
  readonly gap: GapError | undefined;
  /** The position after these entries. */
  readonly after: string;
  /** Whether there were no more entries at the time. */
  readonly isLast: boolean;
}

/** Returns the position after the gap of a page, and before its entries. */
export function positionAfterGap({ after: before, until }: GapError, { entries, after }: Page): string {
  if (entries.length === 0) return after;
  // Another program may have removed an entry from the middle of the stream.
  return isAfterId(entries[0].id, until.id) ? until.id : before ?? BEFORE_FIRST;
}

/** Reads one stream. */
export class StreamReader {
  readonly #server: RedisServer;
  readonly #key: string;
  #count = FIRST_COUNT;
  /** The ids of the last entries that were read, the oldest first. The very first id is the position before them. */
  #recent: string[] = [];
  /** The page that the next call of {@linkcode readOn} is likely to want. */
  #next: { readonly after: string; readonly page: Promise<Page> } | undefined;

  /**
   * @param server the server
   * @param keys the stream
   */
  constructor(server: RedisServer, { stream }: Pick<StreamKeys, "stream">) {
    this.#server = server;
    this.#key = stream;
  }

  /** Returns the state of the stream. */
  async state(isWanted?: () => boolean): Promise<StreamState> {
    return stateIn(await this.#server.run((connection) => connection.send(this.#look("")), isWanted)) ?? EMPTY;
  }

  /**
   * Reads the entries after a position.
   *
   * @param after an entry that was read, or {@linkcode BEFORE_FIRST}
   * @param options `isNew` if no entry has been read, so that none can be missed; `waits` to wait for an entry if there
   * is none
   * @param isWanted whether to try again when the connection is lost
   * @throws {BusError} If the server refuses it.
   */
  async read(
    after: string,
    { isNew = false, waits = false }: { readonly isNew?: boolean; readonly waits?: boolean },
    isWanted: () => boolean,
  ): Promise<Page> {
    const most = this.#count;
    return await this.#server.run(async (connection, attempts) => {
      // After a reconnect, the server may have lost entries. So it answers at once.
      const block = waits && attempts === 0 ? ["BLOCK", BLOCK_MS] : [];
      const count = countInAttempt(most, attempts);
      // The server runs both commands before those of other clients, since they come together.
      const [looked, reply] = await Promise.all([
        isNew ? [] : connection.send(this.#look(after)),
        connection.send(["XREAD", "COUNT", count, ...block, "STREAMS", this.#key, after]),
      ]);
      const state = stateIn(looked);
      const gap = state && this.#gapAfter(after, state);
      if (state !== undefined && gap !== undefined && !isAfterId(state.removed, after)) {
        // The server may have lost its last entries. If its clock is behind, the next ones have lower ids. So continue
        // after the last entry that it still has.
        const kept = textOf(await connection.send(["EVAL", KEPT_SCRIPT, 1, this.#key, ...this.#recent.toReversed()]));
        const rest = kept === "" && isAfterId(after, state.last) ? state.last : kept;
        if (rest !== "") return { entries: [], gap, after: rest, isLast: false };
      }
      const entries = entriesIn(itemsOf(reply)[1]);
      this.#adapt(entries);
      this.#remember(after, entries);
      // If no entry came, the server has removed all of them, up to its last one.
      return { entries, gap, after: entries.at(-1)?.id ?? state?.last ?? after, isLast: entries.length < count };
    }, isWanted);
  }

  /**
   * Reads the entries after a position. Returns none if the server had none when this was called. Meanwhile, the server
   * sends the entries for the next call.
   *
   * @param after as {@linkcode read} takes it
   * @param isNew whether no entry has been read
   * @param isWanted whether to try again when the connection is lost
   * @throws {BusError} If the server refuses it.
   */
  async readOn(after: string, isNew: boolean, isWanted: () => boolean): Promise<Page> {
    const next = this.#next;
    this.#next = undefined;
    let page = next?.after === after ? await next.page : undefined;
    if (page === undefined || page.entries.length === 0) page = await this.read(after, { isNew }, isWanted);
    if (page.isLast) return page;
    const following = this.read(page.after, {}, isWanted);
    // A failure reaches the next call.
    following.catch(() => {});
    this.#next = { after: page.after, page: following };
    return page;
  }

  /**
   * Drops the entries that the server has sent for the next call of {@linkcode readOn}. It may have lost them since.
   */
  forgetNext(): void {
    this.#next = undefined;
  }

  /**
   * Reads entries backwards.
   *
   * @param before the entry after them; empty for the end of the stream
   * @param most maximum number of entries
   * @returns the newest one first
   */
  async readBack(before: string, most: number, isWanted: () => boolean): Promise<readonly Entry[]> {
    // Redis refuses a range that ends before the lowest id.
    if (before === BEFORE_FIRST) return [];
    const command: Argument[] = ["XREVRANGE", this.#key, before === "" ? "+" : `(${before}`, "-", "COUNT"];
    const count = Math.min(this.#count, most);
    const reply = await this.#server.run((connection, attempts) => {
      return connection.send([...command, countInAttempt(count, attempts)]);
    }, isWanted);
    const entries = entriesIn(reply);
    this.#adapt(entries);
    return entries;
  }

  /**
   * Returns the gap after an entry that does not exist any more; `undefined` if no other entry was removed after it.
   */
  #gapAfter(after: string, { last, removed, first }: StreamState): GapError | undefined {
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

  #look(id: string): Argument[] {
    return ["EVAL", LOOK_SCRIPT, 1, this.#key, id];
  }

  #remember(after: string, entries: readonly Entry[]): void {
    if (this.#recent.length === 0) this.#recent.push(after);
    for (const { id } of entries) this.#recent.push(id);
    if (this.#recent.length > 2 * RECENT_COUNT) this.#recent = this.#recent.slice(-RECENT_COUNT);
  }

  #adapt(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    const bytes = entries.reduce((sum, entry) => sum + entry.bytes, 1);
    const fitting = Math.ceil(PAGE_BYTES * entries.length / bytes);
    this.#count = Math.max(1, Math.min(MAX_COUNT, fitting, 4 * this.#count));
  }
}

const EMPTY: StreamState = { last: BEFORE_FIRST, removed: BEFORE_FIRST, first: "" };

/** Reads a reply of {@linkcode LOOK_SCRIPT}; `undefined` if the entry exists. */
function stateIn(reply: Reply): StreamState | undefined {
  const [last, removed, first] = itemsOf(reply).map(textOf);
  return last === undefined ? undefined : { last, removed, first };
}
