/**
 * Reads a copy of a database on a read-only disk, where its side files cannot be created.
 *
 * @module
 */
import { lstatIfExists } from "../../platform/files/paths.ts";
import { openRegularFile, readRegularFile } from "../../platform/files/regular_file.ts";
import { hasCode } from "../../platform/runtime/errors.ts";
import { type FileInfo, system } from "../../platform/runtime/system.ts";
import { ReplacedFilesError } from "../../platform/sqlite/replaced_files.ts";
import { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { readAt } from "../../platform/sqlite/wal.ts";

/** The two bytes of the header that name the journal mode. See https://sqlite.org/fileformat.html, section 1.3.3. */
const JOURNAL_MODE = { offset: 18, bytes: 2, rollback: 1 } as const;

/** Maximum bytes of a database that SQLite takes into memory. */
const MAX_IMAGE_BYTES = 0x7fff_feff;

/** Whether a database is on a read-only disk, lacks its side files, and holds all of its bus. */
export function isReadOnlyCopy(path: string): boolean {
  if (system.build.os === "windows") return false;
  if (lstatIfExists(`${path}-shm`) !== undefined || lstatIfExists(`${path}-wal`)?.size) return false;
  try {
    // On any other disk, this does nothing. Unlike a trial open, it cannot release the locks of this process.
    system.renameSync(path, path);
    return false;
  } catch (error) {
    return hasCode(error, "EROFS");
  }
}

/**
 * Opens a copy. SQLite reads one by `VACUUM INTO` in place. WORKAROUND(Deno 2.9.6): One by `cp` or `.backup` is in WAL
 * mode, and would need side files or the URI parameter `immutable`, which Deno takes only with all permissions. So that
 * is read into memory.
 */
export function openReadOnlyCopy(path: string): Sqlite {
  const { offset, bytes, rollback } = JOURNAL_MODE;
  using file = openRegularFile(path);
  if (readAt(file, offset, bytes)[0] === rollback) return new Sqlite(path, { readOnly: true });
  try {
    const image = readRegularFile(path, true, MAX_IMAGE_BYTES).fill(rollback, offset, offset + bytes);
    return new Sqlite(":memory:", { readOnly: true, image });
  } catch (cause) {
    const reason = "it is in WAL mode on a read-only disk, and cannot be read into memory";
    throw new Error(`${reason}; copy it to a writable disk, or make the copy with VACUUM INTO`, { cause });
  }
}

/** @throws {ReplacedFilesError} If a copy has changed through another mount, so that its reader would miss events. */
export function checkCopyUnchanged(path: string, opened: FileInfo): void {
  const { ino, mtime } = system.lstatSync(path);
  if (ino === opened.ino && Number(mtime) === Number(opened.mtime) && !lstatIfExists(`${path}-wal`)?.size) return;
  throw new ReplacedFilesError("database");
}
