/**
 * Writes events into a directory, so that they survive a power cut. Queued events form a batch, which passes
 * four steps: a group commit.
 *
 * 1. Stage each event: create `tmp/NAME`, which locks the name, and its sidecar files in `headers/` and `via/`.
 * 2. Sync these files, and the directories of the sidecar files.
 * 3. Rename each `tmp/NAME` into `events/`. So a reader never sees a part of an event, also after a power cut.
 * 4. Sync `events/`, while the next batch begins. Acknowledge the events after those of the earlier batches.
 *
 * The syncs run at once on other threads. All other system calls are synchronous, since each takes only microseconds.
 *
 * @module
 */
import type * as NodeFs from "node:fs";
import { isTurnOver, yieldToEventLoop } from "../../../async/event_loop.ts";
import { Queue } from "../../../async/queue.ts";
import type { PublishOptions } from "../../../bus/bus.ts";
import { BusError } from "../../../errors/bus_error.ts";
import { unlessMissing } from "../../../files/paths.ts";
import {
  createFile,
  discard,
  inheritPermissions,
  type Permissions,
  syncIfReadable,
  syncPath,
  tryLinkFile,
} from "../../../files/writer.ts";
import { isOutOfFiles, reasonOf } from "../../../runtime/errors.ts";
import { checkPart, makePart } from "../layout.ts";
import type { Origin } from "../name.ts";

/** Maximum number of events in a batch. Each holds a file open. */
const MAX_BATCH = 100;

/** Retry interval while another process holds the name of an event, in milliseconds. */
const POLL_MS = 1;

/** Age at which a temporary file without a lock counts as left by a killed process, in milliseconds. */
export const ABANDONED_MS = 2000;

/** An event that is to be written. Its options have been checked. */
export interface NewEvent extends Pick<PublishOptions, "sync" | "via" | "headers"> {
  /** The payload, or a function that checks and returns the path of a synced file that becomes the event. */
  readonly payload: Uint8Array | (() => string);
  /**
   * Yields names until one is free, once the earlier events are staged. It yields `undefined` to wait for them or for
   * another process. It may return the name of a stored event that stands for this one.
   */
  readonly names: Iterator<string | undefined, string>;
  /** Resolves when `names` can begin; until then it yields `undefined`. If it rejects, the event fails. */
  readonly ready?: Promise<void>;
  /** Whether it must fail if an earlier event with this flag fails while it waits. `@default {false}` */
  readonly isChained?: boolean;
  /** Syncs another file that must reach the disk before the event does. */
  readonly syncFirst?: () => Promise<void>;
  /** Is called when the event is in `events/`, in the order of the events. */
  readonly onRenamed?: (name: string) => void;
}

/** A call of {@linkcode EventWriter.write}. */
interface Write {
  readonly event: NewEvent;
  readonly result: PromiseWithResolvers<string>;
}

/** An event of a batch. */
interface Staged extends Write {
  readonly name: string;
  /** Whether the batch has its files. Otherwise the directory had the event already. */
  readonly isNew: boolean;
}

type Sidecar = "headers" | "via";

/** Returns which sidecar files an event has, for its name. */
export function findOrigin({ via, headers }: PublishOptions): Origin {
  return via !== undefined ? "linked" : headers !== undefined ? "headed" : "published";
}

/** Writes the events of one directory, in the order of the calls. Missing directories are created. */
export class EventWriter {
  readonly #bus: string;
  readonly #checkBus: () => void;
  readonly #queue = new Queue<Write>();
  readonly #freeNames = new FreeNames();
  /** The batch between steps 1 and 3. */
  #batch: Batch | undefined;
  /** Resolves when all batches so far have passed step 4. */
  #acknowledged = Promise.resolve();
  #isRunning = false;
  #isBusSynced = false;

  /**
   * @param bus the directory
   * @param checkBus throws if another user has replaced the directory itself
   */
  constructor(bus: string, checkBus: () => void = () => {}) {
    this.#bus = bus;
    this.#checkBus = checkBus;
  }

