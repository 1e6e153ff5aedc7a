/**
 * Parses the BUS of a command line. `ollie pub` and `ollie sub` start often, so the descriptions of the backends are
 * loaded only for an option of a backend.
 *
 * @module
 */
import { isBusDirectory } from "../../backends/directory/presence.ts";
import { checkDirectorySupport, isPath, quoteAddress } from "../../core/bus/address.ts";
import { quoteShellWord } from "../../platform/encoding/printable.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import { resolveParentSegments } from "../../platform/files/trust.ts";
import { UsageError } from "../errors.ts";
import { importModule } from "../modules.ts";
import { findOption, parseArgs, type ParsedArgs } from "./args.ts";
import type { OptionTable } from "./command.ts";
import { readOptionalEnv } from "./environment.ts";

/** The variable with the default address of a bus. */
export const BUS_VARIABLE = "OLLIE_BUS";

/** Options of {@linkcode parseBusOperand}. */
export interface BusOperandOptions {
  /** The address if neither the operand nor the variable names one. `@default {".", if that is a bus}` */
  readonly defaultAddress?: string;
  /** The remedy if the operand is not meant as a bus, such as `for a topic, write -e color`. */
  readonly hint?: string;
}

/** `HOST:PORT` without a scheme. It may have a login before it, and a path after it. */
const HOST_AND_PORT = /^(?!(?:dir|sqlite|unix|tcp)[:!]|\w+:\/\/)(?:\/\/)?(?:[^/]*@)?([^/@]*):(\d+)(?:[/?]|$)/;

/** The addresses of the servers that usually have these ports. Any other port is taken for that of a hub. */
const SCHEMES_BY_PORT: Readonly<Record<string, string>> = {
  564: "tcp:",
  5640: "tcp:",
  4222: "nats://",
  6379: "redis://",
};

/**
 * Returns the address of the bus that a command line names.
 *
 * A missing directory is created, or waited for. So its path must not be a topic, a payload or a server by mistake: it
 * has to be absolute, or to begin with a directory that exists, such as `.` in `./color`.
 *
 * @param operand the argument BUS, if there is one
 * @throws {UsageError} If there is no bus to use, or the argument was probably meant as something else.
 */
