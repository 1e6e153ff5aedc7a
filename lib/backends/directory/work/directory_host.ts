/**
 * A directory as the host of work groups.
 *
 * ```
 * DIR/work/groups___.db   the groups, their jobs and the history
 * DIR/work/workers/       a locked file for each process with workers
 * DIR/work/lock           is locked while the database is created
 * DIR/work/reserve        room on the disk for the database
 * DIR/work/spare          an empty file, which becomes a worker's if the disk has no inode left
 * ```
 *
 * @module
 */
import type { SubscribeOptions, Subscription } from "../../../bus/bus.ts";
import type { BusEvent, EventHead } from "../../../bus/event/event.ts";
import { formatTime, systemClock } from "../../../bus/event/time.ts";
import { SingleFlight } from "../../../internal/async/single_flight.ts";
import { isDiskFull } from "../../../internal/errors.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { openPlain } from "../../../internal/files/plain_file.ts";
import { createFile, createLockFile, inheritPermissions } from "../../../internal/files/writer.ts";
import type { EventPage, GroupHost, GroupListener, GroupPlace, ProcessLock } from "../../../work/group_host.ts";
import { type Follower, PAGE } from "../follower.ts";
import type { EventIndex } from "../index/event_index.ts";
import { checkPart, makePart } from "../layout.ts";
import { isEventName, keyBefore, parseName } from "../name.ts";
import { DirectoryGroupDatabase } from "./group_database.ts";
import { GroupPosition } from "./group_position.ts";

const PARTS = ["work", "work/workers"] as const;

/** Time between two listings while the index has stalled, and so reports no events, in milliseconds. */
const STALLED_MS = 1000;

/** Age at which the file of a lock is touched, in milliseconds. Programs that clean `/tmp` remove old files. */
const TOUCH_MS = 3_600_000;

/** The methods of a bus that its groups need. */
export interface GroupBus extends Pick<GroupHost, "publish"> {
  readonly path: string;
  /** Returns the follower of the bus's index, or of one in memory while that has stalled. */
  follower(): Follower;
  /** Whether the bus's index has stalled. */
  isStalled(): boolean;
  /** Brings the index of {@linkcode follower} up to date, and returns it. */
  update(): Promise<EventIndex | undefined>;
  read(name: string): BusEvent | "gone" | "none";
  /** Subscribes to events whose payloads are not needed. */
  subscribe(filters: readonly string[], options: SubscribeOptions): Subscription;
}

/** The host of one directory's groups. */
export class DirectoryHost implements GroupHost {
  readonly name: string;
  readonly publish: GroupHost["publish"];
  readonly #bus: GroupBus;
  readonly #ownKeys = new Set<string>();
  #database: DirectoryGroupDatabase | undefined;
  /** The index that the last update has filled. */
  #updated: EventIndex | undefined;
  /** Opens and closes the database one call at a time. */
  readonly #calls = new SingleFlight();

  constructor(bus: GroupBus) {
    this.#bus = bus;
    this.name = bus.path;
    this.publish = bus.publish;
  }

  // The database.

