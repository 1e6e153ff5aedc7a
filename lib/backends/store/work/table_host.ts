/**
 * The part of a host of work groups that a directory and a database share: it finds a group's events in their table,
 * and the other processes by the files that they lock.
 *
 * ```
 * workers/   a locked file for each process with workers
 * spare      an empty file, which becomes a worker's if the disk has no inode left
 * ```
 *
 * @module
 */
import type { SubscribeOptions, Subscription } from "../../../core/bus/bus.ts";
import type { EventHead } from "../../../core/event/event.ts";
import { hasPassed } from "../../../core/event/expiry.ts";
import { getParentDirectory, ignoreNotFound } from "../../../platform/files/paths.ts";
import { openRegularFile } from "../../../platform/files/regular_file.ts";
import { createFile, createLockFile, inheritPermissions } from "../../../platform/files/writer.ts";
import { isDiskFull } from "../../../platform/runtime/errors.ts";
import { formatTime, systemClock } from "../../../platform/time/clock.ts";
import { type EventTable, type IdFormat, ROWS_PER_PAGE } from "../event_table.ts";
import type { BacklogEvent, EventPage, GroupCursor, GroupListener, ProcessLock } from "./group_host.ts";
import { GroupPosition } from "./group_position.ts";

/** Age at which the file of a lock is touched, in milliseconds. Programs that clean `/tmp` remove old files. */
const LOCK_TOUCH_INTERVAL_MS = 3_600_000;

/** A host whose events are in a table. */
export abstract class TableHost {
  readonly #ids: IdFormat;
  readonly #ownLockKeys = new Set<string>();

  constructor(ids: IdFormat) {
    this.#ids = ids;
  }

  /** The open database of the groups. */
  protected abstract readonly database: { readonly isRemoved: boolean } | undefined;
  /** Queries the table. Returns `undefined` if there is none at the moment. */
  protected abstract queryTable<Result>(query: (table: EventTable) => Result): Result | undefined;
  /** Returns a stored event. */
  protected abstract findHead(id: string): EventHead | undefined;
  /** Subscribes to events whose payloads are not needed. */
  protected abstract subscribe(filters: readonly string[], options: SubscribeOptions): Subscription;
  /** Returns the directory that has `workers/`. Checks that neither is a link. */
  protected abstract checkLockDirectory(): string;

  // The events.

  createStartPosition(_: unknown, from: "start" | "now"): string {
    const since = from === "now" ? this.#ids.toKeyPrefix(formatTime(systemClock())) : undefined;
    return this.queryTable((table) => GroupPosition.formatInitial(table, since)) ?? since ?? "-";
  }

  readNextPage({ filters, position: text }: GroupCursor, limit = ROWS_PER_PAGE): EventPage | undefined {
    return this.queryTable((table) => {
      const position = new GroupPosition(table, text);
      const { seq, selection } = position.offset;
      const head = table.head();
      if (seq >= head.seq) return undefined;
      const rows = table.readAfterSeq(seq, {
        filters,
        upTo: head.seq,
        removedAfter: selection?.upTo ?? 0,
        limit,
      });
      if (rows.length === 0) return undefined;
      const page = { events: new Array<BacklogEvent>(), removed: new Array<BacklogEvent>() };
      for (const { id, seq, removed, bytes, priority, expires, topic = this.#ids.parseTopic?.(id) ?? "" } of rows) {
        if (position.excludes(id, seq) || hasPassed(expires)) continue;
        const time = this.#ids.parseTime(id);
        page[removed > 0 ? "removed" : "events"].push({ id, time, topic, bytes, priority, expires });
      }
      return {
        ...page,
        isLast: rows.length < limit,
        position: position.formatWithOffset({ ...head, seq: rows[limit - 1]?.seq ?? head.seq, selection }),
      };
    });
  }

  mayHaveUrgentEvents(): boolean {
    return this.queryTable((table) => table.findLastUrgentSeq([">"])) !== undefined;
  }

  hasUrgentEvents({ filters, position }: GroupCursor): boolean {
    return this.queryTable((table) => {
      // The first search is the cheaper one, and usually finds nothing ahead.
      const last = table.findLastUrgentSeq([">"]);
      if (last === undefined) return false;
      const { seq } = new GroupPosition(table, position).offset;
      return last > seq && (table.findLastUrgentSeq(filters) ?? 0) > seq;
    }) ?? false;
  }

  findBacklogEvent({ position }: GroupCursor, id: string): BacklogEvent | undefined {
    const event = this.findHead(id);
    if (!event || this.queryTable((table) => new GroupPosition(table, position).hasPassed(id))) return undefined;
    const { priority, expires } = this.queryTable((table) => table.find(id)) ?? {};
    return { ...event, priority, expires };
  }

  follow({ filters }: GroupCursor, { onEvents, onError }: GroupListener, signal: AbortSignal): void {
    const events = this.subscribe(filters, { resumable: true, signal, onGap: onEvents });
    const read = async () => {
      await events.ready;
      onEvents();
      for await (const _ of events) onEvents();
    };
    read().catch(onError);
  }

  // The processes. The system unlocks a file when its process ends, however it ends. A stopped process keeps its jobs.

  lockProcess(): ProcessLock {
    const key = crypto.randomUUID();
    const path = this.#getLockPath(key);
    const { database } = this;
    const file = this.#createLock(path);
    file.lockSync(true);
    this.#ownLockKeys.add(key);
    return {
      key,
      renew() {
        const { mtime } = file.statSync();
        if (Math.abs(Date.now() - Number(mtime)) > LOCK_TOUCH_INTERVAL_MS) file.utimeSync(new Date(), new Date());
        return ignoreNotFound(() => Deno.lstatSync(path)) !== undefined && database?.isRemoved === false;
      },
      [Symbol.dispose]: () => {
        file.close();
        this.#ownLockKeys.delete(key);
        ignoreNotFound(() => Deno.removeSync(this.#getLockPath(key)));
        this.#ensureSpareFile();
      },
    };
  }

  /** Uses the spare file if no inode is left. Otherwise no worker could start, and prune would keep all events. */
  #createLock(path: string): Deno.FsFile {
    try {
      const file = createFile(path, "", inheritPermissions(Deno.statSync(getParentDirectory(path)), "writers' file"));
      this.#ensureSpareFile();
      return file;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      ignoreNotFound(() => Deno.renameSync(`${this.checkLockDirectory()}/spare`, path));
      const file = ignoreNotFound(() => openRegularFile(path, { read: true, write: true }));
      if (file === undefined) throw error;
      return file;
    }
  }

  #ensureSpareFile(): void {
    try {
      createLockFile(`${this.checkLockDirectory()}/spare`);
    } catch {
      // The disk is full.
    }
  }

  /** Also removes the file of a stale lock. */
  isAlive(key: string): boolean {
    if (this.#ownLockKeys.has(key)) return true;
    // Validate the key against path traversal: another user may have written any text into the database.
    if (!/^[\w-]+$/.test(key)) return false;
    return ignoreNotFound(() => {
      const path = this.#getLockPath(key);
      using file = openRegularFile(path);
      if (!file.tryLockSync(false)) return true;
      Deno.removeSync(path);
    }) ?? false;
  }

  #getLockPath(key: string): string {
    return `${this.checkLockDirectory()}/workers/${key}`;
  }
}
