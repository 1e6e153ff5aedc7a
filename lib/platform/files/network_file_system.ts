/**
 * Detects a network file system, on which neither watches nor SQLite work.
 *
 * @module
 */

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

/** Whether other machines may change a file or a directory. SQLite cannot share memory with them. */
export function isOnNetworkFileSystem(path: string, { dev }: Deno.FileInfo): boolean {
  // Skip statfs for a local disk, which has a major device number: loading node:fs takes 28 ms.
  if (Deno.build.os !== "linux" || (dev & 0xfff00) !== 0) return false;
  if (Deno.permissions.querySync({ name: "sys", kind: "statfs" }).state !== "granted") return false;
  return NETWORK_FILE_SYSTEM_TYPES.includes(globalThis.process.getBuiltinModule("node:fs").statfsSync(path).type >>> 0);
}
