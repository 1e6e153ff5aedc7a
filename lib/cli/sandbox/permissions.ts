/**
 * Drops the permissions that a subcommand does not need.
 *
 * @module
 */
import type { BusAccess } from "../../core/bus/backend.ts";
import { identifyCaller } from "../../platform/files/trust.ts";
import { hasPermission } from "../../platform/runtime/system.ts";

/** A kind of permission. WORKAROUND(Deno 2.9.6): The types of Deno do not list the last one yet. */
export type PermissionKind = Deno.PermissionName | "import";

/** All kinds of permissions. */
const PERMISSION_KINDS = ["read", "write", "net", "env", "run", "sys", "ffi", "import"] as Deno.PermissionName[];

/** Returns the kinds of permission that a program needs to use the resources of a bus. */
export function listRequiredPermissions({ files = [], sockets = [], hosts = [] }: BusAccess): PermissionKind[] {
  return [
    ...files.length + sockets.length > 0 ? ["read", "write"] as const : [],
    // A Unix socket needs both the file and the network permissions.
    ...sockets.length + hosts.length > 0 ? ["net"] as const : [],
  ];
}

/** Drops every kind of permission but those named. A subcommand calls it before it reads any input. */
export function dropPermissionsExcept(...kept: PermissionKind[]): void {
  // Later checks of paths may no longer ask for the user or read the environment.
  identifyCaller();
  // The index of a directory needs `--allow-sys=statfs`. WORKAROUND(Deno 2.9.6): Deno cannot narrow a wider permission
  // to that.
  if (kept.includes("read") && !hasPermission("sys")) kept.push("sys");
  for (const name of PERMISSION_KINDS) {
    if (!kept.includes(name)) Deno.permissions.revokeSync({ name });
  }
}
