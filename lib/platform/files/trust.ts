/**
 * The one check of each path that Ollie trusts. It finds out whether other users have prepared a path, or can change
 * where it leads. WORKAROUND(Deno 2.9.6): They could then redirect a write to any directory, since Deno cannot open a
 * file relative to a directory. Root writes to such a path only in a thread that Landlock confines.
 *
 * @module
 */
import { createSystemError, hasCode, tryOrUndefined } from "../runtime/errors.ts";
import { type FileInfo, hasPermission, type OpenFile, system } from "../runtime/system.ts";
import { getParentDirectory, lstatIfExists, normalizePath, resolvePath, toAbsolutePath } from "./paths.ts";
import { isSameInode } from "./regular_file.ts";
import {
  createDirectories,
  GROUP_WRITE,
  NEW_PARENT_MODE,
  OTHERS_WRITE,
  probeUserId,
  SETGID_BIT,
  STICKY_BIT,
} from "./writer.ts";

/** Linux refuses a path with more links than this. See path_resolution(7). */
const MAX_LINKS = 40;

/** Stands for a group or for all users, in the place of a user id. */
const SEVERAL_USERS = -1;

/** The paths of open file descriptors, such as that of `<(COMMAND)`. The parent process has chosen their files. */
const DESCRIPTOR_PATH = /^\/(?:dev\/stdin|(?:dev|proc\/self)\/fd\/\d+)$/;

/**
 * The use of a path. Each use refuses a name that another user has taken in a directory such as `/tmp`, and a link that
 * another user may have planted.
 *
 * - `"write"`, for a bus or a cursor, also refuses an exposed path to root, unless Landlock confines it.
 * - `"read"`, for tokens or a key, also refuses a taken name where the sticky bit is missing. It follows the links of
 *   root in such a directory, since Kubernetes mounts a ConfigMap that way.
 * - `"run"`, for a program, refuses each exposed path.
 */
export type PathUse = "write" | "read" | "run";

/** The user of a thread. A thread passes it to those that it starts, which may lack the permissions to ask. */
export interface Caller {
  uid?: number;
  /** The user who ran `sudo`. */
  sudoUid?: number;
  /** Whether Landlock confines the writes of the thread. */
  isConfined?: boolean;
  /** The paths that the user trusts, normalized; `undefined` until the environment is read. */
  trustedPaths?: string[];
}

/** The user of this thread, as far as it is known yet. */
export const caller: Caller = {};

/** The error for a path that another user has prepared, or could redirect. */
export class UntrustedPathError extends Error {
  override name = "UntrustedPathError";

  /** @param path the path that the user would have to trust to pass the check; `undefined` if that would not help */
  constructor(reason: string, remedy: string, path?: string) {
    const trust = path === undefined ? "" : `, or trust it with OLLIE_TRUSTED_PATHS=${path} (in a program: trustPath)`;
    super(`${reason}; ${remedy}${trust}`);
  }
}

/** The result of {@linkcode inspectPath}. */
export interface InspectedPath {
  /** The absolute path without links. */
  readonly path: string;
  /** The file; `undefined` if it is missing, or cannot be inspected. */
  readonly info?: FileInfo;
  /** The first component that another user can change. The path is exposed if it has one. */
  readonly exposedPath?: string;
  /** The first component that is missing, if any user could create it, as in `/tmp`. */
  readonly vacantPath?: string;
}

/** Asks for the user of this thread and the trusted paths, as far as Deno allows that. */
export function identifyCaller(): void {
  if (caller.trustedPaths !== undefined) return;
  caller.trustedPaths = [];
  const readVariable = (variable: string) => hasPermission("env", variable) ? system.env.get(variable) : undefined;
  if (hasPermission("sys", "uid")) caller.uid = system.uid() ?? undefined;
  caller.sudoUid = Number(readVariable("SUDO_UID") ?? 0);
  // An entry that cannot be resolved must not stop the subcommands that do not use it.
  const paths = tryOrUndefined(() => readVariable("OLLIE_TRUSTED_PATHS"))?.split(":") ?? [];
  for (const path of paths) if (path !== "") tryOrUndefined(() => trustPath(path));
}

/**
 * Treats a path and all files below it as this user's own, whatever their owners and modes. It does for this thread
 * what `OLLIE_TRUSTED_PATHS` does, and holds for each bus, cursor, socket and key there. Each user who can change those
 * files can then redirect the writes of this program.
 *
 * A symbolic link of another user does not extend the trust: Ollie refuses it, unless it leads to a trusted path.
 *
 * @param path a file or a directory, which may be missing
 * @throws {Error} If the path itself leads through such a link.
 *
 * @example
 * ```ts
 * import { openBus, trustPath } from "@ollie/ollie";
 *
 * const volume = Deno.makeTempDirSync();
 * Deno.chmodSync(volume, 0o777);
 * trustPath(volume);
 * await using bus = await openBus(`${volume}/bus`);
 * await bus.publish("color", "red");
 * ```
 */