  async open(): Promise<DirectoryGroupDatabase | undefined> {
    try {
      return await this.#open(false);
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }

  create(): Promise<DirectoryGroupDatabase> {
    return this.#open(true);
  }

  #open(create: boolean): Promise<DirectoryGroupDatabase> {
    return this.#calls.inTurn(async () => {
      if (this.#database?.isRemoved) this.#close();
      if (create) {
        for (const part of ["events", ...PARTS] as const) makePart(this.name, part);
      }
      return this.#database ??= await DirectoryGroupDatabase.open(this.name, create);
    });
  }

  /** Closes the database. The next use opens it again. */
  close(): Promise<void> {
    return this.#calls.inTurn(() => Promise.resolve(this.#close()));
  }

  #close(): void {
    this.#database?.[Symbol.dispose]();
    this.#database = undefined;
  }

  // The events.

  async update(): Promise<void> {
    this.#updated = await this.#bus.update();
  }

  get needsUpdate(): boolean {
    return this.#bus.follower().index !== this.#updated;
  }

  start(_: unknown, from: "start" | "now"): string {
    const since = from === "now" ? keyBefore(formatTime(systemClock())) : undefined;
    return this.#ask((index) => GroupPosition.start(index, since)) ?? since ?? "-";
  }

  after({ filters, position: text }: GroupPlace): EventPage | undefined {
    return this.#ask((index) => {
      const position = new GroupPosition(index, text);
      const { seq, selection } = position.place;
      const head = index.head();
      if (seq >= head.seq) return undefined;
      const rows = index.afterSeq(seq, { filters, upTo: head.seq, removedAfter: selection?.upTo ?? 0, limit: PAGE });
      if (rows.length === 0) return undefined;
      const page = { events: new Array<EventHead>(), removed: new Array<EventHead>() };
      for (const row of rows) {
        const event = position.excludes(row.name, row.seq) ? undefined : headOf(row.name);
        if (event !== undefined) page[row.removed > 0 ? "removed" : "events"].push(event);
      }
      return { ...page, position: position.movedTo({ ...head, seq: rows[PAGE - 1]?.seq ?? head.seq, selection }) };
    });
  }

  findAfter({ position }: GroupPlace, id: string): EventHead | undefined {
    if (!this.isStored(id) || this.#ask((index) => new GroupPosition(index, position).hasPassed(id))) return undefined;
    return headOf(id);
  }

  /** Asks the index. Returns `undefined` if it is being replaced. The subscriptions of the groups report the new one. */
  #ask<Result>(question: (index: EventIndex) => Result): Result | undefined {
    const follower = this.#bus.follower();
    const { index } = follower;
    try {
      return index && question(index);
    } catch (error) {
      follower.broke(index, error);
    }
  }

  follow({ filters }: GroupPlace, { arrived, failed }: GroupListener, signal: AbortSignal): void {
    const events = this.#bus.subscribe(filters, { resumable: true, signal, onGap: arrived });
    const read = async () => {
      await events.ready;
      arrived();
      for await (const _ of events) arrived();
    };
    read().catch(failed);
    const timer = setInterval(() => this.#bus.isStalled() && this.update().then(arrived, failed), STALLED_MS);
    signal.addEventListener("abort", () => clearInterval(timer));
  }

  isStored(id: string): boolean {
    return isEventName(id) && unlessMissing(() => Deno.lstatSync(`${this.name}/events/${id}`)) !== undefined;
  }

  read(_group: string, id: string): BusEvent | undefined {
    const event = this.#bus.read(id);
    return typeof event === "string" ? undefined : event;
  }

  // The processes. The system unlocks a file when its process ends, however it ends. A stopped process keeps its jobs.

  lockProcess(): ProcessLock {
    const key = crypto.randomUUID();
    const path = this.#lockPath(key);
    const database = this.#database;
    const file = this.#createLock(path);
    file.lockSync(true);
    this.#ownKeys.add(key);
    return {
      key,
      renew() {
        const { nlink, mtime } = file.statSync();
        if (Math.abs(Date.now() - Number(mtime)) > TOUCH_MS) file.utimeSync(new Date(), new Date());
        return nlink !== 0 && database?.isRemoved === false;
      },
      [Symbol.dispose]: () => {
        file.close();
        this.#ownKeys.delete(key);
        unlessMissing(() => Deno.removeSync(this.#lockPath(key)));
        this.#keepSpare();
      },
    };
  }

  /** Without a worker, prune would keep all events of a disk that has no inode left. */
  #createLock(path: string): Deno.FsFile {
    try {
      const file = createFile(path, "", inheritPermissions(checkPart(this.name, "work/workers"), "writers' file"));
      this.#keepSpare();
      return file;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      unlessMissing(() => Deno.renameSync(`${this.name}/work/spare`, path));
      const file = unlessMissing(() => openPlain(path, { read: true, write: true }));
      if (file === undefined) throw error;
      return file;
    }
  }

  #keepSpare(): void {
    try {
      checkPart(this.name, "work");
      createLockFile(`${this.name}/work/spare`);
    } catch {
      // The disk is full.
    }
  }

  /** Also removes the file of a lock that has ended. */
  isAlive(key: string): boolean {
    if (this.#ownKeys.has(key)) return true;
    // Another user may have written any text into the database. It could lead out of the directory.
    if (!/^[\w-]+$/.test(key)) return false;
    return unlessMissing(() => {
      const path = this.#lockPath(key);
      using file = openPlain(path);
      if (!file.tryLockSync(false)) return true;
      Deno.removeSync(path);
    }) ?? false;
  }

  #lockPath(key: string): string {
    for (const part of PARTS) checkPart(this.name, part);
    return `${this.name}/work/workers/${key}`;
  }
}

function headOf(id: string): EventHead | undefined {
  const name = parseName(id);
  return name && { id, time: name.time, topic: name.topic };
}
