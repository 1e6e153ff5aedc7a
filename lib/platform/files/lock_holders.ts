/**
 * Names the processes that hold locks on some files, for an error. Each connection of SQLite holds one on its file.
 *
 * @see proc_locks(5)
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { openLibc, readWithLibc } from "../runtime/libc.ts";
import { isDeno, loadNodeFs, system } from "../runtime/system.ts";

/** A line of `/proc/locks`, with the process and the inode. */
const LOCK_PATTERN = /^\d+: (?:POSIX|FLOCK) +\w+ +\w+ +(\d+) \w+:\w+:(\d+) /gm;

/**
 * Number of times that `/proc/locks` is read. It is no snapshot: each page resumes at a line number, so a pass skips
 * as many lines as earlier locks were released meanwhile.
 */
const LOCK_LIST_PASSES = 8;

/** The words with which Deno starts a script. They say nothing about the process, and can be hundreds of characters. */
const RUNTIME_PATTERN = /^\S*deno run (?:-\S+ )*(?:\S+\.json )?\S*cli\.[jt]s\b/;

const MAX_COMMAND_LENGTH = 200;

/** The C library, if the process keeps it. */
let retainedLibc: ReturnType<typeof openLibc>;

/** Lets {@linkcode describeLockHolders} work after this thread has dropped the permission to load a library. */
export function retainLockAccess(): void {
  retainedLibc ??= openLibc();
}

/**
 * Describes the other processes that have locked one of some files.
 *
 * @returns texts such as `process 4711 (ollie hub /tmp/a)`; none without Linux, or if the system hides them
 */
export function describeLockHolders(paths: readonly string[]): string[] {
  if (system.build.os !== "linux") return [];
  // The device is left out, since an overlay and Btrfs report another one here than to `stat`.
  const inodes = paths.map((path) => `${tryOrUndefined(() => system.lstatSync(path).ino)}`);
  const passes = Array.from({ length: LOCK_LIST_PASSES }, () => readProcFile("/proc/locks"));
  const locks = [...passes.join("").matchAll(LOCK_PATTERN)];
  const pids = new Set(locks.flatMap(([, pid, inode]) => inodes.includes(inode) ? Number(pid) : []));
  return [...pids].filter((pid) => pid > 0 && pid !== system.pid).sort((a, b) => a - b).map((pid) => {
    const words = readProcFile(`/proc/${pid}/cmdline`).replace(/[\0\n]/g, " ").trim();
    const command = words.replace(RUNTIME_PATTERN, "ollie").replace(/\/\/[^/\s]*@/g, "//");
    return command === "" ? `process ${pid}` : `process ${pid} (${command.slice(0, MAX_COMMAND_LENGTH)})`;
  });
}

/** Returns the text of a file; an empty one if it cannot be read. */
function readProcFile(path: string): string {
  if (!isDeno) return tryOrUndefined(() => loadNodeFs().readFileSync(path, "utf8")) ?? "";
  const library = retainedLibc ?? openLibc();
  if (library === undefined) return "";
  const text = readWithLibc(library.symbols, path);
  if (library !== retainedLibc) library.close();
  return text;
}
