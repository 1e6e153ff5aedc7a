/**
 * The fence of a bus that has moved: the file `DIR/moved-to`, or `FILE-run/moved-to`. It has one sentence, which names
 * the new bus. Each process checks it after it has opened the bus, and now and then while it waits for events.
 *
 * @module
 */
import { lstatIfExists } from "../../../platform/files/paths.ts";
import { readRegularTextFile } from "../../../platform/files/regular_file.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";

/** The name of the file. */
export const FENCE_FILE = "moved-to";

const FENCE_PREFIX = "This bus has moved to ";

/** Maximum bytes of the file. Another user may have made it arbitrarily large. */
const MAX_FENCE_BYTES = 8192;

/** Returns the content of a fence. */
export function formatFence(address: string): string {
  return `${FENCE_PREFIX}${address}\n`;
}

/** Returns the address that the fence in a directory names; `undefined` if there is none. */
export function readFence(directory: string): string | undefined {
  const path = `${directory}/${FENCE_FILE}`;
  // A server may lack the permission to enter the directory, and then fails later with a better error.
  if (!tryOrUndefined(() => lstatIfExists(path))?.isFile) return undefined;
  const text = readRegularTextFile(path, MAX_FENCE_BYTES);
  return text.startsWith(FENCE_PREFIX) ? text.slice(FENCE_PREFIX.length, -1) : undefined;
}

/** @throws {Error} If a directory has a fence. */
export function checkFence(directory: string): void {
  const address = readFence(directory);
  if (address === undefined) return;
  throw Object.assign(new Error(`it has moved to ${address}; use that address`), { code: "conflict" });
}
