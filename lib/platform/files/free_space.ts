/**
 * Measures the free space of a disk.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { hasPermission, loadNodeFs } from "../runtime/system.ts";

/** The size of a file system. */
export interface DiskSpace {
  /** Bytes that a user other than root can still write. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** Measures the file system of a path. Returns `undefined` without permission, or on a failure. */
export function measureDisk(path: string): DiskSpace | undefined {
  if (!hasPermission("sys", "statfs")) return undefined;
  const disk = tryOrUndefined(() => loadNodeFs().statfsSync(path));
  // Some file systems of FUSE report no size.
  return disk?.blocks ? { freeBytes: disk.bavail * disk.bsize, totalBytes: disk.blocks * disk.bsize } : undefined;
}