  /**
   * Writes an event.
   *
   * @returns its name
   * @throws {BusError} If the event is published, but cannot be synced.
   * @throws {Error} If the event cannot be written. Then no part of it is left.
   */
  write(event: NewEvent): Promise<string> {
    const result = Promise.withResolvers<string>();
    this.#queue.push({ event, result });
    if (!this.#isRunning) this.#run();
    return result.promise;
  }

  /** Whether an event is in the current batch, and not in `events/` yet. */
  isStaged(name: string): boolean {
    return this.#batch?.has(name) ?? false;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    // Yield one microtask, so that the caller's next events join this batch.
    await undefined;
    while (this.#queue.size > 0) {
      const batch = this.#batch = new Batch(this.#bus, this.#checkBus, this.#freeNames);
      const staged = await this.#stage(batch);
      const renamed = await this.#rename(batch, staged);
      this.#batch = undefined;
      this.#acknowledged = this.#acknowledge(renamed, this.#acknowledged);
      if (staged.length === 0 && this.#queue.size > 0) await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
    this.#isRunning = false;
  }

  /** Does step 1 for the events at the front of the queue. */
  async #stage(batch: Batch): Promise<Staged[]> {
    const staged: Staged[] = [];
    for (let write; staged.length < MAX_BATCH && (write = this.#queue.first) !== undefined;) {
      let name: string | undefined;
      try {
        // A batch must not wait: its own events may hold the lock that this one needs.
        if (write.event.ready !== undefined && staged.length === 0) await write.event.ready;
        // Fail before the rename, so that a rejected event is not published.
        if (write.event.sync !== false && !this.#isBusSynced && staged.length === 0) this.#checkSyncable();
        const { done, value } = write.event.names.next();
        if ((name = value) === undefined) break;
        if (done || batch.stage(name, write.event)) {
          staged.push({ ...write, name, isNew: !done });
          this.#queue.shift();
        }
      } catch (error) {
        // The batch may hold the last file descriptors.
        if (name !== undefined && isOutOfFiles(error) && staged.length > 0) break;
        this.#queue.shift();
        this.#fail(write, error);
      }
      if (staged.length > 0 && this.#queue.size > 0 && isTurnOver()) {
        await yieldToEventLoop();
        batch.expireChecks();
      }
    }
    return staged;
  }

  /** Does steps 2 and 3. Returns the events that are published. */
  async #rename(batch: Batch, staged: readonly Staged[]): Promise<Staged[]> {
    const renamed: Staged[] = [];
    const syncFailure = await batch.sync().then(() => undefined, (error) => ({ error }));
    let chainFailure: typeof syncFailure;
    for (const write of staged) {
      try {
        const failure = syncFailure ?? (write.event.isChained ? chainFailure : undefined);
        if (failure !== undefined) throw failure.error;
        if (write.isNew) batch.rename(write.name, write.event);
        renamed.push(write);
      } catch (error) {
        if (write.isNew) batch.unstage(write.name, write.event);
        if (write.event.isChained) chainFailure = { error };
        this.#fail(write, error);
      }
    }
    for (const { name, isNew, event } of renamed) if (isNew) event.onRenamed?.(name);
    return renamed;
  }

  /** Rejects a write, and those in the queue that are chained to it. */
  #fail({ event, result }: Write, error: unknown): void {
    result.reject(error);
    if (!event.isChained) return;
    const queued = [...this.#queue];
    this.#queue.clear();
    for (const later of queued) {
      if (later.event.isChained) later.result.reject(error);
      else this.#queue.push(later);
    }
  }

  /**
   * Does step 4, and resolves the writes.
   *
   * @param earlier step 4 of the earlier batches, which may have more to sync
   */
  async #acknowledge(renamed: readonly Staged[], earlier: Promise<void>): Promise<void> {
    for (const { name, event, result } of renamed) if (event.sync === false) result.resolve(name);
    const waiting = renamed.filter(({ event }) => event.sync !== false);
    if (waiting.length === 0) return await earlier;
    // The writer of a stored event may have been killed before its syncs, or may have opted out of them.
    const others = waiting.filter(({ isNew }) => !isNew).flatMap(({ name, event }) => [
      `events/${name}`,
      ...listSidecars(event).flatMap(([part]) => [part, `${part}/${name}`]),
    ]);
    // Another program may have created the bus a moment ago.
    if (!this.#isBusSynced) others.push(".", "..");
    try {
      const syncs = others.map((path) => syncIfReadable(`${this.#bus}/${path}`));
      await Promise.all([syncPath(`${this.#bus}/events`), ...syncs]);
      this.#isBusSynced = true;
      await earlier;
      for (const { name, result } of waiting) result.resolve(name);
    } catch (error) {
      await earlier;
      const warning = `but it may not survive a power cut: ${reasonOf(error)}`;
      for (const { name, result } of waiting) {
        result.reject(new BusError("unknown-outcome", `published as ${name}, ${warning}`, { cause: error }));
      }
    }
  }

  #checkSyncable(): void {
    if (unlessMissing(() => checkPart(this.#bus, "events")) === undefined) return;
    try {
      Deno.openSync(`${this.#bus}/events`).close();
    } catch (error) {
      if (!(error instanceof Deno.errors.PermissionDenied)) throw error;
      const remedy = "see ollie doctor, or use --no-sync if the user may only write there";
      throw new Error(`this user may not read events/, and so cannot sync it; ${remedy}`);
    }
  }
}

/** Returns the sidecar files of an event, each with its content. */
function listSidecars({ via, headers }: NewEvent): (readonly [Sidecar, string])[] {
  return [
    ...via === undefined ? [] : [["via", `${via.join("\n")}\n`] as const],
    ...headers === undefined ? [] : [["headers", JSON.stringify(headers)] as const],
  ];
}

/** The files of one batch. */
class Batch {
  readonly #bus: string;
  readonly #checkBus: () => void;
  readonly #freeNames: FreeNames;
  readonly #began = performance.now();
  readonly #names = new Set<string>();
  /** The open files, each with whether to sync it. */
  readonly #files = new Map<Deno.FsFile, boolean>();
  /** The other syncs of step 2. */
  readonly #syncs = new Set<() => Promise<void>>();
  /** The path of a sidecar file, by its content. Further events with that content get a hard link to it. */
  readonly #sidecars = new Map<string, string>();
  /** The permissions of new files in the directories that have been checked. */
  readonly #parts = new Map<string, Permissions>();

  constructor(bus: string, checkBus: () => void, freeNames: FreeNames) {
    this.#bus = bus;
    this.#checkBus = checkBus;
    this.#freeNames = freeNames;
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  /** Creates the files of an event. Returns `false` if the name is taken. */
  stage(name: string, event: NewEvent): boolean {
    const { payload, sync = true, syncFirst } = event;
    const permissions = this.#checkPart("events");
    this.#checkPart("tmp");
    const temporary = `${this.#bus}/tmp/${name}`;
    let file: Deno.FsFile;
    try {
      file = createFile(temporary, payload instanceof Uint8Array ? payload : "", permissions);
    } catch (error) {
      if (error instanceof Deno.errors.AlreadyExists) return false;
      throw error;
    }
    let isFree = false;
    try {
      // The lock shows that the writer is alive, however long its syncs take.
      file.tryLockSync(true);
      isFree = this.#freeNames.has(`${this.#bus}/events/${name}`);
    } finally {
      if (!isFree) {
        file.close();
        discard(temporary);
      }
    }
    if (!isFree) return false;
    this.#files.set(file, sync && payload instanceof Uint8Array);
    try {
      for (const [part, text] of listSidecars(event)) this.#stageSidecar(part, name, text, sync);
    } catch (error) {
      this.unstage(name, event);
      throw error;
    }
    if (sync && syncFirst !== undefined) this.#syncs.add(syncFirst);
    this.#names.add(name);
    return true;
  }

  #stageSidecar(part: Sidecar, name: string, text: string, sync: boolean): void {
    const permissions = this.#checkPart(part);
    const path = `${this.#bus}/${part}/${name}`;
    const key = `${part} ${sync} ${text}`;
    const same = this.#sidecars.get(key);
    if (same !== undefined && tryLinkFile(same, path)) return;
    try {
      this.#files.set(createFile(path, text, permissions), sync);
    } catch (error) {
      if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
      // A killed publisher has left it.
      Deno.removeSync(path);
      this.#files.set(createFile(path, text, permissions), sync);
    }
    this.#sidecars.set(key, path);
    if (sync) this.#syncs.add(() => syncPath(`${this.#bus}/${part}`));
  }

  /** Syncs the files, and closes them. To close one in `events/` would cause a second watch event. */
  async sync(): Promise<void> {
    const files = [...this.#files].filter(([, sync]) => sync).map(([file]) => file.sync());
    const results = await Promise.allSettled([...files, ...this.#syncs.values().map((sync) => sync())]);
    if (results.length > 0) this.expireChecks();
    using open = new DisposableStack();
    for (const file of this.#files.keys()) open.use(file);
    for (const result of results) if (result.status === "rejected") throw result.reason;
    // Without their locks, old files would count as abandoned until they are renamed.
    if (performance.now() - this.#began < ABANDONED_MS / 2) return;
    for (const file of this.#files.keys()) file.utimeSync(new Date(), new Date());
  }

  /** Checks each directory again before its next use. Another user has had the time to replace it by a link. */
  expireChecks(): void {
    this.#parts.clear();
  }

  /** Publishes a staged event. */
  rename(name: string, { payload }: NewEvent): void {
    this.#checkPart("events");
    this.#checkPart("tmp");
    const [temporary, published] = [`${this.#bus}/tmp/${name}`, `${this.#bus}/events/${name}`];
    Deno.renameSync(payload instanceof Uint8Array ? temporary : payload(), published);
    if (!(payload instanceof Uint8Array)) discard(temporary);
    this.#freeNames.recordExisting(published);
  }

  /** Removes the files of an event that is not published. */
  unstage(name: string, event: NewEvent): void {
    try {
      // Without the temporary file, another process may have published the same copy. Its sidecar files must stay.
      Deno.lstatSync(`${this.#bus}/tmp/${name}`);
      for (const [part] of listSidecars(event)) {
        checkPart(this.#bus, part);
        discard(`${this.#bus}/${part}/${name}`);
      }
    } catch {
      // The caller needs the first error.
    }
    discard(`${this.#bus}/tmp/${name}`);
  }

  /** Refuses a link in the place of a directory. Returns the permissions of a new file there. */
  #checkPart(part: "events" | "tmp" | Sidecar): Permissions {
    if (this.#parts.size === 0) this.#checkBus();
    const permissions = this.#parts.get(part) ?? inheritPermissions(makePart(this.#bus, part), "file");
    this.#parts.set(part, permissions);
    return permissions;
  }
}

/** Number of checks that take as long as loading `node:fs`: 28 ms in Deno 2.9. */
const CHECKS_BEFORE_NODE_FS = 700;

/**
 * Finds out whether the name of a new event is free, as it nearly always is.
 *
 * For a missing file, `Deno.lstatSync` throws an error, which takes a third of the time of publishing an event.
 * `existsSync` of Node returns `false` instead, which is fast. But it also returns `false` if it fails. So `false`
 * counts only if `existsSync` has found a file of the previous batch.
 */
class FreeNames {
  #existing = "";
  /** Whether `existsSync` has found that file. */
  #works = false;
  #checks = 0;
  #existsSync: typeof NodeFs.existsSync | undefined;

  /** Records a file that has just been published. */
  recordExisting(path: string): void {
    this.#existing = path;
    this.#works = false;
  }

  /**
   * Whether a path is free, so that a file can be created there. A link without a target may count as free.
   *
   * @param path the path of the new file
   * @throws {Error} If the directory cannot be read.
   */
  has(path: string): boolean {
    if (++this.#checks > CHECKS_BEFORE_NODE_FS) {
      const existsSync = this.#existsSync ??= globalThis.process.getBuiltinModule("node:fs").existsSync;
      if ((this.#works ||= existsSync(this.#existing)) && !existsSync(path)) return true;
    }
    // For the stack of the expected error, Deno would parse a source map. That takes the executable over a millisecond.
    const limit = Error.stackTraceLimit;
    Error.stackTraceLimit = 0;
    try {
      return unlessMissing(() => Deno.lstatSync(path)) === undefined;
    } finally {
      Error.stackTraceLimit = limit;
    }
  }
}
