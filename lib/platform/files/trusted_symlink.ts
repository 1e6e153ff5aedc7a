/**
 * Follows a user's own symbolic links, and refuses those that another user may have planted in a shared directory.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { getParentDirectory, ignoreNotFound } from "./paths.ts";
import { isSharedDirectory } from "./regular_file.ts";

/** Linux refuses a path with more links than this. See path_resolution(7). */
const MAX_LINKS = 40;

/**
 * Follows a link to a file that will be replaced. So the file is replaced, not the link.
 *
 * @param path any path; the file may be missing
 * @returns the target of the link; the same path if it is not a link
 * @throws {Error} If another user may have created a link on the way to the file.
 */
export function resolveTrustedSymlink(path: string): string {
  const isLink = ignoreNotFound(() => Deno.lstatSync(path))?.isSymlink === true;
  if (isLink && isSharedDirectory(Deno.statSync(getParentDirectory(path)))) {
    throw new Error("it is a symbolic link that another user may have created; name its target");
  }
  checkLinks(path, !path.startsWith("/") && checkLinks(Deno.cwd()));
  return isLink ? ignoreNotFound(() => Deno.realPathSync(path)) ?? path : path;
}

/**
 * Refuses a link below a shared directory, unless it belongs to root or to the owner of its target. Below such a
 * directory, another user may have created every directory.
 *
 * @param isShared whether the path begins below a shared directory
 * @param depth the number of links that led to this path
 * @returns whether the path ends below a shared directory
 */
function checkLinks(path: string, isShared = false, depth = 0): boolean {
  if (depth > MAX_LINKS) throw new Error("there are too many levels of symbolic links; name their target");
  // Do not simplify the path. The meaning of `..` after a link depends on Deno's permissions.
  for (const { index } of `${path}/`.matchAll(/(?<=[^/])\//g)) {
    const prefix = path.slice(0, index);
    const parent = tryInspect(getParentDirectory(prefix), Deno.statSync);
    isShared ||= parent !== undefined && isSharedDirectory(parent);
    const link = tryInspect(prefix, Deno.lstatSync);
    if (!link?.isSymlink) continue;
    const owner = tryInspect(prefix, Deno.statSync)?.uid;
    if (isShared && link.uid !== 0 && link.uid !== owner) {
      throw new Error(`${prefix} is a symbolic link that another user may have created; name its target`);
    }
    const target = tryInspect(prefix, readLinkTarget);
    if (target !== undefined) isShared = checkLinks(target, isShared, depth + 1);
  }
  return isShared;
}

/** Returns the path that a link names. That path may contain further links. */
function readLinkTarget(link: string): string {
  const target = Deno.readLinkSync(link);
  const directory = getParentDirectory(link);
  return target.startsWith("/") ? target : `${tryInspect(directory, Deno.realPathSync) ?? directory}/${target}`;
}

/** Inspects a path. Returns `undefined` if that fails: the error comes again if the caller needs the path. */
function tryInspect<T>(path: string, inspect: (path: string) => T): T | undefined {
  // Without this permission, Deno would ask the user for it.
  if (Deno.permissions.querySync({ name: "read", path }).state !== "granted") return undefined;
  return tryOrUndefined(() => inspect(path));
}
