/**
 * Reads events from their files, synchronously. A small file takes 9 µs, and 40 µs asynchronously, through another
 * thread.
 *
 * Other users may write to a bus's directory. So only plain files are read. A link could lead to a file that only this
 * process may read, and a named pipe would block it.
 *
 * @module
 */
import { describeUnreadableEvent, OversizedEventError, UnreadableEventError } from "../../core/event/errors.ts";
import { RawEvent } from "../../core/event/event.ts";
import { MAX_PAYLOAD_BYTES } from "../../core/event/limits.ts";
import { wrapError } from "../../platform/errors/bus_error.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import type { PinnedPath } from "../../platform/files/pinned_path.ts";
import {
  FileTooLargeError,
  isSharedDirectory,
  NotRegularFileError,
  openRegularFile,
  readIfUnchanged,
  readRegularFile,
} from "../../platform/files/regular_file.ts";
import { syncIfReadable } from "../../platform/files/writer.ts";
import { errorReason, hasCode, isOutOfDescriptors } from "../../platform/runtime/errors.ts";
import type { FileInfo } from "../../platform/runtime/system.ts";
import { realTime } from "../../platform/time/clock.ts";
import { parseName } from "../store/event_name.ts";
import type { RowContent } from "../store/event_table.ts";
import { checkSubdirectory } from "./layout.ts";
import { readSidecars } from "./sidecars.ts";

/** Time between two checks of the directory's permissions, in milliseconds. */
const PERMISSION_CHECK_INTERVAL_MS = 1000;

const NO_BYTES = new Uint8Array();

/** Receives a payload that its row has not cached, and the file as it was before the read. */
type ReadListener = (name: string, payload: Uint8Array, file: FileInfo) => void;

/** The error for a failed sync of the names in `events/`. A later one may succeed. */
class SyncError extends Error {
  override name = "SyncError";
}

/** Whether an error, or its cause, comes from {@linkcode EventFiles.syncNames}. */
export function isSyncFailure(error: unknown): boolean {
  return error instanceof SyncError || (error instanceof Error && isSyncFailure(error.cause));
}

/** The event files of one directory. */
export class EventFiles {
  readonly #bus: PinnedPath;
  readonly #onRead: ReadListener | undefined;
  #cachedIsShared = false;
  /** When to check the permissions again, on the clock of `realTime.now()`. */
  #nextPermissionCheckAt = 0;
  #isBusSynced = false;

  constructor(bus: PinnedPath, onRead?: ReadListener) {
    this.#bus = bus;
    this.#onRead = onRead;
  }

  /**
   * Resolves when the names that are in `events/` now would survive a power cut. A publisher syncs an event's content
   * before the rename, but its name only afterwards, when readers can already see it.
   *
   * @throws {Error} If the sync fails. The caller must not deliver the new events.
   */
  async syncNames(): Promise<void> {
    // The publisher may have created the bus a moment ago.
    const directories = this.#isBusSynced ? ["events"] : ["events", ".", ".."];
    try {
      await Promise.all(directories.map((directory) => syncIfReadable(`${this.#bus.path}/${directory}`)));
      this.#isBusSynced = true;
    } catch (error) {
      // Publishers cannot sync on such a file system either.
      if (hasCode(error, "ENOTSUP", "ENOSYS")) return;
      if (isOutOfDescriptors(error)) throw error;
      throw new SyncError(`its new events cannot be synced: ${errorReason(error)}; check its disk`, { cause: error });
    }
  }

