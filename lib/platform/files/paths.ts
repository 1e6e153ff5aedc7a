/**
 * Paths, and files that may be missing.
 *
 * @module
 */
import { createSystemError, CWD_REMOVED_REASON, isSystemError, tryOrUndefined } from "../runtime/errors.ts";
import { type FileInfo, hasPermission, system } from "../runtime/system.ts";

/**
 * Returns the directory of a file.
 *
 * @returns a path such as `/run/` for `/run/ollie`, and `.` for `ollie`
 */
export function getParentDirectory(path: string): string {
  return path.slice(0, findNameStart(path)) || ".";
}

/** Returns the last name of a path. */
export function getLastName(path: string): string {
  return path.slice(findNameStart(path));
}

/** Returns the index at which the last name of a path begins. On Windows, a backslash separates names, too. */
export function findNameStart(path: string): number {
  const backslash = system.build.os === "windows" ? path.lastIndexOf("\\") : -1;
  return Math.max(path.lastIndexOf("/"), backslash) + 1;
}

/**
 * Calls a function that uses a file, and ignores its `NotFound` error.
 *
 * @returns the result of `action`; `undefined` if the file is missing
 */
export function ignoreNotFound<Result>(action: () => Result): Result | undefined {
  return tryOrUndefined(action, (error) => isSystemError(error, "NotFound"));
}

/** Returns the absolute path of a file without links; the same text if that fails, which its next use reports. */
export function resolvePath(path: string): string {
  return tryOrUndefined(() => system.realPathSync(path)) ?? path;
}

/** Returns the metadata of a file, without following a link; `undefined` if it is missing. */
export function lstatIfExists(path: string): FileInfo | undefined {
  // WORKAROUND(Deno 2.9.6): For the stack of the expected error, Deno would parse a source map. That takes the
  // executable over a millisecond.
  const limit = Error.stackTraceLimit;
  Error.stackTraceLimit = 0;
  try {
    return ignoreNotFound(() => system.lstatSync(path));
  } finally {
    Error.stackTraceLimit = limit;
  }
}

/** Prepends the working directory to a relative path. */
export function toAbsolutePath(path: string): string {
  if (path.startsWith("/")) return path;
  const directory = ignoreNotFound(() => system.cwd());
  if (directory === undefined) throw createSystemError("NotFound", CWD_REMOVED_REASON);
  return `${directory}/${path}`;
}

/** Returns an absolute path without `.`, `..` and needless slashes; an empty text for the root. It follows no link. */
export function normalizePath(path: string): string {
  return toAbsolutePath(path).split("/").filter((name) => name !== "" && name !== ".")
    .reduce((parent, name) => name === ".." ? parent.slice(0, parent.lastIndexOf("/")) : `${parent}/${name}`, "");
}

/**
 * Returns a path if it exists, or else its nearest parent that does; an empty text if it has none. It skips those that
 * Deno would ask the user about.
 */
export function findExistingPath(path: string): string {
  if (path === "" || tryOrUndefined(() => hasPermission("read", path) && system.lstatSync(path))) return path;
  return findExistingPath(path.slice(0, Math.max(0, path.lastIndexOf("/"))));
}
