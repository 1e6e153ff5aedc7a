/**
 * The BUS of the subcommands that start often, `ollie pub` and `ollie sub`. They know a directory by its path. The
 * descriptions of the backends are loaded only for another address, or for an option of a backend.
 *
 * @module
 */
import { isPath } from "../../bus/address.ts";
import { type GivenOptions, parseArgs, type ParsedArgs } from "./args.ts";
import type { FoundBus } from "./backend.ts";
import type { OptionTable } from "./command.ts";
import { optionalVariable } from "./environment.ts";

/** The variable with the default address of a bus. */
export const BUS_VARIABLE = "OLLIE_BUS";

/**
 * Returns the default address of a bus.
 *
 * @param otherwise the address if the variable is not set: by default, the current directory
 */
export function defaultBus(otherwise = "."): string {
  return optionalVariable(BUS_VARIABLE) ?? otherwise;
}

/**
 * Parses a command line whose BUS may have options of its own.
 *
 * @param table the subcommand's own options
 * @param args the arguments
 * @throws {UsageError} As `parseArgs` does.
 */
export async function parseBusArgs<const Table extends OptionTable>(
  table: Table,
  args: readonly string[],
): Promise<ParsedArgs<Table>> {
  const isOwn = (arg: string) => !/^--./.test(arg) || Object.hasOwn(table, arg.slice(2).split("=")[0]);
  return parseArgs(table, args, args.every(isOwn) ? {} : (await loadBackendOptions()).BACKEND_OPTIONS);
}

/**
 * Finds the BUS of a command line.
 *
 * @param address the bus's address
 * @param given options of its backend
 * @throws {UsageError} If the options do not go with the address, or no other process could open the bus.
 * @throws {BusError} If it is not an address of a bus.
 */
export async function findBus(address: string, given: GivenOptions): Promise<FoundBus> {
  if (isPath(address) && Object.keys(given).length === 0) return { path: address, permissions: ["read", "write"] };
  return await (await loadBackendOptions()).findAnyBus(address, given);
}

function loadBackendOptions(): Promise<typeof import("./backend.ts")> {
  return import(new URL("./backend.ts", import.meta.url).href);
}