export function trustPath(path: string): void {
  identifyCaller();
  caller.trustedPaths?.push(normalizePath(path));
  // SQLite and the worker of a server use the path without links.
  caller.trustedPaths?.push(normalizePath(inspectPath(path).path));
}

/** Whether the user has named a path, or a directory above it, as trusted. */
export function isTrustedPath(path: string): boolean {
  return caller.trustedPaths?.some((trusted) => isWithin(normalizePath(path), trusted)) ?? false;
}

/** Whether a path is a directory, or lies in it. Neither may have symbolic links. */
export function isWithin(path: string, directory: string | undefined): boolean {
  return directory !== undefined && `${path}/`.startsWith(`${directory}/`);
}

/** Returns the caller's user id, or else that of a new file at a path; `undefined` if it may not write there. */
function findUserId(path: string): number | undefined {
  for (let directory = path; caller.uid === undefined && hasPermission("write", directory);) {
    try {
      caller.uid = probeUserId(directory);
    } catch (error) {
      if (hasCode(error, "EACCES", "EROFS")) return undefined;
      directory = getParentDirectory(directory.replace(/(?<=.)\/$/, ""));
      // Another user may have caused the failure, so assume the worst.
      if (!hasCode(error, "ENOENT", "ENOTDIR") || !hasPermission("write", directory)) return 0;
    }
  }
  return caller.uid;
}

function tryStat(path: string, mayReadAll = false): FileInfo | undefined {
  return mayReadAll || hasPermission("read", path) ? tryOrUndefined(() => lstatIfExists(path)) : undefined;
}

/**
 * Resolves a path name by name. It skips the directories that Deno does not let this program read.
 *
 * @throws {UntrustedPathError} If another user has taken one of its names in a directory such as `/tmp`, or can have
 * planted a link to a place that is not that user's own. Also if a link of another user leads out of the trusted paths.
 */
export function inspectPath(userPath: string, use: PathUse = "write"): InspectedPath {
  if (system.build.os === "windows" || (use === "read" && DESCRIPTOR_PATH.test(userPath))) return { path: userPath };
  identifyCaller();
  const absolute = toAbsolutePath(userPath);
  const root = tryStat("/");
  let links = 0;
  let isTrusted = false;
  let exposedPath: string | undefined;
  let vacantPath: string | undefined;
  // In a user namespace, the files of the system's root have another owner.
  const isForeign = (uid: number, directory: string) =>
    uid !== 0 && uid !== root?.uid && uid !== (findUserId(absolute) ?? findUserId(directory) ?? uid);
  const isOpen = ({ mode, gid }: FileInfo) => {
    const bits = isTrusted ? 0 : mode ?? 0;
    // Many systems give each user a group with the same id, and the umask 002.
    const isOwnGroup = () => use !== "run" && gid !== 0 && (bits & SETGID_BIT) === 0 && gid === findUserId(absolute);
    return (bits & OTHERS_WRITE) !== 0 || ((bits & GROUP_WRITE) !== 0 && !isOwnGroup());
  };

  /**
   * Resolves `target`, after which the path continues with `rest`. `users` are the others who can change where `target`
   * leads, from the root directory down.
   */
  function walk(target: string, rest: string[]): { path: string; info?: FileInfo; users: number[] } {
    isTrusted ||= isTrustedPath([target, ...rest].join("/"));
    let [path, info] = ["", root];
    let users: number[] = [];
    const names = target.split("/").filter((name) => name !== "" && name !== ".");
    for (const [i, name] of names.entries()) {
      const remaining = [...names.slice(i + 1), ...rest];
      if (name === "..") {
        ({ path, info, users } = walk(path.slice(0, path.lastIndexOf("/")), remaining));
        continue;
      }
      const [parent, parentOwner, parentMode] = [path || "/", info?.uid, info?.mode ?? 0];
      const isSticky = (parentMode & STICKY_BIT) !== 0;
      const isPublic = (parentMode & OTHERS_WRITE) !== 0 && (isSticky || use === "read");
      if (info !== undefined && !isSticky && use !== "read" && isOpen(info)) {
        users.push(SEVERAL_USERS);
        exposedPath ??= parent;
      }
      path += `/${name}`;
      // A file below a missing directory has appeared meanwhile, and the owner of that directory is unknown.
      info = isWithin(path, vacantPath) ? undefined : tryStat(path, root !== undefined);
      if (isPublic && info === undefined) vacantPath = path;
      const owner = info?.uid ?? 0;
      const isForeignLink = info?.isSymlink && owner !== caller.sudoUid && isForeign(owner, parent);
      const pathToTrust = isForeignLink ? undefined : path;
      if (!isTrusted && isForeign(owner, parent)) {
        users.push(owner);
        exposedPath ??= path;
        if (isPublic && owner !== parentOwner && owner !== caller.sudoUid) {
          const reason = `${path} belongs to the user ${owner}, and any user can create files in ${parent}`;
          throw new UntrustedPathError(reason, "choose another path", pathToTrust);
        }
      }
      if (!info?.isSymlink) continue;
      if (++links > MAX_LINKS) throw new Error("there are too many levels of symbolic links; name their target");
      const text = system.readLinkSync(path);
      const resolved = walk(text.startsWith("/") ? text : `${parent}/${text}`, remaining);
      if (users.some((user) => user === SEVERAL_USERS || user !== resolved.users[0])) {
        const reason = `${path} is a symbolic link that another user may have created`;
        throw new UntrustedPathError(reason, "name its target", pathToTrust);
      }
      // Otherwise, the link's owner would choose what is trusted, such as the root directory.
      if (isTrusted && isForeignLink && !isTrustedPath([resolved.path, ...remaining].join("/") || "/")) {
        const reason = `${path} belongs to the user ${owner}, and is a symbolic link to an untrusted path`;
        throw new UntrustedPathError(reason, "name its target, and add the target to OLLIE_TRUSTED_PATHS");
      }
      ({ path, info, users } = resolved);
    }
    return { path, info, users };
  }

  const { path, info } = walk(absolute, []);
  if (info !== undefined && isOpen(info)) exposedPath ??= path || "/";
  return { path: path || "/", info, exposedPath, vacantPath };
}

