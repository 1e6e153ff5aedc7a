/**
 * Measures and tests the free space of a disk.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { hasPermission, loadNodeFs } from "../runtime/system.ts";
import { createFile, generateTemporaryPath, PRIVATE_FILE, removeQuietly, syncIfReadable } from "./writer.ts";

/** Size of a probe's file. A small event takes several blocks, with its headers or its pages of a database. */
const PROBE_BYTES = 64 * 1024;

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

/** Whether the file system of a path is known to have no free block. Root may still be able to write. */
export function hasNoFreeBlock(path: string): boolean {
  return measureDisk(path)?.freeBytes === 0;
}

/**
 * Writes a temporary file into a directory, and removes it. Unlike a measurement, this also meets quotas and permissions.
 *
 * @throws {Error} The system's error, if the file cannot be written or synced.
 */
export async function writeProbeFile(directory: string, { sync }: { readonly sync: boolean }): Promise<void> {
  const path = generateTemporaryPath(`${directory}/probe`);
  // Random bytes, since some file systems allocate no blocks for zeros.
  createFile(path, crypto.getRandomValues(new Uint8Array(PROBE_BYTES)), PRIVATE_FILE).close();
  try {
    if (sync) await syncIfReadable(path);
  } finally {
    removeQuietly(path);
  }
}
