/**
 * The index of a directory: a table of events that is fed from the files.
 *
 * - An event gets its sequence number from the first process that sees its file. The file is checked in the same transaction, so a
 *   late report of a removed file adds no row.
 * - If prune has removed an event that this index has never indexed, a tombstone stands for it.
 * - A row caches a small payload once it has been read, if each user who can open the index may read the file.
 *
 * @module
 */
import type { EventParts } from "../../../event/event.ts";
import { isRetained } from "../../../event/retained.ts";
import { unlessMissing } from "../../../files/paths.ts";
import { unlessThrown } from "../../../runtime/errors.ts";
import { EventTable, LOG_SCHEMA, MAX_INLINE_BYTES, type NewRow, PAGE } from "../../../store/event_table.ts";
import { MAX_SKEW_MS, timeAt } from "../../../time/clock.ts";
import { EventFiles, stampFile } from "../event_files.ts";
import { checkPart } from "../layout.ts";
import { FILE_NAMES, isEventName, keyBefore, keyOf, nameOfKey, topicOfName } from "../name.ts";
import type { Database } from "./database.ts";
import { type PrunedName, readPrunedNames } from "./last_pruned.ts";

/** The tables. `pruned` has the names from `DIR/pruned` that have been checked. */
export const SCHEMA: readonly string[] = [
  ...LOG_SCHEMA,
  "CREATE TABLE freshness (id INTEGER PRIMARY KEY, stamp TEXT NOT NULL, complete INTEGER NOT NULL) STRICT",
  "CREATE TABLE pruned (name TEXT PRIMARY KEY) STRICT, WITHOUT ROWID",
];

/** The bits of a mode with which other users may read a file, and enter a directory. */
const READ = 0o4;
const ENTER = 0o1;

/** The state of `events/` for which an index is complete. */
export interface Freshness {
  /** A fingerprint of the directory's metadata; empty if it was too recent to trust. */
  readonly stamp: string;
  /** Each event that arrived before this time is indexed, in milliseconds since 1970. */
  readonly complete: number;
}

/** The index of one directory. Each of its own changes is a transaction. */
export class EventIndex extends EventTable<Database> {
  readonly bus: string;
  readonly #files: EventFiles;
  readonly #uncached: [stamp: number, payload: Uint8Array, key: string][] = [];

  constructor(bus: string, database: Database) {
    super(database, FILE_NAMES);
    this.bus = bus;
    this.#files = new EventFiles(bus);
  }

  protected override verify(): void {
    this.database.verify();
  }

  /** No event has arrived after the last change of `events/`. So a future date is detected even after the clock has passed it. */
  findFutureKey(): string {
    const changed = unlessMissing(() => checkPart(this.bus, "events"))?.mtime?.getTime() ?? Date.now();
    return keyBefore(timeAt(Math.max(0, changed) + MAX_SKEW_MS));
  }

  readTimes(name: string): ReturnType<EventTable["readTimes"]> {
    const { mtime, ctime } = this.#file(name) ?? {};
    return { written: mtime?.getTime(), arrived: ctime?.getTime() };
  }

  get freshness(): Freshness {
    this.verify();
    return this.database.get<Freshness>("SELECT stamp, complete FROM freshness") ?? { stamp: "", complete: 0 };
  }

  set freshness({ stamp, complete }: Freshness) {
    this.database.write(() => this.database.run("INSERT OR REPLACE INTO freshness VALUES (1, ?, ?)", stamp, complete));
  }

  override isSound(): boolean {
    return super.isSound() && this.names(this.head().seq).every((names) => names.every((name) => this.has(name)));
  }

