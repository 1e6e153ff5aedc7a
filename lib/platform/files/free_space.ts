/**
 * Measures the free space of a disk.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { hasPermission, loadNodeFs } from "../runtime/system.ts";

/** Returns the bytes that a user other than root can still write; `undefined` without permission, or on a failure. */
export function findFreeBytes(path: string): number | undefined {
  if (!hasPermission("sys", "statfs")) return undefined;
  const disk = tryOrUndefined(() => loadNodeFs().statfsSync(path));
  return disk && disk.bavail * disk.bsize;
}
