/**
 * Keeps a move apart from other moves, and from the processes that use its buses.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import type { LockTable } from "../../../platform/files/lock_holders.ts";
import { createSystemError } from "../../../platform/runtime/errors.ts";
import { isLocked, retryWhileLocked } from "../../../platform/sqlite/sqlite.ts";

/** Time for which a move waits for the processes that have a bus open, in milliseconds. `ollie pub` ends by itself. */
const IN_USE_TIMEOUT_MS = 2000;

/**
 * Locks a directory of a bus against other moves, until the result is disposed.
 *
 * @throws {BusError} If another move has the lock.
 */
export function lockAgainstMoves(name: string, directory: string): Disposable {
  const file = Deno.openSync(directory);
  if (file.tryLockSync(true)) return file;
  file.close();
  throw new BusError("conflict", `cannot move ${name}: another ollie move is at work on it; wait for its end`);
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
export async function awaitUnused({ name, paths, isUnused }: UsedFiles, locks: LockTable): Promise<void> {
  try {
    await retryWhileLocked(() => {
      if (!paths.every(isUnused)) throw createSystemError("Busy");
    }, { timeoutMs: IN_USE_TIMEOUT_MS });
  } catch (error) {
    if (!isLocked(error)) throw error;
    const holders = locks.describeHolders(paths);
    const reason = holders.length === 0
      ? `another process has it open, or this user may not write it; find that with lsof ${paths.join(" ")}`
      : `it is in use; stop these first:${holders.map((holder) => `\n  ${holder}`).join("")}`;
    throw new BusError("conflict", `cannot use ${name} for a move: ${reason}`);
  }
}
