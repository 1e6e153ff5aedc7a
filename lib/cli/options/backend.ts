/**
 * The command-line options of backends, from the descriptions of all backends.
 *
 * @module
 */
import { openBus } from "../../backends/open.ts";
import { BACKENDS, type BusFiles, type BusOptions, findBackend, locateBus } from "../../backends/registry.ts";
import type { BackendOption } from "../../bus/backend.ts";
import type { Bus } from "../../bus/bus.ts";
import { CA_OPTION } from "../../bus/ca_option.ts";
import { caProblem } from "../../network/certificates.ts";
import { settleProxy } from "../../network/proxy.ts";
import { CommandError, UsageError } from "../errors.ts";
import { type PermissionKind, permissionsFor } from "../sandbox/permissions.ts";
import type { GivenOptions } from "./args.ts";
import { type Command, isBus, type OptionTable } from "./command.ts";
import { optionalVariable } from "./environment.ts";
import { readOptionFile } from "./file.ts";
import { OneShotBus } from "./one_shot_bus.ts";
import { parseCount } from "./quantity.ts";

/** The BUS of a command line: a directory, which the subcommand opens itself, or a bus that is open. */
export type FoundBus =
  & BusFiles
  & { readonly permissions: readonly PermissionKind[] }
  & ({ readonly path: string } | { readonly path?: undefined; readonly bus: Bus });

/** How a subcommand uses its bus. */
export interface BusUse {
  /** Whether it fails if its server is unresponsive or unreachable, instead of waiting for it. `@default {false}` */
  readonly isOneShot?: boolean;
  /** Whether its events wait for the disk of a database. `@default {true}` */
  readonly sync?: boolean;
}

const ALL_OPTIONS: readonly BackendOption[] = BACKENDS.flatMap(({ options }) => Object.values(options));

/** Options of every subcommand with a BUS. */
export const BACKEND_OPTIONS: OptionTable = Object.fromEntries(
  ALL_OPTIONS.map(({ flag, value, help }) => [flag, { value, help }]),
);

/** Options of `ollie link` for FROM, where FROM and TO are buses of the same backend. */
const FROM_OPTIONS: OptionTable = Object.fromEntries(
  ALL_OPTIONS.flatMap(({ flag, fromFlag, value }) =>
    fromFlag === undefined ? [] : [[fromFlag, { value, help: `--${flag} for FROM, if TO is a bus of the same kind` }]]
  ),
);

/**
 * Returns the options of backends that a subcommand takes.
 *
 * @param command the subcommand
 */
export function backendOptionsOf({ operands }: Pick<Command, "operands">): OptionTable {
  const buses = operands.filter(isBus).length;
  if (buses === 0) return {};
  return buses === 1 ? BACKEND_OPTIONS : { ...BACKEND_OPTIONS, ...FROM_OPTIONS };
}

/**
 * Finds the BUS of a command line on any backend, as `findBus` does.
 *
 * @param address the bus's address
 * @param given options of its backend
 */
export async function findAnyBus(address: string, given: GivenOptions, use: BusUse = {}): Promise<FoundBus> {
  checkShared(address);
  const options = await readBusOptions(address, given);
  const permissions = permissionsFor(await findBackend(address).access(address));
  const { path, database } = locateBus(address);
  if (path !== undefined) return { permissions, path };
  const open = () => openBus(address, { ...options, sync: use.sync });
  const bus = await open();
  return {
    permissions,
    database,
    bus: use.isOneShot && database === undefined ? new OneShotBus(bus, address, open) : bus,
  };
}

/**
 * Refuses a bus that no other process can open.
 *
 * @param address the bus's address
 * @throws {UsageError} If it is one.
 */
export function checkShared(address: string): void {
  if (findBackend(address).isShared) return;
  throw new UsageError(
    `cannot use ${address} here: it is a bus within one process; name a directory or a server`,
  );
}

/**
 * Reads the options of a bus, and the variables for its proxy. Call it before the process drops its permissions.
 *
 * @param address the bus's address
 * @param given options of its backend
 * @throws {UsageError} If they do not go together, or not with the address.
 * @throws {CommandError} If a file that one of them names cannot be read.
 */
