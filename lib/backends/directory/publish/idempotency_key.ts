/**
 * The files in `DIR/keys/`: one for each deduplication id of the last minutes, with the name of the event that was
 * published with it. Ids that last for days are in `DIR/deliveries/`, which is larger, and so is listed less often.
 *
 * A process locks the file while it publishes, so another one with the same id waits. The system unlocks the file of a
 * killed process. The name is synced before its event is published, and gets a newline once the event is synced. So a
 * key never outlives its event: without the newline, `events/` shows how far the process came before a kill or a power
 * cut.
 *
 * The name of a copy does not show when it was published, and another copy may take it after a kill. So the key of a
 * copy is `NAME/TIME/FILE`, with the time of the call and the identity of the event's file.
 *
 * An id that lasts for days counts only while its event is stored. So the limits of a directory bound these files, too.
 *
 * @module
 */
import { DEDUPLICATION_WINDOW_SECONDS } from "../../../core/bus/publish/options.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { writeAllSync } from "../../../platform/encoding/bytes.ts";
import { breakHardLink, openLocked, openLockFile, readLocked } from "../../../platform/files/locked_file.ts";
import { getParentDirectory, ignoreNotFound } from "../../../platform/files/paths.ts";
import { formatFileId, isSameInode, readRegularTextFile } from "../../../platform/files/regular_file.ts";
import { createFile, inheritPermissions, syncPath } from "../../../platform/files/writer.ts";
import { formatTime, parseEpochMs } from "../../../platform/time/clock.ts";
import { checkSubdirectory, ensureSubdirectory } from "../layout.ts";
import { isEventName, parseNameTime } from "../name.ts";

/** The directory of each window, and the form of the time that names a period between two removals of old files. */
const WINDOWS = {
  minutes: { part: "keys", period: "2026-05-08T12:34" },
  days: { part: "deliveries", period: "2026-05-08T12" },
} as const;

/** How long an id is remembered. */
export type DeduplicationWindow = keyof typeof WINDOWS;

/** How long a file stays after its window has ended, in milliseconds. The clocks of publishers may differ. */
const EXPIRY_MARGIN_MS = 120_000;

/** Maximum bytes of a file: a name, a time, the identity of a file, and a newline. */
const MAX_KEY_FILE_BYTES = 384;

/** Maximum time to wait for another publisher with the same id, in milliseconds. It has to sync twice. */
const LOCK_TIMEOUT_MS = 10_000;

/** Number of stale files that are removed after one sync. */
const REMOVAL_BATCH_SIZE = 1000;

/** The locked file of one deduplication id. */
export class IdempotencyKey implements Disposable {
  readonly #file: Deno.FsFile;
  readonly #directory: string;
  readonly #window: DeduplicationWindow;

  private constructor(file: Deno.FsFile, directory: string, window: DeduplicationWindow) {
    this.#file = file;
    this.#directory = directory;
    this.#window = window;
  }

