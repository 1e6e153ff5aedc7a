/**
 * Reads the files of a running server again when one of them has changed, and at SIGHUP.
 *
 * @module
 */
import { errorMessage } from "../../platform/runtime/errors.ts";
import { logLine } from "../output/failure.ts";
import { onSignal } from "../signals.ts";

/**
 * Time between two checks of the files, in milliseconds. `Deno.watchFs` would miss changes behind a symbolic link, as
 * certbot and Kubernetes make them, and changes on network file systems.
 */
const POLL_INTERVAL_MS = 1000;

/** Exit status of a process that SIGHUP ends, as in shells. */
const EXIT_SIGHUP = 129;

/**
 * Follows files until the result is disposed of.
 *
 * @param commandName the program and subcommand, for standard error
 * @param paths the files; they need not exist
 * @param reload reads the files, if there are any. If it throws, the error is logged, and the server keeps the old
 * contents
 */
export function reloadOnChange(
  commandName: string,
  paths: readonly string[],
  reload: () => void | Promise<void>,
): Disposable {
  let loadedVersions = readFileVersions(paths);
  let polledVersions = loadedVersions;
  // Read one after another. If two reads overlapped, the older contents could replace the newer ones.
  let pendingReload = Promise.resolve();
  const queueReload = () => {
    loadedVersions = polledVersions = readFileVersions(paths);
    pendingReload = pendingReload.then(reload).catch((error) => {
      logLine(commandName, `${errorMessage(error)}; the server keeps the old contents`);
    });
  };
  const pollTimer = setInterval(() => {
    const currentVersions = readFileVersions(paths);
    // A program may still be writing, so wait until two checks in a row find the same versions.
    if (currentVersions !== loadedVersions && currentVersions === polledVersions) queueReload();
    polledVersions = currentVersions;
  }, POLL_INTERVAL_MS);
  const hadTerminal = Deno.stderr.isTerminal();
  const sighupListener = onSignal("SIGHUP", () => {
    // The kernel also sends SIGHUP when a terminal closes. Then no user could end the server with Ctrl-C.
    if (hadTerminal && !Deno.stderr.isTerminal()) Deno.exit(EXIT_SIGHUP);
    queueReload();
  });
  return {
    [Symbol.dispose]() {
      clearInterval(pollTimer);
      sighupListener[Symbol.dispose]();
    },
  };
}

/**
 * Describes the present versions of files. A replaced file has another inode number, and a changed file has another
 * time. The permissions count, too, since the server may have failed to read the file because of them.
 */
function readFileVersions(paths: readonly string[]): string {
  return paths.map((path) => {
    try {
      const { ino, size, mode, mtime, ctime } = Deno.statSync(path);
      // Deno returns `ctime` in whole seconds. Two changes in one second differ only in `mtime`.
      return `${ino} ${size} ${mode} ${mtime?.getTime()} ${ctime?.getTime()}`;
    } catch {
      return "missing";
    }
  }).join();
}
