/**
 * Keeps a move apart from other moves, and from the processes that use its buses.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import { describeLockHolders } from "../../../platform/files/lock_holders.ts";
import { createSystemError, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { isLocked, retryWhileLocked } from "../../../platform/sqlite/sqlite.ts";

/** Time for which a move waits for the processes that have a bus open, in milliseconds. `ollie pub` ends by itself. */
const IN_USE_TIMEOUT_MS = 2000;

/**
 * Locks a directory of a bus against other moves, until the result is disposed.
 *
 * @param databases the files of the bus, whose users the error names, too
 * @throws {BusError} If another move has the lock, or a reader has it by {@linkcode announceReader}.
 */
export function lockAgainstMoves(
  name: string,
  directory: string,
  databases: readonly string[],
): Disposable {
  const file = Deno.openSync(directory);
  if (file.tryLockSync(true)) return toLock(file);
  file.close();
  const fallback = "a subscriber or another ollie move has it open; wait until that process exits";
  throw createInUseError(name, describeLockHolders([directory, ...databases]), fallback);
}

/**
 * Shows to a move that this process reads a directory, until the result is disposed. A reader without the shared index
 * has no database open that would show it. If this fails, the reader still ends at the fence.
 */
export function announceReader(directory: string): Disposable | undefined {
  const file = tryOrUndefined(() => Deno.openSync(directory));
  tryOrUndefined(() => file?.tryLockSync(false));
  return file && toLock(file);
}

/** To close the file would not do. A child process that another thread is starting shares its lock for a moment. */
function toLock(file: Deno.FsFile): Disposable {
  return {
    [Symbol.dispose]() {
      tryOrUndefined(() => file.unlockSync());
      tryOrUndefined(() => file.close());
    },
  };
}

/** The databases of a bus, which its processes keep open. */
export interface UsedFiles {
  /** Names the bus in errors. */
  readonly name: string;
  readonly paths: readonly string[];
  /** Whether no other process has a database open. */
  isUnused(path: string): boolean;
}

/**
 * Waits a moment until no other process has a bus open.
 *
 * @throws {BusError} If some remain. The message names them.
 */
export async function awaitUnused({ name, paths, isUnused }: UsedFiles): Promise<void> {
  try {
    await retryWhileLocked(() => {
      if (!paths.every(isUnused)) throw createSystemError("Busy");
    }, { timeoutMs: IN_USE_TIMEOUT_MS });
  } catch (error) {
    if (!isLocked(error)) throw error;
    const fallback = `another process has it open, or this user may not write it; to find such a process, run lsof ${
      paths.join(" ")
    }`;
    throw createInUseError(name, describeLockHolders(paths), fallback);
  }
}

/** @param fallback the reason if no holder is known */
function createInUseError(name: string, holders: readonly string[], fallback: string): BusError {
  const reason = holders.length === 0 ? fallback : ["it is in use; stop these first:", ...holders].join("\n  ");
  return new BusError("conflict", `cannot use ${name} for a move: ${reason}`);
}
