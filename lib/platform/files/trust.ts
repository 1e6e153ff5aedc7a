/**
 * Finds out whether other users can change where a path leads. They could then redirect a write to any directory, since
 * Deno cannot open a file relative to a directory. Root uses such a path only in a thread that Landlock confines.
 *
 * @module
 */
import { hasCode, tryOrUndefined } from "../runtime/errors.ts";
import { getParentDirectory, statLikelyMissing, toAbsolutePath } from "./paths.ts";
import {
  createDirectories,
  GROUP_WRITE,
  hasDenoPermission,
  OTHERS_WRITE,
  probeUserId,
  SETGID_BIT,
  STICKY_BIT,
} from "./writer.ts";

/** Linux refuses a path with more links than this. See path_resolution(7). */
const MAX_LINKS = 40;

/** Stands for a group or for all users, in the place of a user id. */
const SEVERAL_USERS = -1;

/** The user of a thread. A thread passes it to those that it starts, which may lack the permissions to ask. */
export interface Caller {
  uid?: number;
  /** The user who ran `sudo`. */
  sudoUid?: number;
  /** Whether Landlock confines the writes of the thread. */
  isConfined?: boolean;
}

/** The user of this thread, as far as it is known yet. */
export const caller: Caller = {};

/** Another user has prepared a path, or could redirect it. */
export class UntrustedPathError extends Error {
  override name = "UntrustedPathError";
}

/** The result of {@linkcode inspectPath}. */
export interface InspectedPath {
  /** The absolute path without links. */
  readonly path: string;
  /** The file; `undefined` if it is missing, or cannot be inspected. */
  readonly info?: Deno.FileInfo;
  /** Whether another user can change the file, or replace it or a directory above it. */
  readonly isExposed: boolean;
  /** Whether a directory above it is missing, and another user could create it, as in `/tmp`. */
  readonly lacksParent?: boolean;
}

/** Asks for the user of this thread, if Deno allows that. Call it before the process drops its permissions. */
export function identifyCaller(): void {
  if (caller.uid !== undefined || Deno.permissions.querySync({ name: "sys", kind: "uid" }).state !== "granted") return;
  caller.uid = Deno.uid() ?? undefined;
  if (Deno.permissions.querySync({ name: "env", variable: "SUDO_UID" }).state !== "granted") return;
  caller.sudoUid = Number(Deno.env.get("SUDO_UID") ?? 0);
}

/** Returns the caller's user id, or else that of a new file at a path; `undefined` if it may not write there. */
function findUserId(path: string): number | undefined {
  identifyCaller();
  for (let directory = path; caller.uid === undefined && hasDenoPermission("write", directory);) {
    try {
      caller.uid = probeUserId(directory);
    } catch (error) {
      if (hasCode(error, "EACCES", "EROFS")) return undefined;
      directory = getParentDirectory(directory.replace(/(?<=.)\/$/, ""));
      // Another user may have caused the failure, so assume the worst.
      if (!hasCode(error, "ENOENT", "ENOTDIR") || !hasDenoPermission("write", directory)) return 0;
    }
  }
  return caller.uid;
}

function tryStat(path: string, mayReadAll = false): Deno.FileInfo | undefined {
  return mayReadAll || hasDenoPermission("read", path) ? tryOrUndefined(() => statLikelyMissing(path)) : undefined;
}

/**
 * Resolves a path name by name. It skips the directories that Deno does not let this program read.
 *
 * @throws {UntrustedPathError} If another user has taken its name in a directory such as `/tmp`, or can have planted a
 * link to a place that is not that user's own.
 */
