/**
 * The state of a work group in Redis: a stream of the records that change it. Each process has a copy of the state, and
 * follows the stream.
 *
 * The entries are numbered without gaps. A process can add an entry only after the last one that it has read, so a
 * process that has missed an entry must read it first. A lock avoids simultaneous attempts, but the journal is also
 * correct without it. Sometimes an entry holds the whole state, and replaces all entries before it.
 *
 * The dead jobs are in a hash beside the stream. There may be hundreds of thousands, and the workers need none of them.
 *
 * A server may lose its last entries, when it restarts or a replica takes over. The next entries then have the same
 * numbers and other names. So the processes detect the loss, and read the whole state again.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { BusError } from "../../../bus/errors.ts";
import type { GroupRecord } from "../../../work/group_state.ts";
import type { RedisServer } from "../redis_server.ts";
import { type Argument, itemsOf, type Reply, textOf } from "../resp.ts";

/** A change of the group. */
export interface JournalChange {
  /** Changes of the state. */
  readonly records: readonly GroupRecord[];
  /** Dead jobs as texts, by name. An empty text stands for a job that is not dead any more. */
  readonly dead: ReadonlyMap<string, string>;
}

/** A copy of the state. */
export interface JournalCopy {
  /** Applies a record. */
  apply(record: GroupRecord): void;
  /** Returns the records that restore the state. */
  snapshot(): Iterable<GroupRecord>;
}

/** Number of entries after which the whole state is written. */
const SNAPSHOT_AFTER = 1000;

/** Number of records in a line of the whole state. Most lines take less than a millisecond. */
const LINE_RECORDS = 100;

/** Ends a line. JSON has none within a record, so a reader can parse one line at a time. */
const NEWLINE = 10;

/** Maximum time that a process has the lock, in milliseconds. */
const LOCK_MS = 2000;
/** Time until another attempt to get it, in milliseconds, of which a part is random. */
const RETRY_MS = 4;

/** Maximum time that the server waits for an entry, in milliseconds. */
const BLOCK_MS = 2000;

/**
 * Fields of an entry: its name, whether it holds the whole state, and the records as JSON.
 *
 * Keys: the stream, the lock, and the dead jobs. Arguments: the id and the three fields, the name of the entry before
 * it, which is empty for the first one, and the changed dead jobs: name and text of each.
 */
const ADD_SCRIPT = `
local same = redis.call('XRANGE', KEYS[1], ARGV[1], ARGV[1])[1]
if same then return same[2][2] == ARGV[2] and 1 or 0 end
local last = redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1)[1]
if (last and last[2][2] or '') ~= ARGV[5] then return 0 end
redis.call('XADD', KEYS[1], ARGV[1], 'by', ARGV[2], 'whole', ARGV[3], 'records', ARGV[4])
if ARGV[3] == '1' then redis.call('XTRIM', KEYS[1], 'MINID', ARGV[1]) end
for i = 6, #ARGV, 2 do
  if ARGV[i + 1] == '' then redis.call('HDEL', KEYS[3], ARGV[i]) else redis.call('HSET', KEYS[3], ARGV[i], ARGV[i + 1]) end
end
if redis.call('GET', KEYS[2]) == ARGV[2] then redis.call('DEL', KEYS[2]) end
return 1`;

/** A copy of the state, and how much of the journal it has. */
interface Progress<Copy> {
  copy: Copy;
  /** Number of the last entry that the copy has. */
  number: number;
  /** Its name. */
  name: string;
  /** Number of the last entry with the whole state. */
  whole: number;
}

/** The journal of one group. */
export class RedisJournal<Copy extends JournalCopy> {
  readonly #server: RedisServer;
  readonly #key: string;
  readonly #createCopy: () => Copy;
  #read: Progress<Copy>;
  /** Whether the copy has changes that are not in the journal, or not yet. */
  #isAhead = false;

