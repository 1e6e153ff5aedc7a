/**
 * Watches a directory in which other users may create named pipes.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { isDeno, loadNodeFs, system } from "../runtime/system.ts";
import { ignoreNotFound } from "./paths.ts";
import { isSharedDirectory } from "./regular_file.ts";

/** Maximum bytes of a path on Linux. */
const MAX_PATH_BYTES = 4095;

/**
 * Whether a watch event proves that the earlier ones have arrived. WORKAROUND(Deno 2.9.6): On macOS, the watches of a
 * thread share one stream of FSEvents. Each watch that begins or ends restarts it, and drops the changes in flight.
 */
export const IS_WATCH_RELIABLE = system.build.os === "linux";

/**
 * Watches some directories, but not those in them.
 *
 * WORKAROUND(Deno 2.9.6): After each change of a file, Deno opens the file. If it is a named pipe, the thread that
 * watches waits for ever, and so does the whole process when it next begins or ends a watch. As a protection where
 * other users can create pipes, this function begins the path of the directory with thousands of slashes. The paths in
 * the watch events are then too long to be opened. With such paths, a subscriber receives a third fewer events a
 * second. Deno also drops each watch event of a file that is gone, so such a watch reports no removals.
 *
 * @returns the watch, and the paths of the directories in its events
 * @throws {Deno.errors.NotFound} If a directory does not exist.
 * @throws {Error} If the system provides no watch.
 */
export function watchDirectories(
  directories: readonly string[],
): { readonly watcher: Deno.FsWatcher; readonly paths: readonly string[] } {
  const paths = directories.map((path) => {
    const info = Deno.build.os === "linux" ? ignoreNotFound(() => Deno.statSync(path)) : undefined;
    return info !== undefined && isSharedDirectory(info) ? padToMaxLength(path) : path;
  });
  return { watcher: Deno.watchFs(paths, { recursive: false }), paths };
}

/**
 * Calls a function after each change in a directory, on any runtime, until the signal is aborted or the watch fails.
 *
 * @throws {Error} If the directory does not exist, or the system provides no watch.
 */
export function watchForChanges(path: string, onChange: () => void, signal: AbortSignal): void {
  if (!isDeno) return void loadNodeFs().watch(path, { signal }, onChange).on("error", () => {});
  const { watcher } = watchDirectories([path]);
  signal.addEventListener("abort", () => tryOrUndefined(() => watcher.close()));
  const read = async () => {
    for await (const _ of watcher) onChange();
  };
  read().catch(() => {});
}

function padToMaxLength(path: string): string {
  const absolute = path.startsWith("/") ? path : `${Deno.cwd()}/${path}`;
  return `${"/".repeat(Math.max(0, MAX_PATH_BYTES - new TextEncoder().encode(absolute).length))}${absolute}`;
}
