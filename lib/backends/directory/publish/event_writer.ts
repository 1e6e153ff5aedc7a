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
import type { PublishOptions } from "../../../core/bus/bus.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { Queue } from "../../../platform/async/queue.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { ignoreNotFound, statLikelyMissing } from "../../../platform/files/paths.ts";
import {
  createFile,
  inheritPermissions,
  type Permissions,
  removeQuietly,
  syncIfReadable,
  syncPath,
  tryLinkFile,
} from "../../../platform/files/writer.ts";
import { errorReason, isOutOfDescriptors } from "../../../platform/runtime/errors.ts";
import { checkSubdirectory, ensureSubdirectory } from "../layout.ts";
import type { Origin } from "../name.ts";

/** Maximum number of events in a batch. Each holds a file open. */
const MAX_BATCH_SIZE = 100;

/** Retry interval while another process holds the name of an event, in milliseconds. */
const NAME_POLL_INTERVAL_MS = 1;

/** Age at which a temporary file without a lock counts as left by a killed process, in milliseconds. */
export const ABANDONED_FILE_AGE_MS = 2000;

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
  /** Is called when the event holds its name, with its file in `tmp/`. If it throws, the event fails. */
  readonly onStaged?: (name: string, file: Deno.FsFile) => void;
  /** Syncs another file that must reach the disk before the event does. */
  readonly syncFirst?: () => Promise<void>;
  /** Is called when the event fails in steps 1 to 3, before any later event is renamed. */
  readonly onFailed?: (error: unknown) => void;
  /** Returns the failure of an earlier event that stands for this one. This one then fails, too. */
  readonly findFailure?: () => { readonly error: unknown } | undefined;
  /** Is called when the event is in `events/`, in the order of the events. `stored` settles after step 4. */
  readonly onRenamed?: (name: string, stored: Promise<unknown>) => void;
}

/** The members by which an event gets its name, and is published once. */
export type Naming = Pick<NewEvent, "names" | "ready" | "onStaged" | "syncFirst" | "onFailed" | "findFailure">;

/** A call of {@linkcode EventWriter.write}. */
interface PendingWrite {
  readonly event: NewEvent;
  readonly result: PromiseWithResolvers<string>;
}

/** An event of a batch. */
interface StagedWrite extends PendingWrite {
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
  readonly #busPath: string;
  readonly #checkBus: () => void;
  readonly #queue = new Queue<PendingWrite>();
  readonly #nameChecker = new FreeNameChecker();
  /** The batch between steps 1 and 3. */
  #batch: Batch | undefined;
  /** Resolves when all batches so far have passed step 4. */
  #acknowledged = Promise.resolve();
  #isRunning = false;
  #isBusSynced = false;

