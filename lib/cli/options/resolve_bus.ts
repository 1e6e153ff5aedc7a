/**
 * Opens the BUS of a command line, on any backend.
 *
 * @module
 */
import { directory, type DirectoryOptions } from "../../backends/directory/backend.ts";
import { isPath } from "../../core/bus/address.ts";
import type { Backend, BusLocation } from "../../core/bus/backend.ts";
import type { RawBus } from "../../core/bus/bus.ts";
import { listRequiredPermissions, type PermissionKind } from "../sandbox/permissions.ts";
import { confineIfExposed, type FileUsage, listWrittenFiles } from "../sandbox/written_files.ts";
import type { BackendFlags } from "./args.ts";
import type { ClientUsage, PreparedBus } from "./backend.ts";
import { loadBackendOptions } from "./bus.ts";

/** The BUS of a command line. */
export interface ResolvedBus {
  /** The open bus, which has created nothing yet. */
  readonly bus: RawBus;
  readonly backend: Backend;
  /** The files of the bus; `undefined` if a server has it. */
  readonly location: BusLocation | undefined;
  /** The permissions that the process needs for the bus. */
  readonly permissions: readonly PermissionKind[];
}

/** How a subcommand uses its bus. */
export type ResolveBusOptions = FileUsage & ClientUsage & DirectoryOptions;

/**
 * Opens the BUS of a command line, and confines the process if other users can change its files. Call it before the
 * process drops its permissions.
 *
 * @throws {UsageError} If the options do not go with the address, or no other process could open the bus.
 * @throws {BusError} If the text is not an address of a bus.
 */
export async function resolveBus(
  address: string,
  backendFlags: BackendFlags,
  usage: ResolveBusOptions = {},
): Promise<ResolvedBus> {
  // From source, the list of all backends would delay a command on a directory, and download their packages.
  const { backend, open }: PreparedBus = isPath(address) && Object.keys(backendFlags).length === 0
    ? { backend: directory, open: (options) => directory.open(address, options) }
    : await (await loadBackendOptions()).prepareBus(address, backendFlags, usage);
  const permissions = listRequiredPermissions(await backend.access(address));
  const location = await backend.locate?.(address);
  await confineIfExposed(listWrittenFiles(address, usage));
  return { bus: await open({ sync: usage.sync, onProgress: usage.onProgress }), backend, location, permissions };
}
