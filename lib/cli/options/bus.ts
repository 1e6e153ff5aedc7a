/**
 * The BUS of a command line. A directory is known by its path, since `ollie pub` and `ollie sub` start often. The
 * descriptions of the backends are loaded only for another address, or for an option of a backend.
 *
 * @module
 */
import { isPath, quoteAddress } from "../../bus/address.ts";
import { resolveParents, unlessMissing } from "../../files/paths.ts";
import { UsageError } from "../errors.ts";
import { findOption, type GivenOptions, parseArgs, type ParsedArgs } from "./args.ts";
import type { BusUse, FoundBus } from "./backend.ts";
import type { OptionTable } from "./command.ts";
import { optionalVariable } from "./environment.ts";

/** The variable with the default address of a bus. */
export const BUS_VARIABLE = "OLLIE_BUS";

/** Options of {@linkcode busAddress}. */
export interface BusOperand {
  /** The address if neither the operand nor the variable names one. `@default {".", if that is a bus}` */
  readonly otherwise?: string;
  /** The remedy if the operand is not meant as a bus, such as `for a topic, write -e color`. */
  readonly instead?: string;
}

/** `HOST:PORT` without a scheme. It may have a login before it, and a path after it. */
const SERVER = /^(?!(?:dir|sqlite|unix|tcp)[:!]|\w+:\/\/)(?:\/\/)?(?:[^/]*@)?([^/@]*):(\d+)(?:[/?]|$)/;

/** The addresses of the servers that usually have these ports. Any other port is taken for that of a hub. */
const SCHEMES: Readonly<Record<string, string>> = { 564: "tcp:", 5640: "tcp:", 4222: "nats://", 6379: "redis://" };

/**
 * Returns the address of the bus that a command line names.
 *
 * A missing directory is created, or waited for. So its path must not be a topic, a payload or a server by mistake: it
 * has to be absolute, or to begin with a directory that exists, such as `.` in `./color`.
 *
 * @param operand the argument BUS, if there is one
 * @param options of the subcommand
 * @throws {UsageError} If there is no bus to use, or the argument was probably meant as something else.
 */
export function busAddress(operand: string | undefined, { otherwise, instead }: BusOperand = {}): string {
  const address = resolveAddress(operand ?? optionalVariable(BUS_VARIABLE) ?? otherwise ?? currentBus());
  const refused = (reason: string) =>
    new UsageError(
      `cannot use ${quoteAddress(address)}${operand === undefined ? ` of $${BUS_VARIABLE}` : ""} as a bus: ${reason}`,
    );
  if (isPath(address) && /\.(?:db|sqlite3?)$/i.test(address) && isMissing(address)) {
    throw refused(`a database needs its prefix; write ${shellWord(`sqlite:${address}`)}`);
  }
  const isRooted = /^(?:[a-z]:)?[/\\](?!\/)/i.test(address);
  if (isRooted || address === "") return address;
  const [, host, port] = SERVER.exec(address) ?? [];
  if (port !== undefined && isMissing(address)) {
    throw refused(`a server needs a scheme; write ${SCHEMES[port] ?? "ws://"}${host || "127.0.0.1"}:${port}`);
  }
  // No message may show a part of a login, which a space would cut off.
  if (!isPath(address)) {
    return address.replace(/(?<=:\/\/).*[@?].*/s, (rest) => rest.replace(/\s/g, encodeURIComponent));
  }
  // In `//example.com/a`, the first directory is probably a host.
  const first = address.replace(/(?<=[^/])[/\\].*/s, "");
  if (!isMissing(first) || isLink(first)) return address;
  // The remedies would repeat a login or a query, or have a host in a path.
  if (/^\/|@|[?#]./.test(address)) throw refused("there is no such directory; for a new directory, begin with ./");
  const other = instead === undefined || operand === undefined ? "" : `${instead}; `;
  throw refused(`there is no such directory; ${other}for a new directory, write ${shellWord(`./${address}`)}`);
}

/** Applies {@linkcode resolveParents} to the path in an address, if it has one. */
export function resolveAddress(address: string): string {
  return isPath(address)
    ? resolveParents(address)
    : address.replace(/(?<=^(?:dir:|sqlite:|unix[:!])).+/s, resolveParents);
}

function currentBus(): string {
  if (!isMissing("events")) return ".";
  throw new UsageError(`the current directory is not a bus: name one, such as /tmp/a, or set $${BUS_VARIABLE}`);
}

/** Whether there is certainly no directory at a path. Opening the bus reports other failures. */
function isMissing(path: string): boolean {
  try {
    return !Deno.statSync(path).isDirectory;
  } catch (error) {
    return error instanceof Deno.errors.NotFound;
  }
}

function isLink(path: string): boolean {
  return unlessMissing(() => Deno.lstatSync(path))?.isSymlink === true;
}

/** Whether an operand may be a bus, at a position where it is otherwise an action or an id. */
export function mayBeBus(operand: string): boolean {
  return !isPath(operand) || operand.includes("/") || !isMissing(operand);
}

/** Whether an operand is a bus, at a position where a topic or a payload may also have a colon or a slash. */
export function looksLikeBus(operand: string): boolean {
  return /^\.{0,2}\/|:\/\/|^(?:unix|tcp|dir|sqlite):/.test(operand);
}

/** Returns a text as one word of a shell, for a command line that an error suggests. */
export function shellWord(text: string): string {
  return /^[\w%+,./:=@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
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
  const isOwn = (arg: string) => !/^--./.test(arg) || findOption(table, arg.split("=")[0]) !== undefined;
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
export async function findBus(address: string, given: GivenOptions, use?: BusUse): Promise<FoundBus> {
  if (isPath(address) && Object.keys(given).length === 0) return { path: address, permissions: ["read", "write"] };
  return await (await loadBackendOptions()).findAnyBus(address, given, use);
}

function loadBackendOptions(): Promise<typeof import("./backend.ts")> {
  return import(new URL("./backend.ts", import.meta.url).href);
}