export function inspectPath(userPath: string): InspectedPath {
  if (Deno.build.os === "windows") return { path: userPath, isExposed: false };
  const absolute = toAbsolutePath(userPath);
  const root = tryStat("/");
  // In a user namespace, the files of the system's root have another owner.
  const isForeign = (uid: number) => uid !== 0 && uid !== root?.uid && uid !== (findUserId(absolute) ?? uid);
  const isOpen = ({ mode, gid }: Deno.FileInfo) => {
    const bits = mode ?? 0;
    // Many systems give each user a group with the same id, and the umask 002.
    const isOwnGroup = () => gid !== 0 && (bits & SETGID_BIT) === 0 && gid === findUserId(absolute);
    return (bits & OTHERS_WRITE) !== 0 || ((bits & GROUP_WRITE) !== 0 && !isOwnGroup());
  };
  let links = 0;
  let isExposed = false;
  let lacksParent = false;

  /** `users` are the others who can change where the path leads, from the root directory down. */
  function walk(target: string, isComplete: boolean): { path: string; info?: Deno.FileInfo; users: number[] } {
    let [path, info] = ["", root];
    let users: number[] = [];
    const names = target.split("/").filter((name) => name !== "" && name !== ".");
    for (const [i, name] of names.entries()) {
      const isLast = isComplete && i === names.length - 1;
      if (name === "..") {
        ({ path, info, users } = walk(path.slice(0, path.lastIndexOf("/")), isLast));
        continue;
      }
      const [parent, parentMode] = [path, info?.mode ?? 0];
      const isSticky = (parentMode & STICKY_BIT) !== 0;
      if (info !== undefined && !isSticky && isOpen(info)) users.push(SEVERAL_USERS);
      path += `/${name}`;
      info = tryStat(path, root !== undefined);
      lacksParent ||= isSticky && !isLast && info === undefined;
      const owner = info?.uid ?? 0;
      if (isForeign(owner)) {
        users.push(owner);
        if (isLast && isSticky && (parentMode & OTHERS_WRITE) !== 0 && owner !== caller.sudoUid) {
          throw new UntrustedPathError(
            `${path} belongs to the user ${owner}, and any user can take a name in ${parent}; choose another path`,
          );
        }
      }
      isExposed ||= users.length > 0;
      if (!info?.isSymlink) continue;
      if (++links > MAX_LINKS) throw new Error("there are too many levels of symbolic links; name their target");
      const text = Deno.readLinkSync(path);
      const resolved = walk(text.startsWith("/") ? text : `${parent}/${text}`, isLast);
      if (users.some((user) => user === SEVERAL_USERS || user !== resolved.users[0])) {
        throw new UntrustedPathError(`${path} is a symbolic link that another user may have created; name its target`);
      }
      ({ path, info, users } = resolved);
    }
    return { path, info, users };
  }

  const { path, info } = walk(absolute, true);
  return { path: path || "/", info, lacksParent, isExposed: isExposed || (info !== undefined && isOpen(info)) };
}

/**
 * Checks a path at which this thread will write.
 *
 * @throws {UntrustedPathError} As {@linkcode inspectPath} does, or if it is exposed and root is not confined.
 */
export function checkPath(userPath: string): InspectedPath {
  const inspected = inspectPath(userPath);
  const { path, isExposed } = inspected;
  if (isExposed && !caller.isConfined && hasDenoPermission("write", userPath) && findUserId(path) === 0) {
    throw new UntrustedPathError(
      `other users can change ${path}, and Landlock does not confine root here; run this as one of them, with sudo -u`,
    );
  }
  return inspected;
}

/** Checks a file that will be replaced, as {@linkcode checkPath} does. Returns its target if it is a link. */
export function resolveTrustedSymlink(path: string): string {
  const { path: target, lacksParent } = checkPath(path);
  if (lacksParent) throw new UntrustedPathError(`its directory is missing; create ${getParentDirectory(path)}`);
  return tryStat(path)?.isSymlink ? target : path;
}

/** Creates a directory and its missing parents. It checks each one afterwards, since another user may be faster. */
export function createCheckedDirectories(userPath: string): void {
  const { path, info, lacksParent } = checkPath(userPath);
  if (info !== undefined) return;
  const parent = getParentDirectory(path);
  if (lacksParent && hasDenoPermission("write", parent)) createCheckedDirectories(parent);
  createDirectories(userPath);
  if (checkPath(userPath).info === undefined && Deno.build.os !== "windows" && hasDenoPermission("read", path)) {
    throw new UntrustedPathError(`another process has removed ${path}; choose another path`);
  }
}