  /** @param checkBus throws if another user has replaced the directory itself */
  constructor(busPath: string, checkBus: () => void = () => {}) {
    this.#busPath = busPath;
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
      const batch = this.#batch = new Batch(this.#busPath, this.#checkBus, this.#nameChecker);
      const staged = await this.#stage(batch);
      const renamed = await this.#rename(batch, staged);
      this.#batch = undefined;
      this.#acknowledged = this.#acknowledge(renamed, this.#acknowledged);
      if (staged.length === 0 && this.#queue.size > 0) {
        await new Promise((resolve) => setTimeout(resolve, NAME_POLL_INTERVAL_MS));
      }
    }
    this.#isRunning = false;
  }

  /** Does step 1 for the events at the front of the queue. */
  async #stage(batch: Batch): Promise<StagedWrite[]> {
    const staged: StagedWrite[] = [];
    for (let write; staged.length < MAX_BATCH_SIZE && (write = this.#queue.first) !== undefined;) {
      let name: string | undefined;
      try {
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
        if (name !== undefined && isOutOfDescriptors(error) && staged.length > 0) break;
        this.#queue.shift();
        this.#fail(write, error);
      }
      if (staged.length > 0 && this.#queue.size > 0 && isTimeSliceOver()) {
        await yieldToEventLoop();
        batch.expireChecks();
      }
    }
    return staged;
  }

  /** Does steps 2 and 3. Returns the events that are published. */
  async #rename(batch: Batch, staged: readonly StagedWrite[]): Promise<StagedWrite[]> {
    const renamed: StagedWrite[] = [];
    const syncFailure = await batch.sync().then(() => undefined, (error) => ({ error }));
    let chainFailure: typeof syncFailure;
    for (const write of staged) {
      try {
        const failure = syncFailure ?? write.event.findFailure?.() ??
          (write.event.isChained ? chainFailure : undefined);
        if (failure !== undefined) throw failure.error;
        if (write.isNew) batch.rename(write.name, write.event);
        renamed.push(write);
      } catch (error) {
        if (write.isNew) batch.unstage(write.name, write.event);
        if (write.event.isChained) chainFailure = { error };
        this.#fail(write, error);
      }
    }
    for (const { name, isNew, event, result } of renamed) if (isNew) event.onRenamed?.(name, result.promise);
    return renamed;
  }

  /** Rejects a write, and those in the queue that are chained to it. */
  #fail({ event, result }: PendingWrite, error: unknown): void {
    event.onFailed?.(error);
    result.reject(error);
    // A conflict is a stale retry, whose producer has had its result. The chain has the events of other clients, too.
    if (!event.isChained || (error instanceof BusError && error.code === "conflict")) return;
    const queued = [...this.#queue];
    this.#queue.clear();
    for (const laterWrite of queued) {
      if (laterWrite.event.isChained) laterWrite.result.reject(error);
      else this.#queue.push(laterWrite);
    }
  }

  /**
   * Does step 4, and resolves the writes.
   *
   * @param previousBatches step 4 of the earlier batches, which may have more to sync
   */
  async #acknowledge(renamed: readonly StagedWrite[], previousBatches: Promise<void>): Promise<void> {
    for (const { name, event, result } of renamed) if (event.sync === false) result.resolve(name);
    const awaitingSync = renamed.filter(({ event }) => event.sync !== false);
    if (awaitingSync.length === 0) return await previousBatches;
    // The writer of a stored event may have been killed before its syncs, or may have opted out of them.
    const extraSyncPaths = awaitingSync.filter(({ isNew }) => !isNew).flatMap(({ name, event }) => [
      `events/${name}`,
      ...listSidecars(event).flatMap(([subdirectory]) => [subdirectory, `${subdirectory}/${name}`]),
    ]);
    // Another program may have created the bus a moment ago.
    if (!this.#isBusSynced) extraSyncPaths.push(".", "..");
    try {
      const syncs = extraSyncPaths.map((path) => syncIfReadable(`${this.#busPath}/${path}`));
      await Promise.all([syncPath(`${this.#busPath}/events`), ...syncs]);
      this.#isBusSynced = true;
      await previousBatches;
      for (const { name, result } of awaitingSync) result.resolve(name);
    } catch (error) {
      await previousBatches;
      const warning = `but it may not survive a power cut: ${errorReason(error)}`;
      for (const { name, result } of awaitingSync) {
        result.reject(new BusError("unknown-outcome", `published as ${name}, ${warning}`, { cause: error }));
      }
    }
  }

  #checkSyncable(): void {
    if (ignoreNotFound(() => checkSubdirectory(this.#busPath, "events")) === undefined) return;
    try {
      Deno.openSync(`${this.#busPath}/events`).close();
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
  readonly #busPath: string;
  readonly #checkBus: () => void;
  readonly #nameChecker: FreeNameChecker;
  readonly #startedAt = performance.now();
  readonly #names = new Set<string>();
  /** The open files, each with whether to sync it. */
  readonly #files = new Map<Deno.FsFile, boolean>();
  /** The other syncs of step 2. */
  readonly #syncs = new Set<() => Promise<void>>();
  /** The path of a sidecar file, by its content. Further events with that content get a hard link to it. */
  readonly #sidecars = new Map<string, string>();
  /** The permissions of new files in the directories that have been checked. */
  readonly #checkedDirectories = new Map<string, Permissions>();

  constructor(busPath: string, checkBus: () => void, nameChecker: FreeNameChecker) {
    this.#busPath = busPath;
    this.#checkBus = checkBus;
    this.#nameChecker = nameChecker;
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  /** Creates the files of an event. Returns `false` if the name is taken. */
  stage(name: string, event: NewEvent): boolean {
    const { payload, sync = true, syncFirst } = event;
    const permissions = this.#checkSubdirectory("events");
    this.#checkSubdirectory("tmp");
    const temporary = `${this.#busPath}/tmp/${name}`;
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
      isFree = this.#nameChecker.isFree(`${this.#busPath}/events/${name}`);
    } finally {
      if (!isFree) {
        file.close();
        removeQuietly(temporary);
      }
    }
    if (!isFree) return false;
    this.#files.set(file, sync && payload instanceof Uint8Array);
    try {
      for (const [subdirectory, text] of listSidecars(event)) this.#stageSidecar(subdirectory, name, text, sync);
      event.onStaged?.(name, file);
    } catch (error) {
      this.unstage(name, event);
      throw error;
    }
    if (sync && syncFirst !== undefined) this.#syncs.add(syncFirst);
    this.#names.add(name);
    return true;
  }

  #stageSidecar(subdirectory: Sidecar, name: string, text: string, sync: boolean): void {
    const permissions = this.#checkSubdirectory(subdirectory);
    const path = `${this.#busPath}/${subdirectory}/${name}`;
    const key = `${subdirectory} ${sync} ${text}`;
    const identicalPath = this.#sidecars.get(key);
    if (identicalPath !== undefined && tryLinkFile(identicalPath, path)) return;
    try {
      this.#files.set(createFile(path, text, permissions), sync);
    } catch (error) {
      if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
      // A killed publisher has left it.
      Deno.removeSync(path);
      this.#files.set(createFile(path, text, permissions), sync);
    }
    this.#sidecars.set(key, path);
    if (sync) this.#syncs.add(() => syncPath(`${this.#busPath}/${subdirectory}`));
  }

  /** Syncs the files, and closes them. To close one in `events/` would cause a second watch event. */
  async sync(): Promise<void> {
    const files = [...this.#files].filter(([, sync]) => sync).map(([file]) => file.sync());
    const results = await Promise.allSettled([...files, ...this.#syncs.values().map((sync) => sync())]);
    if (results.length > 0) this.expireChecks();
    using openFiles = new DisposableStack();
    for (const file of this.#files.keys()) openFiles.use(file);
    for (const result of results) if (result.status === "rejected") throw result.reason;
    // Without their locks, old files would count as abandoned until they are renamed.
    if (performance.now() - this.#startedAt < ABANDONED_FILE_AGE_MS / 2) return;
    for (const file of this.#files.keys()) file.utimeSync(new Date(), new Date());
  }

  /** Checks each directory again before its next use. Another user has had the time to replace it by a link. */
  expireChecks(): void {
    this.#checkedDirectories.clear();
  }

  /** Publishes a staged event. */
  rename(name: string, { payload }: NewEvent): void {
    this.#checkSubdirectory("events");
    this.#checkSubdirectory("tmp");
    const [temporary, published] = [`${this.#busPath}/tmp/${name}`, `${this.#busPath}/events/${name}`];
    Deno.renameSync(payload instanceof Uint8Array ? temporary : payload(), published);
    if (!(payload instanceof Uint8Array)) removeQuietly(temporary);
    this.#nameChecker.recordExisting(published);
  }

  /** Removes the files of an event that is not published. */
  unstage(name: string, event: NewEvent): void {
    try {
      // Without the temporary file, another process may have published the same copy. Its sidecar files must stay.
      Deno.lstatSync(`${this.#busPath}/tmp/${name}`);
      for (const [subdirectory] of listSidecars(event)) {
        checkSubdirectory(this.#busPath, subdirectory);
        removeQuietly(`${this.#busPath}/${subdirectory}/${name}`);
      }
    } catch {
      // The caller needs the first error.
    }
    removeQuietly(`${this.#busPath}/tmp/${name}`);
  }

  /** Refuses a link in the place of a directory. Returns the permissions of a new file there. */
  #checkSubdirectory(subdirectory: "events" | "tmp" | Sidecar): Permissions {
    if (this.#checkedDirectories.size === 0) this.#checkBus();
    const permissions = this.#checkedDirectories.get(subdirectory) ??
      inheritPermissions(ensureSubdirectory(this.#busPath, subdirectory), "file");
    this.#checkedDirectories.set(subdirectory, permissions);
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
class FreeNameChecker {
  #existingPath: string | undefined;
  /** Whether `existsSync` has found that file. */
  #isExistsSyncReliable = false;
  #checkCount = 0;
  #existsSync: typeof NodeFs.existsSync | undefined;

  /** Records a file that has just been published. */
  recordExisting(path: string): void {
    this.#existingPath = path;
    this.#isExistsSyncReliable = false;
  }

  /**
   * Whether a path is free, so that a file can be created there. A link without a target may count as free.
   *
   * @param path the path of the new file
   * @throws {Error} If the directory cannot be read.
   */
  isFree(path: string): boolean {
    if (++this.#checkCount > CHECKS_BEFORE_NODE_FS && this.#existingPath !== undefined) {
      const existsSync = this.#existsSync ??= globalThis.process.getBuiltinModule("node:fs").existsSync;
      if ((this.#isExistsSyncReliable ||= existsSync(this.#existingPath)) && !existsSync(path)) return true;
    }
    return statLikelyMissing(path) === undefined;
  }
}