export async function readBusOptions(address: string, given: GivenOptions): Promise<BusOptions> {
  checkOwners(given, [address]);
  return await readOptions(address, given, ({ flag }) => flag);
}

/**
 * Reads the options of the two buses of `ollie link`. Each option is for the bus that can have it. If both can, it is
 * for TO, and FROM has flags of its own.
 *
 * @param from address of the bus to copy from
 * @param to address of the bus to copy to
 * @param given options of their backends
 * @throws {UsageError} As {@linkcode readBusOptions} does.
 * @throws {CommandError} As {@linkcode readBusOptions} does.
 */
export async function readLinkOptions(
  from: string,
  to: string,
  given: GivenOptions,
): Promise<[from: BusOptions, to: BusOptions]> {
  const fromFlags = Object.keys(given).filter((flag) => Object.hasOwn(FROM_OPTIONS, flag));
  const isSame = findBackend(from) === findBackend(to);
  if (!isSame && fromFlags.length > 0) {
    const { flag } = ALL_OPTIONS.find(({ fromFlag }) => fromFlag === fromFlags[0]) ?? {};
    throw new UsageError(`--${fromFlags[0]} needs two buses of the same kind: for ${from} and ${to}, use --${flag}`);
  }
  checkOwners(given, [from, to]);
  return [
    await readOptions(from, given, ({ flag, fromFlag, isForBoth }) => isSame && !isForBoth ? fromFlag : flag),
    await readOptions(to, given, ({ flag }) => flag),
  ];
}

/** Refuses an option that none of the buses has. */
function checkOwners(given: GivenOptions, addresses: readonly string[]): void {
  const isOf = (flag: string) => (option: BackendOption) => option.flag === flag || option.fromFlag === flag;
  const own = addresses.flatMap((address): BackendOption[] => Object.values(findBackend(address).options));
  const wrong = Object.keys(given).find((flag) => !own.some(isOf(flag)));
  if (wrong === undefined) return;
  const owner = BACKENDS.find(({ options }) => Object.values(options).some(isOf(wrong)));
  const needed = ALL_OPTIONS.find(isOf(wrong))?.needs ?? owner?.addresses[0];
  throw new UsageError(`--${wrong} needs ${needed}, not ${addresses.join(" and ")}`);
}

async function readOptions(
  address: string,
  given: GivenOptions,
  flagOf: (option: BackendOption) => string | undefined,
): Promise<BusOptions> {
  if (findBackend(address).name === "hub" && URL.canParse(address)) settleProxy(new URL(address));
  const options: Record<string, unknown> = {};
  for (const [name, option] of Object.entries(findBackend(address).options)) {
    options[name] = await readOption(option, given, flagOf(option));
  }
  // The table of each backend has the same names as the type of its options.
  return options as BusOptions;
}

async function readOption(option: BackendOption, given: GivenOptions, flag: string | undefined): Promise<unknown> {
  const { value, variable } = option;
  const named = flag === undefined ? undefined : given[flag];
  const found = named ?? (variable === undefined ? undefined : optionalVariable(variable));
  if (found === "") return undefined;
  if (value === "N" && typeof found === "string") return parseCount(found, `--${flag}`);
  if (value !== "FILE" || typeof found !== "string") return found;
  const source = named === undefined ? `$${variable}` : `--${flag}`;
  const text = await readOptionFile(source, found);
  const problem = option === CA_OPTION ? caProblem(text) : undefined;
  if (problem !== undefined) throw new CommandError(`cannot use ${source} ${found}: ${problem}`);
  return text;
}

/**
 * Reads the certificates of `--ca` or of its variable, for a TLS client that is not a bus.
 *
 * @param given options of backends
 * @throws {CommandError} If the file cannot be read or used.
 */
export async function readCa(given: GivenOptions): Promise<string | undefined> {
  const ca = await readOption(CA_OPTION, given, CA_OPTION.flag);
  return typeof ca === "string" ? ca : undefined;
}
