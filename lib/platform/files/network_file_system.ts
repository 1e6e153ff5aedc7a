/**
 * Detects a network file system, on which neither watches nor SQLite work.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { type FileInfo, hasPermission, loadNodeFs, system } from "../runtime/system.ts";

/**
 * The file by which a user declares a directory local. The kernel reports one type for all of FUSE, whether it is sshfs
 * or mergerfs. Unlike an option, a file makes all processes agree.
 */
export const LOCAL_MARKER = ".ollie-local";

/** The types of NFS, SMB, CIFS, SMB2, 9P, Ceph, AFS, Lustre and FUSE in statfs(2). */
const NETWORK_FILE_SYSTEM_TYPES = [
  0x6969,
  0x517b,
  0xff534d42,
  0xfe534d42,
  0x1021997,
  0xc36400,
  0x5346414f,
  0xbd00bd0,
  0x65735546,
];

/**
 * Whether other machines may change a file or a directory. SQLite cannot share memory with them.
 *
 * @param markerDirectory the place of the {@linkcode LOCAL_MARKER}
 */
export function isOnNetworkFileSystem(path: string, { dev }: FileInfo, markerDirectory = path): boolean {
  // Skip statfs for a local disk, which has a major device number: loading node:fs takes 28 ms.
  if (system.build.os !== "linux" || (dev & 0xfff00) !== 0) return false;
  if (!hasPermission("sys", "statfs")) return false;
  const { type } = loadNodeFs().statfsSync(path);
  if (!NETWORK_FILE_SYSTEM_TYPES.includes(type >>> 0)) return false;
  return tryOrUndefined(() => system.lstatSync(`${markerDirectory}/${LOCAL_MARKER}`)) === undefined;
}

/** Returns why a network file system cannot hold a database, with the remedies. */
export function describeNetworkFileSystem(markerDirectory: string): string {
  return "it is on a network file system, where the locks of SQLite do not hold; " +
    "run ollie hub on the machine that has the disk, and use its URL; " +
    `if only this machine uses the files, as with mergerfs, create the file ${markerDirectory}/${LOCAL_MARKER}`;
}
