/**
 * The files of a SQLite database that all users who may write to a bus share: the index, and the work groups. Each of
 * these users could plant a file there, with which SQLite would change files elsewhere.
 *
 * After `cp -al bus snapshot`, two directories share these files. SQLite finds a database's log by its name, so they
 * would corrupt it if both used it. The file `origin` beside a database decides: it has the inode number of the
 * directory, which a copy does not share.
 *
 * @module
 */
import { getParentDirectory, ignoreNotFound, lstatIfExists } from "../../platform/files/paths.ts";
import { readRegularTextFile } from "../../platform/files/regular_file.ts";
import { GROUP_WRITE, inheritPermissions, writeFileAtomically } from "../../platform/files/writer.ts";
import { isOutOfDescriptors, tryOrUndefined } from "../../platform/runtime/errors.ts";
import type { FileInfo } from "../../platform/runtime/system.ts";
import { isCorrupt, runIfUnused, type Sqlite } from "../../platform/sqlite/sqlite.ts";

/** File name suffixes of a database, its write-ahead log and its shared memory. */
export const DATABASE_SUFFIXES = ["", "-wal", "-shm"] as const;

/** Maximum bytes of the file `origin`. */
const MAX_ORIGIN_BYTES = 32;

/** The error for a database file that is a link, or another kind of file that must not be opened. */
export class UntrustedFileError extends Error {
  override name = "UntrustedFileError";
}

/**
 * Stats the database and its side files. A missing file yields `undefined`.
 *
 * @throws {UntrustedFileError} If one of the files is not a plain file, or is a hard link to a protected file.
 */
export function checkDatabaseFiles(path: string): (FileInfo | undefined)[] {
  // SQLite would roll it back, and a forged one makes a thread that is not confined remove any file.
  if (lstatIfExists(`${path}-journal`) !== undefined) {
    throw new UntrustedFileError(`${path}-journal is the journal of another program`);
  }
  return DATABASE_SUFFIXES.map((suffix) => {
    const info = ignoreNotFound(() => Deno.lstatSync(path + suffix));
    if (info === undefined || (info.isFile && (!hasHardLinks(info) || isOpenToWriters(info, path)))) return info;
    throw new UntrustedFileError(`${path + suffix} is a link, or not a plain file`);
  });
}

function hasHardLinks(file: FileInfo | undefined): boolean {
  return (file?.nlink ?? 1) > 1;
}

/**
 * Whether each user who could have linked a file into a database's directory may read and write that file anyway. Such
 * a link gains that user nothing. Linux has the same rule for `fs.protected_hardlinks`.
 */
function isOpenToWriters({ uid, gid, mode }: FileInfo, databasePath: string): boolean {
  const writers = inheritPermissions(Deno.lstatSync(getParentDirectory(databasePath)), "writers' file");
  if (((mode ?? 0) & writers.mode) !== writers.mode) return false;
  if (writers.mode === 0o666) return true;
  return (writers.mode & GROUP_WRITE) === 0 ? uid === writers.uid : gid === writers.gid;
}

/**
 * Records the directory of a database as its origin. Call it before SQLite opens the database.
 *
 * @returns `false` if the files are hard links to those of another directory, and so must not be opened
 * @throws {UntrustedFileError} As {@linkcode checkDatabaseFiles} does.
 */
export function claimDatabase(path: string): boolean {
  const directory = getParentDirectory(path);
  const info = Deno.lstatSync(directory);
  const origin = `${info.ino}\n`;
  try {
    if (readRegularTextFile(`${directory}/origin`, MAX_ORIGIN_BYTES) === origin) return true;
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error;
  }
  if (checkDatabaseFiles(path).some(hasHardLinks)) return false;
  const permissions = inheritPermissions(info, "writers' file");
  // On a full or read-only disk, the next opening tries again.
  tryOrUndefined(() => writeFileAtomically(`${directory}/origin`, origin, permissions, "replace").close());
  return true;
}

/** Whether no process has a database open. One that is missing, damaged or another bus's counts as unused. */
export function isDatabaseUnused(path: string): boolean {
  if (!checkDatabaseFiles(path)[0]?.size || !claimDatabase(path)) return true;
  return tryOrUndefined(() => runIfUnused(path, () => true) ?? false, isCorrupt) ?? true;
}

/**
 * Returns the path of a database as SQLite must report it. It resolves all links but those in the last two names.
 *
 * @param directory the database's directory, without a trailing slash
 */
export function resolveDatabasePath(directory: string, name: string): string {
  const parent = Deno.realPathSync(getParentDirectory(directory)).replace(/\/$/, "");
  return `${parent}/${directory.slice(directory.lastIndexOf("/") + 1)}/${name}`;
}

/**
 * Closes a new connection if SQLite has followed a link that was planted since the last check.
 *
 * @param path the result of {@linkcode resolveDatabasePath}
 * @throws {UntrustedFileError} If SQLite has followed a link.
 */
export function checkConnection<Connection extends Sqlite>(connection: Connection, path: string): Connection {
  if (connection.path === path) return connection;
  connection.close();
  throw new UntrustedFileError(`${path} is behind a symbolic link`);
}
