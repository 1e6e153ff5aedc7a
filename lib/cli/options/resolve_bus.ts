/**
 * Opens the BUS of a command line. A path is the usual address, so it opens without the list of all backends. From
 * source, that list would delay the command, and download the packages of the other backends.
 *
 * @module
 */
import { directory } from "../../backends/directory/backend.ts";
import { DirectoryBus } from "../../backends/directory/directory_bus.ts";
import { locateDirectory } from "../../backends/directory/location.ts";
import { isPath } from "../../core/bus/address.ts";
import { confineIfExposed, listWrittenFiles } from "../sandbox/written_files.ts";
import type { BackendFlags } from "./args.ts";
import type { ResolveBusOptions, ResolvedBus } from "./backend.ts";
import { loadBackendOptions } from "./bus.ts";
import { importSqlite } from "./sqlite.ts";

/**
 * Opens a bus on any backend, and confines the process if other users can change its files. Call it before the process
 * drops its permissions.
 *
 * @throws {UsageError} If the options do not go with the address, or no other process could open the bus.
 * @throws {BusError} If the text is not an address of a bus.
 */
export async function resolveBus(
  address: string,
  backendFlags: BackendFlags,
  usage: ResolveBusOptions = {},
): Promise<ResolvedBus> {
  if (!isPath(address) || Object.keys(backendFlags).length > 0) {
    return await (await loadBackendOptions()).resolveAnyBus(address, backendFlags, usage);
  }
  await confineIfExposed(listWrittenFiles(address, usage));
  await importSqlite();
  const bus = new DirectoryBus(address, usage);
  return { bus, backend: directory, location: locateDirectory(address), permissions: ["read", "write"] };
}
