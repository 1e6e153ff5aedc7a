/**
 * The files of a SQLite database that all users who may write to a bus share: the index, and the work groups. Each of
 * these users could plant a file there, with which SQLite would change files elsewhere.
 *
 * @module
 */
import { getParentDirectory, ignoreNotFound } from "../../files/paths.ts";
import type { Sqlite } from "../../files/sqlite.ts";

/** File name suffixes of a database, its write-ahead log and its shared memory. */
export const DATABASE_SUFFIXES = ["", "-wal", "-shm"] as const;

/** Maximum bytes of the path of a database. SQLite allows 512, including `-journal`. */
export const MAX_DATABASE_PATH_BYTES = 503;

/** One of the files of a database is a link, or another kind of file that must not be opened. */
export class UntrustedFileError extends Error {
  override name = "UntrustedFileError";
}

/**
 * Returns the name of a shared database. SQLite rolls back any `NAME-journal` that it finds, and a forged one makes it
 * remove any file. This name has 248 bytes, so no user can create that file, while `NAME-wal` still fits into 255.
 */
export function padDatabaseName(stem: string): string {
  return `${Deno.build.os === "windows" ? stem : stem.padEnd(245, "_")}.db`;
}

/**
 * Stats the database and its side files. A missing file yields `undefined`.
 *
 * @throws {UntrustedFileError} If one of them is not a plain file.
 */
export function checkDatabaseFiles(path: string): (Deno.FileInfo | undefined)[] {
  return DATABASE_SUFFIXES.map((suffix) => {
    const info = ignoreNotFound(() => Deno.lstatSync(path + suffix));
    if (info === undefined || (info.isFile && (info.nlink ?? 1) <= 1)) return info;
    throw new UntrustedFileError(`${abbreviatePath(path + suffix)} is a link, or not a plain file`);
  });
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
  if (Deno.build.os === "windows" || connection.path === path) return connection;
  connection.close();
  throw new UntrustedFileError(`${abbreviatePath(path)} is behind a symbolic link`);
}

/** Replaces the padding in the path of a database by `*`, so that it fits into a message and a shell finds it. */
export function abbreviatePath(path: string): string {
  return path.replace(/_{200,}/g, "*");
}