  /**
   * @param server the server
   * @param key the key of the stream
   * @param createCopy returns a copy of the empty state
   */
  constructor(server: RedisServer, key: string, createCopy: () => Copy) {
    this.#server = server;
    this.#key = key;
    this.#createCopy = createCopy;
    this.#read = this.#begin();
  }

  /** The copy that the journal keeps up to date. Another one may take its place. */
  get copy(): Copy {
    return this.#read.copy;
  }

  /** Reads the state. */
  async load(): Promise<void> {
    this.#read = await this.#readAll(this.#server);
    this.#isAhead = false;
  }

  /**
   * Changes the state while no other process does.
   *
   * @param change changes the copy and returns the changes; it may be called again. It gets the names of those among
   * `ids` that are dead
   * @param ids names of jobs
   */
  async change(change: (dead: readonly string[]) => JournalChange, ids: readonly string[] = []): Promise<void> {
    const name = crypto.randomUUID();
    for (;;) {
      if (this.#isAhead) await this.load();
      if (!await this.#lock(name)) {
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS * (0.5 + Math.random())));
        continue;
      }
      this.#isAhead = true;
      // If another process changes them after this, it has added an entry, and this one cannot.
      const changed = change(ids.length === 0 ? ids : await this.#deadAmong(ids));
      if (changed.records.length === 0 && changed.dead.size === 0) {
        this.#isAhead = false;
        await this.#server.run((connection) => connection.send(["DEL", this.#lockKey]));
        return;
      }
      if (await this.#add(name, changed)) {
        this.#isAhead = false;
        return;
      }
    }
  }