  /**
   * Opens and locks the file, which is created if it is missing.
   *
   * @param deduplicationId any text
   * @param window how long the id is remembered
   * @throws {Deno.errors.Busy} If another process holds the lock for long.
   */
  static async open(
    busPath: string,
    deduplicationId: string,
    window: DeduplicationWindow = "minutes",
  ): Promise<IdempotencyKey> {
    const hash = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(deduplicationId));
    const name = new Uint8Array(hash, 0, 16).toHex();
    const { part } = WINDOWS[window];
    ensureSubdirectory(busPath, part);
    const directory = `${busPath}/${part}`;
    const path = `${directory}/${name}`;
    return new IdempotencyKey(breakHardLink(path, await openLockFile(path, LOCK_TIMEOUT_MS)), directory, window);
  }

  /**
   * Returns the event that was published with the deduplication id recently.
   *
   * @param now the current time, in nanoseconds since 1970
   * @param statEvent returns the file of an event, if it is in the directory
   */
  findPublishedName(now: bigint, statEvent: (name: string) => Deno.FileInfo | undefined): string | undefined {
    const text = this.#file.statSync().size > MAX_KEY_FILE_BYTES ? "" : readLocked(this.#file);
    const { name, time, fileId, isCommitted } = parseKey(text);
    const age = parseEpochMs(formatTime(now)) - parseEpochMs(time);
    if (!isEventName(name) || !(Math.abs(age) < 1000 * DEDUPLICATION_WINDOW_SECONDS[this.#window])) return undefined;
    if (isCommitted && this.#window === "minutes") return name;
    const file = statEvent(name);
    if (file === undefined) return undefined;
    return isCommitted || fileId === undefined || fileId === formatFileId(file) ? name : undefined;
  }

  /**
   * Records the name of an event that is about to be published.
   *
   * @param copy the current time and the event's file, if the name has the time of an original
   */
  recordName(name: string, copy?: { readonly now: bigint; readonly file: Deno.FileInfo }): void {
    this.#file.truncateSync(0);
    this.#file.seekSync(0, Deno.SeekMode.Start);
    writeAllSync(this.#file, copy === undefined ? name : `${name}/${formatTime(copy.now)}/${formatFileId(copy.file)}`);
  }

  /** Resolves when the name would survive a power cut. */
  async sync(): Promise<void> {
    await Promise.all([this.#file.sync(), syncPath(this.#directory)]);
  }

  /** Records that the event is stored, so that a missing event means one that has been removed. */
  async commit(sync: boolean): Promise<void> {
    if (!readLocked(this.#file).includes("\n")) writeAllSync(this.#file, "\n");
    if (sync) await this.#file.syncData();
  }

  /** Unlocks the file. */
  [Symbol.dispose](): void {
    this.#file.close();
  }
}

function parseKey(text: string): { name: string; time: string; fileId?: string; isCommitted: boolean } {
  // After a power cut, a NUL byte may stand in the place of the newline.
  const [line, ...rest] = text.replaceAll("\0", "").split("\n");
  const [name, time = parseNameTime(name), fileId] = line.split("/");
  return { name, time, fileId, isCommitted: rest.length > 0 };
}

/** Creates a file, unless it exists. Returns whether it is new. */
function tryCreateMarker(path: string): boolean {
  try {
    createFile(path, "", inheritPermissions(Deno.statSync(getParentDirectory(path)), "file")).close();
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return false;
    throw error;
  }
}

/**
 * Removes the files that no publisher needs any more. Of all processes, the first one in each period does so.
 *
 * @param window selects `keys/` or `deliveries/`
 */
export async function removeStaleKeysIfDue(busPath: string, window: DeduplicationWindow = "minutes"): Promise<void> {
  const { part, period } = WINDOWS[window];
  try {
    if (tryCreateMarker(`${busPath}/${part}/${new Date().toISOString().slice(0, period.length)}`)) {
      await removeStaleKeys(busPath, window);
    }
  } catch {
    // The event has been published, and prune removes the files, too.
  }
}

/**
 * Removes the files whose window has ended, and those in `deliveries/` whose events have been removed. A file that a
 * publisher has locked stays, and so does one that this user may not remove.
 *
 * @param window selects `keys/` or `deliveries/`
 * @param signal stops early when aborted
 * @returns the number of removed files
 * @throws {Error} If their directory cannot be read, or is a link.
 */
export async function removeStaleKeys(
  busPath: string,
  window: DeduplicationWindow,
  signal?: AbortSignal,
): Promise<number> {
  const { part } = WINDOWS[window];
  const directory = ignoreNotFound(() => checkSubdirectory(busPath, part));
  if (directory === undefined) return 0;
  const ttlMs = 1000 * DEDUPLICATION_WINDOW_SECONDS[window] + EXPIRY_MARGIN_MS;
  const isStale = (path: string) => {
    // A time far in the future is from a clock that was wrong.
    const isExpired = Math.abs(Date.now() - (readMtime(path) ?? Date.now())) > ttlMs;
    return isExpired || (window === "days" && isEventRemoved(busPath, path));
  };
  const stale: string[] = [];
  let removed = 0;
  const flush = async () => {
    // A power cut must not bring back an event without its key.
    if (window === "days" && stale.length > 0) await syncPath(`${busPath}/events`);
    for (const path of stale.splice(0)) {
      if (!isSameInode(checkSubdirectory(busPath, part), directory)) {
        throw new Error(`${busPath}/${part} has been replaced`);
      }
      if (await removeIfStale(path, isStale)) removed++;
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
  };
  for await (const { name } of Deno.readDir(`${busPath}/${part}`)) {
    if (signal?.aborted) break;
    const path = `${busPath}/${part}/${name}`;
    if (isStale(path)) stale.push(path);
    if (stale.length === REMOVAL_BATCH_SIZE) await flush();
    if (isTimeSliceOver()) await yieldToEventLoop();
  }
  await flush();
  return removed;
}

function readMtime(path: string): number | undefined {
  return ignoreNotFound(() => Deno.lstatSync(path))?.mtime?.getTime();
}

/** Whether the event of a key was stored, and is not any more. */
function isEventRemoved(busPath: string, path: string): boolean {
  try {
    const { name, isCommitted } = parseKey(readRegularTextFile(path, MAX_KEY_FILE_BYTES));
    return isCommitted && isEventName(name) && readMtime(`${busPath}/events/${name}`) === undefined;
  } catch {
    // It is not a key that this user may read. It is removed when its window ends.
    return false;
  }
}

/**
 * Removes a file, unless a publisher has locked or renewed it. A publisher that waits for the lock creates another
 * file.
 */
async function removeIfStale(path: string, isStale: (path: string) => boolean): Promise<boolean> {
  try {
    // Publishers lock only the keys, and other users may not open the marker of a period.
    using _lock = /\/[0-9a-f]{32}$/.test(path) && Deno.lstatSync(path).isFile ? await openLocked(path, 0) : undefined;
    if (!isStale(path)) return false;
    Deno.removeSync(path);
    return true;
  } catch {
    return false;
  }
}
