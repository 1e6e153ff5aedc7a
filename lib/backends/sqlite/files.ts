/**
 * Creates and checks the files of a SQLite bus. The file cannot be rebuilt, so an invalid one is refused and left
 * unchanged.
 *
 * ```
 * FILE                the database
 * FILE-wal, FILE-shm  SQLite's write-ahead log, and its index
 * FILE-journal        empty; takes the name in a directory such as /tmp
 * FILE-run/failed     has a byte from a failed sync until the recovery
 * FILE-run/leader     is locked by the connection that signals through `followers/`
 * FILE-run/lock       has a shared lock from each connection that may write
 * FILE-run/moved-to   names the bus that this one has moved to
 * FILE-run/recovery   is locked during a recovery
 * FILE-run/reserve    reserved disk space
 * FILE-run/all/       has a file that changes after a commit of events, to wake the subscribers of other connections
 * FILE-run/followers/ has such a file, too: see `commit_signal.ts`
 * FILE-run/workers/   the locks of the processes with workers
 * ```
 *
 * All files have the owner and the permissions of FILE. They stay when the last process exits, since neither a user who
 * may only read nor a full disk could create them.
 *
 * @module
 */
import { generateIdentity } from "../../core/bus/identity.ts";
import { BusError, wrapError } from "../../platform/errors/bus_error.ts";
import { describeNetworkFileSystem, isOnNetworkFileSystem } from "../../platform/files/network_file_system.ts";
import { getParentDirectory, ignoreNotFound, lstatIfExists } from "../../platform/files/paths.ts";
import { NotRegularFileError, openRegularFile } from "../../platform/files/regular_file.ts";
import { confirmPath, resolveTrustedSymlink } from "../../platform/files/trust.ts";
import {
  copyPermissions,
  createDirectory,
  createFile,
  createLockFile,
  generateTemporaryPath,
  GROUP_WRITE,
  ignorePrivateGroup,
  inheritPermissions,
  isMountPoint,
  OTHERS_WRITE,
  type Permissions,
  placeNewFile,
  PRIVATE_FILE,
  removeQuietly,
  STICKY_BIT,
  syncParent,
} from "../../platform/files/writer.ts";
import {
  createSystemError,
  errorMessage,
  errorReason,
  isSystemError,
  tryOrUndefined,
} from "../../platform/runtime/errors.ts";
import { type FileInfo, hasPermission, system } from "../../platform/runtime/system.ts";
import { recoverFromFailedSync } from "../../platform/sqlite/failed_sync.ts";
import {
  CorruptDatabaseError,
  DISK_ERROR_REMEDY,
  isCorrupt,
  isFailedOpen,
  isIoError,
  isLocked,
  isOutOfSpaceError,
  Sqlite,
} from "../../platform/sqlite/sqlite.ts";
import { realTime } from "../../platform/time/clock.ts";
import { FORMAT, readFormat } from "../store/format.ts";
import { isReadOnlyCopy } from "./read_only_copy.ts";
import { APPLICATION_ID, DATABASE_SCHEMA, hasCurrentSchema, PAGE_BYTES, UNFINISHED_APPLICATION_ID } from "./schema.ts";

/** Maximum time for which a process that creates or checks a file gives it a second name, in milliseconds. */
const TEMPORARY_LINK_MS = 3000;

/**
 * Checks a database, and creates its side files unless its disk is read-only. It recovers from a failed sync.
 *
 * @param permissions those of a new database, in place of the ones that its directory suggests
 * @returns the path of the database, without symbolic links
 */
export function prepareFiles(requestedPath: string, create: boolean, permissions?: Permissions): string {
  resolveTrustedSymlink(requestedPath);
  if (create) createDatabase(requestedPath, permissions);
  const path = system.realPathSync(requestedPath);
  // Another user may have taken the name since the first check.
  confirmPath(requestedPath);
  confirmPath(path);
  const file = system.lstatSync(path);
  if (!file.isFile) throw new NotRegularFileError(file);
  if (file.size > 0 && isReadOnlyCopy(path)) return path;
  checkLocalFileSystem(path, path, file);
  const hasSideFiles = lstatIfExists(`${path}-shm`) !== undefined;
  if (!hasSideFiles) checkSingleName(file);
  checkMount(path);
  // SQLite would take an empty file for a new database, and delete its WAL.
  if (file.size === 0) throw new Error("the file is empty; restore it from a backup, or remove it to begin a new bus");
  if (!hasSideFiles) {
    checkApplication(path);
    if (lstatIfExists(`${path}-wal`) !== undefined) checkSideFile(`${path}-wal`, file, "isFile");
    checkWriter(path, file);
  }
  checkJournal(path, file);
  for (const suffix of ["-wal", "-shm"]) {
    createLockFile(path + suffix, copyPermissions(file));
    checkSideFile(path + suffix, file, "isFile");
  }
  if (hasFailedSync(path)) {
    checkSideFile(`${path}-run`, file, "isDirectory");
    recoverFromFailedSync(path, getFailureMarker(path));
  }
  return path;
}

