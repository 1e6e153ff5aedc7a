/**
 * Writes events into a directory, so that they survive a power cut. Queued events form a batch, which passes
 * four steps: a group commit.
 *
 * 1. Stage each event: create `tmp/NAME`, which locks the name, and its sidecar files in `headers/` and `via/`.
 * 2. Sync these files, and the directories of the sidecar files. If an event has a key, a producer or a schedule, the
 *    ledger then decides about the batch: `staged_events.ts`.
 * 3. Rename each `tmp/NAME` into `events/`. So a reader never sees a part of an event, also after a power cut.
 * 4. Sync `events/`, while the next batch begins. Acknowledge the events after those of the earlier batches.
 *
 * The syncs run at once on other threads. All other system calls are synchronous, since each takes only microseconds.
 *
 * @module
 */
import type { Published, PublishResult, RawPublishOptions } from "../../../core/bus/bus.ts";
import { KeyQuotaError } from "../../../core/bus/publish/key_quota.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { Queue } from "../../../platform/async/queue.ts";
import { BusError, toErrorCode, toUnacknowledgedError } from "../../../platform/errors/bus_error.ts";
import { ignoreNotFound, lstatIfExists } from "../../../platform/files/paths.ts";
import { needsPrompt, requestPermission } from "../../../platform/files/permission_prompt.ts";
import type { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { openRegularFile } from "../../../platform/files/regular_file.ts";
import {
  createFile,
  inheritPermissions,
  type Permissions,
  removeQuietly,
  syncIfReadable,
  syncPath,
  tryLinkFile,
} from "../../../platform/files/writer.ts";
import { errorReason, isOutOfDescriptors, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { loadNodeFs, type OpenFile } from "../../../platform/runtime/system.ts";
import { realTime } from "../../../platform/time/clock.ts";
import {
  isEventName,
  mayBeCopiedByLink,
  mayHaveHeaders,
  parseNameTime,
  type Spelling,
} from "../../store/event_name.ts";
import type { NewEvent } from "../../store/ledger.ts";
import { checkSubdirectory, ensureSubdirectory, statEvent } from "../layout.ts";

/** Maximum number of events in a batch. Each holds a file open. */
const MAX_BATCH_SIZE = 100;

/** Retry interval while another process holds the name of an event, in milliseconds. */
const NAME_POLL_INTERVAL_MS = 1;

/** Age at which a temporary file without a lock counts as left by a killed process, in milliseconds. */
export const ABANDONED_FILE_AGE_MS = 2000;

/** An event that is to be written. Its options have been checked. */
export interface EventFile extends Pick<RawPublishOptions, "sync" | "via" | "headers"> {
  readonly payload: Uint8Array;
  /**
   * Yields names until one is free, once the earlier events are staged. It yields `undefined` to wait for them or for
   * another process. If the event needs no file, it returns the id of the event or the schedule that stands for it.
   */
  readonly names: Iterator<string | undefined, string>;
  /** The event as the ledger takes it, if the ledger has to decide about it. */
  readonly entry?: NewEvent;
  /** Whether the event must fail if an earlier event with this flag fails while it waits. `@default {false}` */
  readonly isChained?: boolean;
  /** Called when the event is in `events/`, in the order of the events. `stored` settles after step 4. */
  readonly onRenamed?: (name: string, stored: Promise<unknown>) => void;
}

/** A call of {@linkcode EventWriter.write}. */
interface PendingWrite {
  readonly event: EventFile;
  readonly result: PromiseWithResolvers<Published>;
}

/** An event of a batch. */
export interface StagedWrite extends PendingWrite {
  readonly name: string;
  /** The event's file in `tmp/`, if it needs one. The file is open until step 3. */
  readonly file: OpenFile | undefined;
}

/** An event after step 3. */
interface StoredWrite extends PendingWrite {
  readonly published: Published;
  /**
   * Whether the batch has added the event's file. Otherwise the directory had the event already, or it is a schedule.
   */
  readonly isNew: boolean;
}

/** The decision of the ledger about an event. */
export interface Decision {
  readonly result: PublishResult;
  /** Whether the ledger lists the event's file, or may. The file must then not be removed. */
  readonly isStaged: boolean;
  /** Why the original of a repeat is still in `tmp/`, if an earlier batch has left it there. */
  readonly originalFailure?: Failure;
}

/** A thrown value. */
export interface Failure {
  readonly error: unknown;
}

/** The ledger of a directory, as its writer uses it. */
export interface BatchLedger {
  /** Decides about the events of a batch, once their files are synced. If it fails, plain events have no decision. */
  decide(writes: readonly StagedWrite[], filesSynced: Promise<void>): Promise<(Decision | undefined)[]>;
  /** Takes over the staged files of the last batch, since the writer could not rename one. */
  recordFailedRename(): void;
}

type Sidecar = "headers" | "via";

/** Returns which sidecar files an event has, for its name. */
export function chooseSpelling({ via, headers }: RawPublishOptions): Spelling {
  return via !== undefined ? "linked" : headers !== undefined ? "headed" : "published";
}

/** Returns the result of an event. Without a file, it is a copy of the stored event with its name. */
export function toPublished({ name, file }: Pick<StagedWrite, "name" | "file">): Published {
  return { id: name, time: parseNameTime(name), ...file === undefined && { duplicate: true } };
}

/** Whether a process holds the lock of a file in `tmp/`. Its writer does so from step 1 until just before step 3. */
export function isBeingWritten(path: string): boolean {
  try {
    using file = openRegularFile(path);
    return file.tryLockSync?.(false) === false;
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error;
    return false;
  }
}

/** Writes the events of one directory, in the order of the calls. Missing directories are created. */
export class EventWriter {
  readonly #bus: PinnedPath;
  readonly #ledger: BatchLedger | undefined;
  readonly #queue = new Queue<PendingWrite>();
  readonly #nameChecker = new FreeNameChecker();
  /** The batch between steps 1 and 3. */
  #batch: Batch | undefined;
  /** Resolves when all batches so far have passed step 4. */
  #acknowledged = Promise.resolve();
  #isRunning = false;
  #isBusSynced = false;

  /** @param ledger required for events that have an `entry` */
  constructor(bus: PinnedPath, ledger?: BatchLedger) {
    this.#bus = bus;
    this.#ledger = ledger;
  }

  /**
   * Writes an event.
   *
   * @throws {BusError} If the event is published, but cannot be synced.
   * @throws {Error} If the event cannot be written. Then no part of it is left.
   */
  write(event: EventFile): Promise<Published> {
    const result = Promise.withResolvers<Published>();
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
      const batch = this.#batch = new Batch(this.#bus.path, this.#nameChecker);
      const staged = await this.#stage(batch);
      const renamed = await this.#rename(batch, staged);
      this.#batch = undefined;
      this.#acknowledged = this.#acknowledge(renamed, this.#acknowledged);
      if (staged.length === 0 && this.#queue.size > 0) {
        await new Promise<void>((resolve) => realTime.setTimeout(resolve, NAME_POLL_INTERVAL_MS));
      }
    }
    this.#isRunning = false;
  }

  /** Stages the events at the front of the queue (step 1). */
  async #stage(batch: Batch): Promise<StagedWrite[]> {
    const staged: StagedWrite[] = [];
    for (let write; staged.length < MAX_BATCH_SIZE && (write = this.#queue.first) !== undefined;) {
      let name: string | undefined;
      try {
        // Fail before the rename, so that a rejected event is not published.
        if (write.event.sync !== false && !this.#isBusSynced && staged.length === 0) this.#checkSyncable();
        const { done, value } = write.event.names.next();
        if ((name = value) === undefined) break;
        const file = done ? undefined : batch.stage(name, write.event);
        if (done || file !== undefined) {
          staged.push({ ...write, name, file });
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

  /** Syncs and renames the staged files (steps 2 and 3). Returns the events that are published. */
  async #rename(batch: Batch, staged: readonly StagedWrite[]): Promise<StoredWrite[]> {
    const syncing = batch.sync();
    const [syncFailure, decisions] = await Promise.all([
      syncing.then(() => undefined, (error) => ({ error })),
      staged.some(({ event }) => event.entry) ? this.#ledger?.decide(staged, syncing) : undefined,
    ]);
    batch.close(decisions === undefined);
    const stored: StoredWrite[] = [];
    const failedRenames = new Map<string, Failure>();
    let chainFailure: Failure | undefined;
    for (const [index, write] of staged.entries()) {
      const { name, file, event } = write;
      const decision = decisions?.[index];
      const published = decision?.result ?? toPublished(write);
      try {
        const failure = syncFailure ?? (event.isChained ? chainFailure : undefined);
        if (failure !== undefined) throw failure.error;
        if (published instanceof Error) throw published;
        const isNew = file !== undefined && decision?.isStaged !== false;
        // A repeat succeeds only if its original has reached `events/`.
        const originalFailure = decision?.originalFailure ?? failedRenames.get(published.id);
        if (originalFailure !== undefined) throw originalFailure.error;
        if (isNew) batch.rename(name, decision !== undefined);
        else if (file !== undefined) batch.unstage(name, event);
        stored.push({ ...write, published, isNew });
      } catch (error) {
        if (decision?.isStaged) {
          this.#ledger?.recordFailedRename();
          failedRenames.set(name, { error });
        } else if (file !== undefined) batch.unstage(name, event);
        if (breaksChain(event, error)) chainFailure = { error };
        // Any process may still rename a file that the ledger has accepted.
        const isCommitted = decision !== undefined && !(published instanceof Error);
        const message = `cannot publish to ${this.#bus.name}: ${errorReason(error, this.#bus.path)}`;
        this.#fail(write, isCommitted ? toUnacknowledgedError(new Error(message, { cause: error })) : error);
      }
    }
    for (const { published, isNew, event, result } of stored) {
      if (isNew) event.onRenamed?.(published.id, result.promise);
    }
    return stored;
  }

  /** Rejects a write, and those in the queue that are chained to it. */
  #fail({ event, result }: PendingWrite, error: unknown): void {
    result.reject(error);
    if (!breaksChain(event, error)) return;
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
  async #acknowledge(renamed: readonly StoredWrite[], previousBatches: Promise<void>): Promise<void> {
    for (const { published, event, result } of renamed) if (event.sync === false) result.resolve(published);
    const awaitingSync = renamed.filter(({ event }) => event.sync !== false);
    if (awaitingSync.length === 0) return await previousBatches;
    // The writer of a stored event may have been killed before its syncs, or may have opted out of them.
    const extraSyncPaths = awaitingSync.flatMap(({ isNew, published: { id } }) => {
      if (isNew || !isEventName(id)) return [];
      const sidecars = [...mayBeCopiedByLink(id) ? ["via"] : [], ...mayHaveHeaders(id) ? ["headers"] : []];
      return [`events/${id}`, ...sidecars.flatMap((subdirectory) => [subdirectory, `${subdirectory}/${id}`])];
    });
    // Another program may have created the bus a moment ago.
    if (!this.#isBusSynced) extraSyncPaths.push(".", "..");
    try {
      const syncs = extraSyncPaths.map((path) => syncIfReadable(`${this.#bus.path}/${path}`));
      await Promise.all([syncPath(`${this.#bus.path}/events`), ...syncs]);
      this.#isBusSynced = true;
      await previousBatches;
      for (const { published, result } of awaitingSync) result.resolve(published);
    } catch (error) {
      await previousBatches;
      const warning = `but it may not survive a power cut: ${errorReason(error)}`;
      for (const { published, result } of awaitingSync) {
        result.reject(new BusError("unknown-outcome", `published as ${published.id}, ${warning}`, { cause: error }));
      }
    }
  }

  #checkSyncable(): void {
    if (ignoreNotFound(() => checkSubdirectory(this.#bus.path, "events")) === undefined) return;
    try {
      Deno.openSync(`${this.#bus.path}/events`).close();
    } catch (error) {
      if (!(error instanceof Deno.errors.PermissionDenied)) throw error;
      const remedy = "see ollie doctor, or use --no-sync if the user may only write there";
      throw new Error(`this user may not read events/, and so cannot sync it; ${remedy}`);
    }
  }
}

/**
 * Whether an error must fail the later events of a chain. A conflict does not: it is a stale retry, whose producer has
 * had its result, and the chain has the events of other clients, too. Nor does one user's full quota of keys.
 */
function breaksChain({ isChained }: EventFile, error: unknown): boolean {
  return isChained === true && toErrorCode(error) !== "conflict" && !(error instanceof KeyQuotaError);
}

/** Returns the sidecar files of an event, each with its content. `sidecars.ts` describes them. */
function listSidecars({ via, headers }: EventFile): (readonly [Sidecar, string])[] {
  return [
    ...via === undefined ? [] : [["via", `${via.join("\n")}\n${headers === undefined ? "" : "\n"}`] as const],
    ...headers === undefined ? [] : [["headers", JSON.stringify(headers)] as const],
  ];
}

/** The files of one batch. */
class Batch {
  readonly #busPath: string;
  readonly #nameChecker: FreeNameChecker;
  readonly #startedAt = realTime.now();
  readonly #names = new Set<string>();
  /** The open files, each with whether to sync it. */
  readonly #files = new Map<OpenFile, boolean>();
  /** The directories of the sidecar files that are synced. */
  readonly #sidecarDirectories = new Set<string>();
  /** The path of a sidecar file, by its content. Further events with that content get a hard link to it. */
  readonly #sidecars = new Map<string, string>();
  /** The permissions of new files in the directories that have been checked. */
  readonly #checkedDirectories = new Map<string, Permissions>();
  /** Those of these permissions that a new file has without a change. */
  readonly #defaultPermissions = new Set<Permissions>();

  constructor(busPath: string, nameChecker: FreeNameChecker) {
    this.#busPath = busPath;
    this.#nameChecker = nameChecker;
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  /** Creates the files of an event. Returns the one in `tmp/`; `undefined` if the name is taken. */
  stage(name: string, event: EventFile): OpenFile | undefined {
    const { payload, sync = true } = event;
    // A program that started with `--allow-read` was not asked when it opened the bus.
    if (this.#names.size === 0 && needsPrompt("write", `${this.#busPath}/tmp`)) {
      requestPermission(`publish to ${this.#busPath}`, "write", this.#busPath);
    }
    const permissions = this.#checkSubdirectory("events");
    this.#checkSubdirectory("tmp");
    const temporary = `${this.#busPath}/tmp/${name}`;
    let file: OpenFile;
    try {
      file = createFile(temporary, payload, permissions, this.#defaultPermissions);
    } catch (error) {
      if (error instanceof Deno.errors.AlreadyExists) return undefined;
      throw error;
    }
    let isFree = false;
    try {
      // The lock shows that the writer is alive, however long its syncs take.
      file.tryLockSync?.(true);
      isFree = this.#nameChecker.isFree(`${this.#busPath}/events/${name}`);
    } finally {
      if (!isFree) {
        file.close();
        removeQuietly(temporary);
      }
    }
    if (!isFree) return undefined;
    this.#files.set(file, sync);
    try {
      for (const [subdirectory, text] of listSidecars(event)) this.#stageSidecar(subdirectory, name, text, sync);
    } catch (error) {
      this.unstage(name, event);
      throw error;
    }
    this.#names.add(name);
    return file;
  }

  #stageSidecar(subdirectory: Sidecar, name: string, text: string, sync: boolean): void {
    const permissions = this.#checkSubdirectory(subdirectory);
    const path = `${this.#busPath}/${subdirectory}/${name}`;
    const key = `${subdirectory} ${sync} ${text}`;
    const identicalPath = this.#sidecars.get(key);
    if (identicalPath !== undefined && tryLinkFile(identicalPath, path)) return;
    try {
      this.#files.set(createFile(path, text, permissions, this.#defaultPermissions), sync);
    } catch (error) {
      if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
      // A killed publisher has left it.
      Deno.removeSync(path);
      this.#files.set(createFile(path, text, permissions), sync);
    }
    this.#sidecars.set(key, path);
    if (sync) this.#sidecarDirectories.add(`${this.#busPath}/${subdirectory}`);
  }

  /** Syncs the files, and the directories of the sidecar files. */
  async sync(): Promise<void> {
    const files = [...this.#files].filter(([, sync]) => sync).map(([file]) => file.sync());
    const results = await Promise.allSettled([...files, ...this.#sidecarDirectories.values().map(syncPath)]);
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  /**
   * Closes the files, which unlocks them. To close one in `events/` would cause a second watch event.
   *
   * @param renews whether to update the times of old files, which would otherwise count as abandoned unless the ledger
   *   lists them
   */
  close(renews: boolean): void {
    this.expireChecks();
    const isOld = realTime.now() - this.#startedAt > ABANDONED_FILE_AGE_MS / 2;
    for (const file of this.#files.keys()) {
      if (renews && isOld) {
        const now = new Date(realTime.dateNow());
        tryOrUndefined(() => file.utimeSync(now, now));
      }
      file.close();
    }
  }

  /** Checks each directory again before its next use. Another user has had the time to replace it by a link. */
  expireChecks(): void {
    this.#checkedDirectories.clear();
  }

  /**
   * Publishes a staged event.
   *
   * @param isShared whether the ledger lists its file, so that another process may have done the rename
   */
  rename(name: string, isShared: boolean): void {
    this.#checkSubdirectory("events");
    this.#checkSubdirectory("tmp");
    const published = `${this.#busPath}/events/${name}`;
    try {
      Deno.renameSync(`${this.#busPath}/tmp/${name}`, published);
    } catch (error) {
      if (!(isShared && error instanceof Deno.errors.NotFound && statEvent(this.#busPath, name))) throw error;
    }
    this.#nameChecker.recordExisting(published);
  }

  /** Removes the files of an event that is not published. */
  unstage(name: string, event: EventFile): void {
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
    return this.#checkedDirectories.getOrInsertComputed(
      subdirectory,
      () => inheritPermissions(ensureSubdirectory(this.#busPath, subdirectory), "file"),
    );
  }
}

/** Number of checks that take as long as loading `node:fs`: 28 ms in Deno 2.9. */
const CHECKS_BEFORE_NODE_FS = 700;

/**
 * Finds out whether the name of a new event is free, as it nearly always is.
 *
 * WORKAROUND(Deno 2.9.6): For a missing file, `Deno.lstatSync` throws an error, which takes a third of the time of
 * publishing an event. `existsSync` of Node returns `false` instead, which is fast. But it also returns `false` if it
 * fails. So `false` counts only if `existsSync` has found a file of the previous batch.
 */
class FreeNameChecker {
  #existingPath: string | undefined;
  /** Whether `existsSync` has found a file that is known to exist, and so can be trusted. */
  #isExistsSyncReliable = false;
  #checkCount = 0;

  /** Records a file that has just been published. */
  recordExisting(path: string): void {
    this.#existingPath = path;
    this.#isExistsSyncReliable = false;
  }

  /**
   * Whether a path is free, so that a file can be created there. A link without a target may count as free.
   *
   * @throws {Error} If the directory cannot be read.
   */
  isFree(path: string): boolean {
    if (++this.#checkCount > CHECKS_BEFORE_NODE_FS && this.#existingPath !== undefined) {
      const { existsSync } = loadNodeFs();
      if ((this.#isExistsSyncReliable ||= existsSync(this.#existingPath)) && !existsSync(path)) return true;
    }
    return lstatIfExists(path) === undefined;
  }
}