  /**
   * Follows the changes of other processes.
   *
   * @param server a connection of its own, which waits most of the time
   * @param onChange is called after each
   * @param isWanted whether to go on
   */
  async follow(server: RedisServer, onChange: () => void, isWanted: () => boolean): Promise<void> {
    while (isWanted()) {
      let name = "";
      const [, rest] = await server.run((connection) => {
        name = this.#read.name;
        const wait = ["XREAD", "COUNT", 1, "BLOCK", BLOCK_MS, "STREAMS", this.#key, `${this.#read.number}-0`];
        return Promise.all([connection.send(wait), connection.send(this.#rest())]);
      }, isWanted);
      // A change that is under way reads the new entries itself.
      if (this.#isAhead) {
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
        continue;
      }
      const before = this.#read.name;
      if (!this.#readNew(rest, name)) {
        const read = await this.#readAll(server, isWanted);
        if (!this.#isAhead && this.#read.name === name) this.#read = read;
      }
      if (this.#read.name !== before) onChange();
    }
  }

  async #deadAmong(ids: readonly string[]): Promise<readonly string[]> {
    const command = ["HMGET", deadKeyOf(this.#key), ...ids];
    const texts = itemsOf(await this.#server.run((connection) => connection.send(command)));
    return ids.filter((_, i) => texts[i] !== null);
  }

  get #lockKey(): string {
    return `${this.#key}:lock`;
  }

  /** Returns the command that reads the last entry again, and those after it. */
  #rest(): Argument[] {
    return ["XRANGE", this.#key, `${this.#read.number}-0`, "+"];
  }

  /**
   * Takes the lock and reads the entries of other processes. Returns whether this process has both the lock and the
   * whole state.
   */
  async #lock(name: string): Promise<boolean> {
    let last = "";
    const [holder, rest] = await this.#server.run((connection) => {
      last = this.#read.name;
      return Promise.all([
        connection.send(["SET", this.#lockKey, name, "NX", "GET", "PX", LOCK_MS]),
        connection.send(this.#rest()),
      ]);
    });
    if (!this.#readNew(rest, last)) {
      this.#isAhead = true;
      return false;
    }
    // The answer to an earlier attempt may have been lost.
    return holder === null || textOf(holder) === name;
  }

  async #add(name: string, { records, dead }: JournalChange): Promise<boolean> {
    const read = this.#read;
    const isWhole = read.number - read.whole >= SNAPSHOT_AFTER;
    const text = isWhole ? await formatWhole(read.copy.snapshot()) : JSON.stringify(records);
    const next = read.number + 1;
    const entry = [`${next}-0`, name, isWhole ? 1 : 0, text, read.name];
    const keys = [this.#key, this.#lockKey, deadKeyOf(this.#key)];
    const command = ["EVAL", ADD_SCRIPT, keys.length, ...keys, ...entry, ...[...dead].flat()];
    if (await this.#server.run((connection) => connection.send(command)) !== 1) return false;
    read.number = next;
    read.name = name;
    if (isWhole) read.whole = next;
    return true;
  }

  #begin(): Progress<Copy> {
    return { copy: this.#createCopy(), number: 0, name: "", whole: 0 };
  }

  /**
   * Reads the whole state into a new copy, while other work has its turns. The workers can read the present copy at any
   * time, and must not find it incomplete.
   */
  async #readAll(server: RedisServer, isWanted?: () => boolean): Promise<Progress<Copy>> {
    const entries = await server.run((connection) => connection.send(["XRANGE", this.#key, "-", "+"]), isWanted);
    const read = this.#begin();
    for (const records of this.#newLines(entries, read)) {
      for (const record of records) read.copy.apply(record);
      if (isTurnOver()) await yieldToEventLoop();
    }
    return read;
  }

  /**
   * Applies new entries.
   *
   * @param entries the entries, beginning with the last one that was read
   * @param last the name of the last entry that was read; empty if there is none
   * @returns `false` if the server does not have that entry any more, so that the whole state must be read
   */
  #readNew(entries: Reply, last: string): boolean {
    const [, fields] = itemsOf(itemsOf(entries)[0]);
    if (last !== "" && textOf(itemsOf(fields)[1]) !== last) return false;
    for (const records of this.#newLines(entries, this.#read)) {
      for (const record of records) this.#read.copy.apply(record);
    }
    return true;
  }

  /** Returns the records that a copy does not have. The caller applies those of a line before it takes the next. */
  *#newLines(entries: Reply, read: Progress<Copy>): Generator<readonly GroupRecord[]> {
    for (const entry of itemsOf(entries)) {
      const [id, fields] = itemsOf(entry);
      const number = parseInt(textOf(id));
      if (number <= read.number) continue;
      const [, name, , whole, , records] = itemsOf(fields);
      if (textOf(whole) === "1") {
        read.whole = number;
        read.copy = this.#createCopy();
      } else if (number !== read.number + 1) {
        throw new BusError(`the work group at ${this.#key} is damaged: its entry ${read.number + 1} is missing`);
      }
      if (records instanceof Uint8Array) yield* parseLines(records);
      read.number = number;
      read.name = textOf(name);
    }
  }
}

/** Returns the key of a group's dead jobs: a hash with the text of each, by name. */
export function deadKeyOf(group: string): string {
  return `${group}:dead`;
}

/** Parses a JSON array of records, line by line. */
function* parseLines(array: Uint8Array): Generator<readonly GroupRecord[]> {
  for (let start = 1, end; start < array.length; start = end + 1) {
    const newline = array.indexOf(NEWLINE, start);
    end = newline < 0 ? array.length : newline;
    // The last character is a comma, or the end of the array.
    yield JSON.parse(`[${textOf(array.subarray(start, end - 1))}]`);
  }
}

/** Formats the records of a whole state as a JSON array, while other work has its turns. */
async function formatWhole(records: Iterable<GroupRecord>): Promise<string> {
  let text = "";
  let count = 0;
  for (const record of records) {
    if (count > 0) text += count % LINE_RECORDS === 0 ? ",\n" : ",";
    text += JSON.stringify(record);
    if (++count % LINE_RECORDS === 0 && isTurnOver()) await yieldToEventLoop();
  }
  return `[${text}]`;
}
