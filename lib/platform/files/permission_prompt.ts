/**
 * Asks the user of a terminal for a whole directory. Deno would ask for each file, and each event has a new name.
 *
 * @module
 */
import { BusError } from "../errors/bus_error.ts";
import { formatMissingPermission, tryOrUndefined } from "../runtime/errors.ts";
import { hasPermission } from "../runtime/system.ts";
import { normalizePath, resolvePath } from "./paths.ts";

/**
 * Asks to read and to write a directory, before the first use of a path in it. A program that may read the path has
 * chosen its flags, perhaps to be only a reader, and is not asked.
 *
 * @param action a verb and its object, such as `open /tmp/a`
 * @throws {BusError} If the user denies a permission.
 */
export function requestDirectory(action: string, path: string, directory = path): void {
  if (!needsPrompt("read", path)) return;
  requestPermission(action, "read", directory);
  requestPermission(action, "write", directory);
  requestLinkTarget(action, directory);
}

/**
 * Asks for the other path of a directory behind a symbolic link, such as `/tmp` on macOS. Deno checks both paths, and
 * reveals that one only when the directory exists.
 *
 * @throws {BusError} If the user denies a permission.
 */
export function requestLinkTarget(action: string, directory: string): void {
  if (needsPrompt("read") && hasPermission("read", directory)) {
    const target = resolvePath(directory);
    if (target !== directory) requestDirectory(action, target);
  }
}

/** Whether a permission is missing, and a user is there to grant it. */
export function needsPrompt(name: "read" | "write", path?: string): boolean {
  // A query throws if the working directory is gone, which the use of the path reports.
  return tryOrUndefined(() => hasPermission(name, path)) === false && Deno.stdin.isTerminal() &&
    Deno.stderr.isTerminal();
}

/**
 * Asks for one permission of a directory, unless Deno has `--no-prompt`.
 *
 * @throws {BusError} If the user denies it, or has done so before.
 */
export function requestPermission(action: string, name: "read" | "write", directory: string): void {
  const path = normalizePath(directory) || "/";
  Deno.permissions.requestSync({ name, path });
  // With `--no-prompt`, the request reports a denial, too, but records none.
  if (Deno.permissions.querySync({ name, path }).state !== "denied") return;
  throw new BusError("forbidden", `cannot ${action}: ${formatMissingPermission(name, path)}`);
}