/** Returns the path of the file that records a failed sync. */
export function getFailureMarker(path: string): string {
  return `${path}-run/failed`;
}

/** Whether a database awaits its recovery, as far as this user can see. */
export function hasFailedSync(path: string): boolean {
  return Boolean(tryOrUndefined(() => lstatIfExists(getFailureMarker(path))?.size));
}

/**
 * Refuses a rollback journal that is not empty. A bus has none, and SQLite would roll back one that another user has
 * forged.
 */
function checkJournal(path: string, database: FileInfo): void {
  const [directory, journal] = [getParentDirectory(path), `${path}-journal`];
  if (!hasPermission("read", journal)) return;
  const isSticky = hasPermission("read", directory) && ((system.statSync(directory).mode ?? 0) & STICKY_BIT) !== 0;
  if (isSticky) createLockFile(journal, copyPermissions(database));
  const size = lstatIfExists(journal)?.size;
  if (size) throw new Error(`another program has left a journal; check and remove ${journal}`);
  if (isSticky || size === 0) checkSideFile(journal, database, "isFile");
}

/** Creates `FILE-run` or a directory in it, and does not enter it. */
export function createRunDirectory(path: string, directory = `${path}-run`): void {
  const file = system.statSync(path);
  const { uid, gid, mode } = copyPermissions(file);
  createDirectory(directory, { uid, gid, mode: 0o700 | mode | (mode & 0o044) >> 2 });
  checkSideFile(directory, file, "isDirectory");
}

/** Creates `FILE-run` with its content. */
export function prepareRunDirectory(path: string): void {
  createRunDirectory(path);
  for (const name of ["all", "followers", "workers"]) createRunDirectory(path, `${path}-run/${name}`);
  const file = system.statSync(path);
  for (const name of ["all/commit", "failed", "followers/commit", "leader", "lock", "reserve"]) {
    createLockFile(`${path}-run/${name}`);
    checkSideFile(`${path}-run/${name}`, file, "isFile");
  }
}

/** Builds a missing database under another name. So no process opens one without tables, even after a power cut. */
function createDatabase(path: string, requested: Permissions | undefined): void {
  // Check the WAL first, since another process may create both files meanwhile.
  const hasWal = Boolean(lstatIfExists(`${path}-wal`)?.size);
  if (lstatIfExists(path) !== undefined) return;
  if (hasWal) throw new Error(`the file is missing, but its log is left; restore the file, or move ${path}-wal away`);
  const parent = ignoreNotFound(() => system.statSync(getParentDirectory(path)));
  if (parent === undefined) throw new Error(`its directory is missing; create ${getParentDirectory(path)}`);
  checkLocalFileSystem(path, getParentDirectory(path), parent);
  // Each user who can open a database can lock it. The users of a directory such as /tmp do not trust each other.
  const permissions = ((parent.mode ?? 0) & STICKY_BIT) === 0
    ? requested ?? inheritPermissions(ignorePrivateGroup(parent), "writers' file")
    : PRIVATE_FILE;
  const temporary = generateTemporaryPath(path);
  try {
    createFile(temporary, "", permissions).close();
    using resources = new DisposableStack();
    const connection = resources.adopt(new Sqlite(system.realPathSync(temporary)), (sql) => sql.close());
    const schema = DATABASE_SCHEMA.join(";");
    connection.exec(`PRAGMA journal_mode = MEMORY; PRAGMA page_size = ${PAGE_BYTES}; PRAGMA auto_vacuum = INCREMENTAL;
      PRAGMA fullfsync = ON; BEGIN; PRAGMA application_id = ${APPLICATION_ID}; PRAGMA user_version = ${FORMAT};
      ${schema}; INSERT INTO identity VALUES ('${generateIdentity()}'); COMMIT; PRAGMA journal_mode = WAL`);
    resources.dispose();
    placeNewFile(temporary, path);
  } catch (error) {
    // Another process may have been faster.
    if (!isSystemError(error, "AlreadyExists")) throw error;
  } finally {
    removeQuietly(temporary);
  }
  syncParent(path);
}

/** @param existingPath the database, or its directory if it is missing */
function checkLocalFileSystem(path: string, existingPath: string, info: FileInfo): void {
  if (path.startsWith("\\\\") || isOnNetworkFileSystem(existingPath, info, `${path}-run`)) {
    throw new Error(describeNetworkFileSystem(`${path}-run`));
  }
}

/** Refuses a hard link that lacks the side files. Each name would get its own WAL, and corrupt the other's commits. */
function checkSingleName({ nlink, ctime }: FileInfo): void {
  if ((nlink ?? 1) <= 1) return;
  if (Math.abs(realTime.dateNow() - Number(ctime)) < TEMPORARY_LINK_MS) throw createSystemError("Busy");
  throw new Error("the file has another hard link, which would get a separate WAL; replace one link by a copy");
}

/** Refuses a file that is mounted without its directory. Its WAL would be private to a container, and end with it. */
function checkMount(path: string): void {
  const directory = getParentDirectory(path);
  if (!hasPermission("read", directory) || !hasPermission("write", directory) || !isMountPoint(path)) return;
  throw new Error(
    "the file is mounted without its directory, so events in its write-ahead log would stay outside the mount " +
      "and could be lost; mount its directory",
  );
}