export function parseBusOperand(operand: string | undefined, { defaultAddress, hint }: BusOperandOptions = {}): string {
  const address = resolveAddress(operand ?? readOptionalEnv(BUS_VARIABLE) ?? defaultAddress ?? requireCurrentBus());
  const createError = (reason: string) =>
    new UsageError(
      `cannot use ${quoteAddress(address)}${operand === undefined ? ` of $${BUS_VARIABLE}` : ""} as a bus: ${reason}`,
    );
  if (isPath(address) && /\.(?:db|sqlite3?)$/i.test(address) && isMissingDirectory(address)) {
    throw createError(`a SQLite bus needs its prefix; write ${quoteShellWord(`sqlite:${address}`)}`);
  }
  if (isPath(address) && !HOST_AND_PORT.test(address)) checkDirectorySupport(address);
  const isAbsolute = /^(?:[a-z]:)?[/\\](?!\/)/i.test(address);
  if (isAbsolute || address === "") return address;
  const [, host, port] = HOST_AND_PORT.exec(address) ?? [];
  if (port !== undefined && isMissingDirectory(address)) {
    throw createError(
      `a server needs a scheme; write ${SCHEMES_BY_PORT[port] ?? "ws://"}${host || "127.0.0.1"}:${port}`,
    );
  }
  // No message may show a part of a login, which a space would cut off.
  if (!isPath(address)) {
    return address.replace(/(?<=:\/\/).*[@?].*/s, (rest) => rest.replace(/\s/g, encodeURIComponent));
  }
  // In `//example.com/a`, the first directory is probably a host.
  const firstSegment = address.replace(/(?<=[^/])[/\\].*/s, "");
  if (!isMissingDirectory(firstSegment) || isSymlink(firstSegment)) return address;
  // The remedies would repeat a login or a query, or have a host in a path.
  if (/^\/|@|[?#]./.test(address)) throw createError("there is no such directory; for a new directory, begin with ./");
  const hintClause = hint === undefined || operand === undefined ? "" : `${hint}; `;
  throw createError(
    `there is no such directory; ${hintClause}for a new directory, write ${quoteShellWord(`./${address}`)}`,
  );
}

/**
 * Returns the address of the bus among the operands `BUS TOPIC`. The clients of other buses take `TOPIC PAYLOAD`
 * there, so the errors show the command line that such a user means.
 *
 * @param commandName the program and subcommand
 * @param values the options that name the topic and the payload
 * @throws {UsageError} If an operand is a payload, or the first one is not a bus.
 */
export function parseTargetAddress(
  commandName: string,
  operands: readonly string[],
  { topic, data }: { readonly topic?: string; readonly data?: string },
): string {
  /** Returns the remedy for words that are a topic and then a payload. */
  const suggestCommand = (bus: string, [topic, ...payload]: readonly string[]) => {
    const text = data === undefined ? payload : [data, ...payload];
    const dataOption = text.length > 0 ? ` -d ${quoteShellWord(text.join(" "))}` : "";
    return `write ${commandName}${dataOption} ${bus} ${quoteShellWord(topic)}`;
  };
  const explicit = topic === undefined ? [] : [topic];
  const [first, ...others] = operands;
  if (first === undefined) return parseBusOperand(undefined);

  const lastBus = others.findLast(looksLikeBus);
  const words = [...explicit, ...operands.filter((operand) => operand !== lastBus)];
  const exampleBus = readOptionalEnv(BUS_VARIABLE) === undefined ? "/tmp/a" : `"$${BUS_VARIABLE}"`;
  // If there is a topic and a payload besides it, the first operand is meant as a bus.
  const mayBeTopic = words.length === 1 || (words.length > 1 && data === undefined);
  const address = parseBusOperand(first, {
    hint: mayBeTopic ? suggestCommand(lastBus === undefined ? exampleBus : quoteShellWord(lastBus), words) : undefined,
  });
  const [, payload] = [...explicit, ...others];
  if (payload === undefined) return address;
  const suggestion = suggestCommand(quoteShellWord(address), [...explicit, ...others]);
  throw new UsageError(`unexpected argument ${JSON.stringify(payload)}: a payload needs -d; ${suggestion}`);
}

/** Applies {@linkcode resolveParentSegments} to the path in an address, if it has one. */
export function resolveAddress(address: string): string {
  return isPath(address)
    ? resolveParentSegments(address)
    : address.replace(/(?<=^(?:dir:|sqlite:|unix[:!])).+/s, resolveParentSegments);
}

function requireCurrentBus(): string {
  if (!isMissingDirectory("events") || isBusDirectory(".")) return ".";
  throw new UsageError(`the current directory is not a bus: name one, such as /tmp/a, or set $${BUS_VARIABLE}`);
}

/** Whether there is certainly no directory at a path. Opening the bus reports other failures. */
function isMissingDirectory(path: string): boolean {
  try {
    return !Deno.statSync(path).isDirectory;
  } catch (error) {
    return error instanceof Deno.errors.NotFound;
  }
}

function isSymlink(path: string): boolean {
  return ignoreNotFound(() => Deno.lstatSync(path))?.isSymlink === true;
}

/** Whether an operand may be a bus, at a position where it is otherwise an action or an id. */
export function mayBeBus(operand: string): boolean {
  return !isPath(operand) || operand.includes("/") || !isMissingDirectory(operand);
}

/** Whether an operand is a bus, at a position where a topic or a payload may also have a colon or a slash. */
export function looksLikeBus(operand: string): boolean {
  return /^\.{0,2}\/|:\/\/|^(?:unix|tcp|dir|sqlite):/.test(operand);
}

/**
 * Parses a command line whose BUS may have options of its own.
 *
 * @throws {UsageError} As `parseArgs` does.
 */
export async function parseBusArgs<const Table extends OptionTable>(
  table: Table,
  args: readonly string[],
): Promise<ParsedArgs<Table>> {
  const isSubcommandArg = (arg: string) => !/^--./.test(arg) || findOption(table, arg.split("=")[0]) !== undefined;
  return parseArgs(table, args, args.every(isSubcommandArg) ? {} : (await loadBackendOptions()).BACKEND_OPTIONS);
}

/** Loads the options and the descriptions of all backends. */
export function loadBackendOptions(): Promise<typeof import("./backend.ts")> {
  return importModule(new URL("./backend.ts", import.meta.url));
}