  /**
   * Reads an event.
   *
   * @param row the event's row in the index, which may have cached its payload
   * @param check may refuse a file that is read without a row, by throwing the reason
   * @returns the event; `"gone"` if the file is missing; `"none"` for a directory, or for a
   * name that is not an event's
   * @throws {UnreadableEventError} If the event is incomplete, cannot be read, or is larger than a payload may be.
   * @throws {BusError} If this process has too many open files. Another call may succeed.
   */
  read(name: string, row?: RowContent, check?: (info: FileInfo) => void): RawEvent | "gone" | "none" {
    const path = `${this.#bus.path}/events/${name}`;
    const parsed = parseName(name);
    if (parsed === undefined) return "none";
    const head = { id: name, time: parsed.time, topic: parsed.topic };
    try {
      const isShared = this.#isShared();
      // Read the sidecar files first, since prune removes them after the event.
      const { headers, via, fault } = readSidecars(this.#bus.path, name);
      if (fault !== undefined && Deno.lstatSync(path).isFile) throw new Error(fault);
      const payload = (row && this.#readCached(name, row)) ?? readRegularFile(path, isShared, MAX_PAYLOAD_BYTES, check);
      return new RawEvent({ id: name, time: head.time, topic: head.topic, payload, via, headers });
    } catch (error) {
      if (error instanceof FileTooLargeError) throw new OversizedEventError(this.#bus.name, head, error.bytes);
      // WORKAROUND(Deno 2.9.6): Deno replaces invalid UTF-8 in a name, and then cannot find the file by it.
      if (error instanceof Deno.errors.NotFound) return name.includes("\ufffd") ? "none" : "gone";
      if (error instanceof NotRegularFileError && error.isDirectory) return "none";
      const reason = errorReason(error, this.#bus.path);
      const message = describeUnreadableEvent(this.#bus.name, name, reason);
      if (isOutOfDescriptors(error)) throw wrapError(error, message);
      throw new UnreadableEventError(message, { cause: error, event: head });
    }
  }

  /** Reads a payload through the cache. `lstat` costs a fraction of `open`. */
  #readCached(name: string, row: RowContent): Uint8Array | undefined {
    const path = `${this.#bus.path}/events/${name}`;
    const file = Deno.lstatSync(path);
    if (!file.isFile || file.size > MAX_PAYLOAD_BYTES) return undefined;
    if (row.payload && row.fileFingerprint === fingerprintFile(file)) return row.payload;
    const payload = readIfUnchanged(path, file, this.#isShared());
    if (payload !== undefined) this.#onRead?.(name, payload, file);
    return payload;
  }

  /** Reads an event as {@linkcode read} does, but without its payload and its headers. */
  readHead(name: string): RawEvent | "gone" | "none" {
    const parsed = parseName(name);
    if (parsed === undefined) return "none";
    const info = ignoreNotFound(() => Deno.lstatSync(`${this.#bus.path}/events/${name}`));
    if (info === undefined) return name.includes("\ufffd") ? "none" : "gone";
    return info.isDirectory ? "none" : new RawEvent({ id: name, ...parsed, payload: NO_BYTES });
  }

  /** Whether other users may write to the directory. */
  #isShared(): boolean {
    const now = realTime.now();
    if (now >= this.#nextPermissionCheckAt) {
      this.#cachedIsShared = isSharedDirectory(checkSubdirectory(this.#bus.path, "events"));
      this.#nextPermissionCheckAt = now + PERMISSION_CHECK_INTERVAL_MS;
    }
    return this.#cachedIsShared;
  }
}

/** Returns a number that changes with the content or the permissions of a file, as an entry of Git's index does. */
export function fingerprintFile({ mtime, ctime, size, ino, mode, uid, gid }: FileInfo): number {
  const fields = [mtime?.getTime(), ctime?.getTime(), size, ino, mode, uid, gid];
  return fields.reduce<number>((hash, field) => Math.imul(hash ^ (hash >>> 15) ^ (field ?? 0), 0x85ebca6b), 0);
}

const CHUNK_BYTES = 256 * 1024;

/**
 * Reads a payload in chunks.
 *
 * The file may be larger than a payload in memory may be.
 *
 * @param id the event's id, which is the name of its file
 * @returns the chunks; the caller may keep and change them
 * @throws {UnreadableEventError} If the file is missing or cannot be read.
 */
export function* readPayloadChunks(bus: PinnedPath, id: string): Generator<Uint8Array> {
  try {
    using file = openRegularFile(`${bus.path}/events/${id}`);
    for (;;) {
      const chunk = new Uint8Array(CHUNK_BYTES);
      const bytes = file.readSync(chunk);
      if (bytes === null) return;
      yield chunk.subarray(0, bytes);
    }
  } catch (error) {
    const message = describeUnreadableEvent(bus.name, id, errorReason(error, bus.path));
    throw new UnreadableEventError(message, { cause: error });
  }
}