/** Refuses the file of another program before it gets side files. `checkFormat` refuses one that has a WAL anyway. */
function checkApplication(path: string): void {
  using resources = new DisposableStack();
  const sql = resources.adopt(new Sqlite(path, { readOnly: true }), (sql) => sql.close());
  // In this mode, a connection that can only read fails at a database with a WAL, and creates no file.
  sql.exec("PRAGMA busy_timeout = 0; PRAGMA locking_mode = EXCLUSIVE");
  tryOrUndefined(() => checkApplicationId(sql), (error) => isIoError(error) || isLocked(error));
}

function checkApplicationId(sql: Sqlite): void {
  const id = sql.readPragma("application_id");
  if (id === APPLICATION_ID || id === UNFINISHED_APPLICATION_ID) return;
  const isDump = id === 0 && sql.readPragma("user_version") === 0 && sql.readSchema().includes(DATABASE_SCHEMA[0]);
  if (!isDump) throw new Error("it is the database of another program; name another file");
  throw new Error(
    "it was restored from a .dump, which leaves out the settings of the file; run this SQL on it with sqlite3: " +
      `PRAGMA auto_vacuum = INCREMENTAL; VACUUM; PRAGMA application_id = ${APPLICATION_ID}; ` +
      `PRAGMA user_version = ${readFormat(sql, "database")}`,
  );
}

/** @throws {Error} If a move has yet to fill the database. */
export function checkFinished(sql: Sqlite): void {
  if (sql.readPragma("application_id") !== UNFINISHED_APPLICATION_ID) return;
  const message = "a move into it has not ended; wait for ollie move, or run that again if it was interrupted";
  throw Object.assign(new Error(message), { code: "unavailable" });
}

/** Checks that this user can create the side files. Those of a user who may only read would lock out the owner. */
function checkWriter(path: string, database: FileInfo): void {
  const probe = generateTemporaryPath(path);
  try {
    createFile(probe, "", copyPermissions(database)).close();
    using file = openRegularFile(probe, { write: true });
    if (!isOwnedByWriter(file.statSync(), database)) throw createSystemError("PermissionDenied", "permission denied");
  } catch (cause) {
    const reason = `its -shm file is missing, and only a writer can create it (${errorReason(cause)})`;
    throw new Error(`${reason}; let the bus's owner run ollie stat to create it, or use a copy`, { cause });
  } finally {
    removeQuietly(probe);
  }
}

/** Refuses a file that another user has planted, to read the events or to change other files. */
function checkSideFile(path: string, database: FileInfo, kind: "isFile" | "isDirectory"): void {
  const info = system.lstatSync(path);
  if (!info[kind]) throw new Error(`a link or another kind of file is in the place of ${path}; remove it`);
  if (!isOwnedByWriter(info, database)) {
    throw new Error(
      `the user ${info.uid}, who may not write the database, owns ${path}; ` +
        `change its owner, or that of the database, which belongs to the user ${database.uid}`,
    );
  }
}

function isOwnedByWriter({ uid, gid }: FileInfo, database: FileInfo): boolean {
  const mode = database.mode ?? 0;
  return uid === database.uid || uid === 0 || (mode & OTHERS_WRITE) !== 0 ||
    ((mode & GROUP_WRITE) !== 0 && gid === database.gid);
}

/** Checks that this version of Ollie can use or migrate a database, and returns its format. */
export function checkFormat(sql: Sqlite): number {
  checkApplicationId(sql);
  const format = readFormat(sql, "database");
  if (format === FORMAT && !hasCurrentSchema(sql)) throw new CorruptDatabaseError("its tables were changed");
  return format;
}

/** Returns the reason of an error of a database, with its remedy. */
export function describeError(error: unknown): string {
  if (isCorrupt(error)) {
    const remedy = `${DISK_ERROR_REMEDY}; otherwise restore it from a backup`;
    return `it is damaged, or not a bus (${errorMessage(error)}); ${remedy}`;
  }
  if (isLocked(error)) return "another process holds its lock; if that process is stopped, continue or kill it";
  const ownerRemedy = "check the owner and the mode of the file, its directory, FILE-wal, FILE-shm and FILE-run";
  if (isSystemError(error, "PermissionDenied")) return `permission denied; ${ownerRemedy}`;
  // Ollie creates all files before SQLite opens them, so a full disk is not the cause.
  if (isFailedOpen(error)) return `one of its files cannot be read (${errorMessage(error)}); ${ownerRemedy}`;
  if (isOutOfSpaceError(error)) return `${errorReason(error)}; if the disk is full, make room with ollie prune`;
  return errorReason(error);
}

/**
 * Converts an error to a `BusError` that names the failed action.
 *
 * @param action a verb and its object, such as `publish to sqlite:bus.db`
 */
export function toBusError(action: string, error: unknown): BusError {
  return error instanceof BusError ? error : wrapError(error, `cannot ${action}: ${describeError(error)}`);
}