/**
 * Checks a path before this thread uses it.
 *
 * @throws {UntrustedPathError} As {@linkcode inspectPath} does, or if it is exposed and the use forbids that.
 */
export function checkPath(userPath: string, use: PathUse = "write"): InspectedPath {
  const inspected = inspectPath(userPath, use);
  const { path, exposedPath } = inspected;
  if (exposedPath === undefined || use === "read") return inspected;
  const reason = `other users can change ${exposedPath}`;
  if (use === "run") throw new UntrustedPathError(reason, "make it yours alone with chown and chmod go-w", exposedPath);
  if (caller.isConfined || !hasPermission("write", userPath) || findUserId(path) !== 0) return inspected;
  throw new UntrustedPathError(
    `${reason}, and no Landlock sandbox keeps them from redirecting root's writes`,
    "use sudo -u USER",
    exposedPath,
  );
}

/**
 * Checks a path that this thread has just found, created or opened. Another user may have taken its name since an
 * earlier check, and may withdraw the file during this one.
 *
 * @param file the file, if it is open
 * @throws {UntrustedPathError} As {@linkcode checkPath} does.
 * @throws {Deno.errors.NotFound} If the file is no longer there.
 */
export function confirmPath(userPath: string, file?: OpenFile, use: PathUse = "write"): void {
  const { info, exposedPath, vacantPath } = checkPath(userPath, use);
  const isRemoved = info === undefined && (vacantPath ?? exposedPath) !== undefined;
  const isReplaced = info !== undefined && file !== undefined && !isSameInode(info, file.statSync());
  if (isRemoved || isReplaced) {
    throw createSystemError("NotFound", "another process has removed or replaced it; try again");
  }
}

/**
 * Resolves the links before each `..` of a path. For the system, `link/..` is the parent of the link's target.
 * WORKAROUND(Deno 2.9.6): Deno drops both names instead, unless the program holds every permission.
 *
 * @param path a path as a user has written it
 * @see https://man7.org/linux/man-pages/man7/path_resolution.7.html
 */
export function resolveParentSegments(path: string): string {
  return path.split(/(?=\/\.\.(?:\/|$))/).reduce((before, rest) => {
    // A planted link must stay in the path, so that the check before its use refuses it.
    const inspected = tryOrUndefined(() => inspectPath(before));
    return (inspected?.info === undefined ? before : resolvePath(inspected.path)) + rest;
  });
}

/** Checks a file that will be replaced, as {@linkcode checkPath} does. Returns its target if it is a link. */
export function resolveTrustedSymlink(path: string): string {
  const { path: target, vacantPath = target } = checkPath(path);
  if (vacantPath !== target) throw new Error(`its directory is missing; create ${getParentDirectory(path)}`);
  return tryStat(path)?.isSymlink ? target : path;
}

/** Creates a directory and its missing parents. It checks each one afterwards, since another user may be faster. */
export function createCheckedDirectories(userPath: string, baseMode?: number): void {
  const { path, info, vacantPath } = checkPath(userPath);
  if (info !== undefined) return;
  const parent = getParentDirectory(path);
  if (isWithin(parent, vacantPath) && hasPermission("write", parent)) createCheckedDirectories(parent, NEW_PARENT_MODE);
  createDirectories(userPath, baseMode);
  confirmPath(userPath);
}