  /**
   * Assigns sequence numbers, in order, to the events that exist and are not indexed.
   *
   * @param known events that are already in memory, whose headers need not be read
   */
  add(names: readonly string[], known?: ReadonlyMap<string, EventParts>): void {
    if (names.length === 0) return;
    this.#change((last) => {
      const rows: NewRow[] = [];
      const files = this.unnumbered([...new Set(names)]).map((name) => ({ name, info: this.#file(name) }));
      const unchecked = files.some(({ info }) => info === undefined) ? this.#takeUnchecked() : undefined;
      for (const { name, info } of files) {
        const topic = topicOfName(name);
        if (info === undefined) {
          // The tombstone takes the place of the missing event, so that a gap comes where that event would have.
          for (const scope of [topic, undefined]) {
            last = this.#addTombstones(last, unchecked?.get(scope) ?? []);
            unchecked?.delete(scope);
          }
          continue;
        }
        const { headers } = known?.get(name) ?? { headers: this.#files.headersOf(name) };
        rows.push({ seq: ++last, key: keyOf(name), topic, bytes: info.size, isRetained: isRetained(headers) });
      }
      this.insert(rows);
      return last;
    });
  }

  /** Caches a payload that a subscriber has read, for the next replay. It writes a page of them at a time. */
  cache(name: string, payload: Uint8Array, file: Deno.FileInfo): void {
    if (payload.length > MAX_INLINE_BYTES || !this.#isOpenToReaders(file, READ)) return;
    if (this.#uncached.push([stampFile(file), payload.slice(), keyOf(name)]) < PAGE) return;
    const rows = this.#uncached.splice(0);
    const sql = "UPDATE log SET stamp = ?, payload = ? WHERE key = ? AND removed = 0";
    // If the index is locked or the disk is full, the next replay reads the files again.
    unlessThrown(() => {
      this.verify();
      if (!this.#isOpenToReaders(checkPart(this.bus, "events"), ENTER)) return;
      this.database.transaction(() => rows.forEach((row) => this.database.run(sql, ...row)));
    });
  }

  /** Whether each user who can open the index has a permission for a file. An index in memory caches nothing. */
  #isOpenToReaders({ uid, gid, mode }: Deno.FileInfo, permission: number): boolean {
    const { file } = this.database;
    if (!file?.mode || mode === null) return false;
    const [group, others] = [permission << 3, permission].map((bit) => (mode & bit) !== 0);
    if (group && others) return true;
    return uid === file.uid && (file.mode & 0o007) === 0 && ((file.mode & 0o070) === 0 || (group && gid === file.gid));
  }

  /** Turns the events whose files are gone into tombstones. */
  remove(names: readonly string[]): void {
    const gone = names.filter((name) => this.has(name) && this.#file(name) === undefined);
    if (gone.length === 0) return;
    this.#change((before) => {
      // Check while the tombstones that this deletes are still there.
      const last = this.#addTombstones(before, [...this.#takeUnchecked().values()].flat());
      this.markRemoved(gone, last + 1);
      return last + 1;
    });
  }

  /**
   * Checks whether prune has removed events that were never indexed. Call it after a listing, before its additions.
   *
   * @returns the names to pass to {@linkcode add} in sort order with the listed ones; the others have tombstones now
   */
  checkPruned(): string[] {
    const unchecked = [...this.#readUnchecked(readPrunedNames(this.bus)).values()].flat();
    const isMissed = ({ name }: PrunedName) => this.findSeq(name) === undefined && this.#file(name) === undefined;
    const { missed = [], others } = Object.groupBy(unchecked, (pruned) => isMissed(pruned) ? "missed" : "others");
    if (others !== undefined) this.#change((last) => this.#addTombstones(last, others));
    return missed.map(({ name }) => name);
  }

  /** Adds a tombstone for each name that has no number, in place of the earlier ones. Returns the new last number. */
  #addTombstones(last: number, names: readonly PrunedName[]): number {
    const missed = names.filter(({ name }) => this.findSeq(name) === undefined);
    for (const { name, topic } of missed.sort((a, b) => keyOf(a.name) < keyOf(b.name) ? -1 : 1)) {
      const id = topic === undefined ? 0 : this.internTopic(topic);
      this.database.run("DELETE FROM log INDEXED BY tombstones WHERE topic = ? AND removed > 0", id);
      this.database.run("INSERT INTO log VALUES (?, ?, ?, 0, 0, ?, NULL, NULL, NULL)", ++last, keyOf(name), id, last);
    }
    for (const { name } of names) this.database.run("INSERT OR IGNORE INTO pruned VALUES (?)", name);
    return last;
  }

  /** Returns the unchecked names, and forgets those that have left the file. Call it in a transaction. */
  #takeUnchecked(): Map<string | undefined, PrunedName[]> {
    const all = readPrunedNames(this.bus);
    const sql = "DELETE FROM pruned WHERE name NOT IN (SELECT value FROM json_each(?))";
    if (all.length > 0) this.database.run(sql, JSON.stringify(all.map(({ name }) => name)));
    return this.#readUnchecked(all);
  }

  /** Returns the names in `DIR/pruned` that have yet to be checked, by the topic that they stand for. */
  #readUnchecked(all: readonly PrunedName[]): Map<string | undefined, PrunedName[]> {
    if (all.length === 0) return new Map();
    this.database.verify();
    const checked = new Set(this.database.all<{ name: string }>("SELECT name FROM pruned").map(({ name }) => name));
    return Map.groupBy(all.filter(({ name }) => !checked.has(name)), ({ topic }) => topic);
  }

  /** Runs a transaction that allocates sequence numbers. */
  #change(change: (last: number) => number): void {
    const transaction = () => this.takeNumbers(change);
    if (this.hasEpoch) this.database.write(transaction);
    else this.database.writeDurably(transaction);
  }

  #file(name: string): Deno.FileInfo | undefined {
    if (!isEventName(name)) return undefined;
    const info = unlessMissing(() => Deno.lstatSync(`${this.bus}/events/${name}`));
    return info?.isDirectory ? undefined : info;
  }

  /** Returns the names that are not in the index. */
  unnumbered(names: readonly string[]): string[] {
    if (names.length === 1) return names.filter((name) => !this.has(name));
    const known = new Set(
      this.database.all<{ at: number }>(
        "SELECT own.key AS at FROM json_each(?) AS own CROSS JOIN log ON log.key = value AND removed = 0",
        JSON.stringify(names.map(keyOf)),
      ).map(({ at }) => at),
    );
    return names.filter((_, at) => !known.has(at));
  }

  /** Returns the names of the stored events up to a sequence number, in chunks. Reading rows is several times slower. */
  *names(upTo: number): Generator<string[]> {
    for (let after = 0; after < upTo;) {
      this.database.verify();
      const piece = this.database.get<{ keys: string | null; last: number }>(
        `SELECT group_concat(key, '//') AS keys, max(seq) AS last
         FROM (SELECT seq, key FROM log WHERE seq > ? AND seq <= ? AND removed = 0 ORDER BY seq LIMIT 1000)`,
        after,
        upTo,
      );
      if (!piece?.keys) return;
      yield piece.keys.split("//").map(nameOfKey);
      after = piece.last;
    }
  }
}
