/**
 * The file `DIR/work/reserve`: room on the disk for the work groups of a bus. Publishers may fill the disk. If workers
 * could then not record which jobs are done, prune would keep all events, and there would never be room again.
 *
 * @module
 */
import { appendWhole, writeAllSync } from "../../../internal/bytes.ts";
import { isDiskFull } from "../../../internal/errors.ts";
import { openPlain } from "../../../internal/files/plain_file.ts";
import { checkPart } from "../layout.ts";
import { openShared } from "./group_files.ts";

/** Size of the file in bytes. To add a thousand jobs takes about half of that. */
const BYTES = 256 * 1024;

/** Time between two looks at a full reserve, in milliseconds. Another process may have used it. */
const LOOK_MS = 1000;

/** Size of a block on most disks, in bytes. */
const BLOCK_BYTES = 4096;

/** The content. Some disks need no room for zeros. */
const BLOCK = crypto.getRandomValues(new Uint8Array(BLOCK_BYTES));

/**
 * Runs an action that writes to a file of a group. On a full disk, it takes room from the reserve and runs the action
 * again at once, since publishers take all room that they find.
 *
 * @param bus the directory of the bus
 * @param bytes number of bytes that the action writes
 * @param action writes all or nothing
 */
export function withReserve<Result>(bus: string, bytes: number, action: () => Result): Result {
  for (;;) {
    try {
      return action();
    } catch (error) {
      if (!isDiskFull(error) || !release(bus, bytes + BLOCK_BYTES)) throw error;
    }
  }
}

/**
 * Adds text to a file of a group, as {@linkcode appendWhole} does. On a full disk, it takes room from the reserve.
 *
 * @param bus the directory of the bus
 * @param file the file, at its end
 * @param size its size in bytes
 * @param text the text
 * @returns the new size
 * @throws {Error} If the text cannot be written. The file is then as it was.
 */
export function appendWithReserve(bus: string, file: Deno.FsFile, size: number, text: string): number {
  return withReserve(bus, text.length, () => appendWhole(file, size, text));
}

/** Releases room. Returns whether there was any. */
function release(bus: string, bytes: number): boolean {
  try {
    checkPart(bus, "work");
    using file = openPlain(pathIn(bus), { read: true, write: true });
    const { size } = file.statSync();
    file.truncateSync(Math.max(0, size - bytes));
    return size > 0;
  } catch {
    // There is none, or it is another user's.
    return false;
  }
}

function pathIn(bus: string): string {
  return `${bus}/work/reserve`;
}

/** Keeps the reserve full. */
export class Reserve {
  readonly #bus: string;
  /** When to look at the file again, on the clock of `performance.now()`. */
  #lookAt = 0;

  /** @param bus the directory of the bus */
  constructor(bus: string) {
    this.#bus = bus;
  }

  /**
   * Takes as much room as the reserve lacks, or as there is. Call it after each change: publishers want the room, too.
   */
  fill(): void {
    const now = performance.now();
    if (now < this.#lookAt) return;
    try {
      checkPart(this.#bus, "work");
      using file = openShared(this.#bus, pathIn(this.#bus));
      for (let size = file.seekSync(0, Deno.SeekMode.End); size < BYTES; size += BLOCK_BYTES) writeAllSync(file, BLOCK);
    } catch (error) {
      if (isDiskFull(error)) return;
      // This user may not write to it.
    }
    this.#lookAt = now + LOOK_MS;
  }
}
