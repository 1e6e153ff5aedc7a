/**
 * Parses the command line of a subcommand by the table of its options. `help.ts` explains the same table.
 *
 * Options behave as with `getopt_long`: `-m -e X`, `-meX`, `--event X`, `--event=X`, options among the operands, `--`
 * before operands that start with a dash.
 *
 * @module
 */
import { findClosestMatch } from "../../platform/encoding/spelling.ts";
import { resolveParentSegments } from "../../platform/files/trust.ts";
import { HelpRequest, UsageError } from "../errors.ts";
import { importModule } from "../modules.ts";
import type { Choices, Command, Option, OptionTable, OptionValues } from "./command.ts";

/** The option of every subcommand. */
export const HELP_OPTION = { help: { short: "h", help: "show this help" } } as const satisfies OptionTable;

/** `--json`, for a table with a `--format` that has the word `json`. */
export const JSON_OPTION = { json: { wordOf: "format", help: "use --format json" } } as const satisfies OptionTable;

/**
 * Declares `--format` and `--json` for a subcommand that prints a table or JSON.
 *
 * @param json a description of the JSON output, for the help
 */
export function createFormatOptions(json: string) {
  const words = { text: "lines for people", json };
  return {
    format: { short: "f", value: "FORMAT", words, help: "print text or json (default: text)" },
    ...JSON_OPTION,
  } as const satisfies OptionTable;
}

/**
 * Returns the names of an option on the command line.
 *
 * @param long the option's key in the table
 * @returns names such as `-d` and `--data`
 */
export function listOptionNames(long: string, { short, aliases = [] }: Option): string[] {
  return [...short === undefined ? [] : [`-${short}`], `--${long}`, ...aliases];
}

/**
 * Finds an option by any of its names.
 *
 * @param spelling a name such as `-d` or `--data`
 */
export function findOption(table: OptionTable, spelling: string): [long: string, option: Option] | undefined {
  return Object.entries(table).find(([long, option]) => listOptionNames(long, option).includes(spelling));
}

/** The given options of backends, by their long names. */
export type BackendFlags = Readonly<Record<string, boolean | string | readonly string[] | undefined>>;

/** The parts of a command line. */
export interface ParsedArgs<Table extends OptionTable> {
  /** Values of the subcommand's own options. */
  readonly values: OptionValues<Table>;
  /** Values of the given options of backends. */
  readonly backendFlags: BackendFlags;
  /** The other arguments, in their order. */
  readonly operands: string[];
}

/**
 * Parses the arguments that follow a subcommand.
 *
 * @throws {UsageError} If an option is unknown, or has a value too many or too few. The error suggests the nearest
 * option.
 * @throws {HelpRequest} If the arguments have `--help`.
 */
export function parseArgs<const Table extends OptionTable>(
  table: Table,
  args: readonly string[],
  others: OptionTable = {},
): ParsedArgs<Table> {
  const all: OptionTable = { ...others, ...table };
  const values: Record<string, boolean | string | string[] | undefined> = {};
  const backendFlags: typeof values = {};
  for (const [name, option] of Object.entries(table)) {
    values[name] = option.many ? [] : option.value === undefined ? false : undefined;
  }
  const operands: string[] = [];
  const rest = args.values();

  function setOption(name: string, option: Option, spelling: string, inlineValue: string | undefined): void {
    const found = Object.hasOwn(table, name) ? values : backendFlags;
    if (option.value === undefined) {
      if (inlineValue !== undefined) {
        throw new UsageError(`${spelling} takes no value, but was given ${JSON.stringify(inlineValue)}`);
      }
      found[name] = true;
      return;
    }
    const text = inlineValue ?? rest.next().value;
    if (text === undefined) throw new UsageError(`${spelling} needs a value: ${spelling} ${option.value}`);
    const value = option.value === "FILE" || option.value === "DIR" ? resolveParentSegments(text) : text;
    if (option.words !== undefined && !option.takesOthers) parseChoice(option.words, value, spelling);
    const previous = found[name];
    if (Array.isArray(previous)) previous.push(value);
    else if (previous === undefined) found[name] = value;
    else throw new UsageError(`${spelling} was given twice: it takes one ${option.value}`);
  }

  for (const arg of rest) {
    if (arg === "--") {
      operands.push(...rest);
    } else if (arg.startsWith("--")) {
      const [spelling, ...inlineValue] = arg.split("=");
      const found = findOption(all, spelling);
      if (found === undefined) throw createUnknownOptionError(spelling, all);
      setOption(...found, spelling, inlineValue.length > 0 ? inlineValue.join("=") : undefined);
    } else if (arg.startsWith("-") && arg !== "-") {
      for (let index = 1; index < arg.length; index++) {
        const found = findOption(all, `-${arg[index]}`);
        if (found === undefined) throw createUnknownOptionError(index === 1 ? arg : `-${arg[index]}`, all);
        const [name, option] = found;
        const inlineValue = arg.slice(index + 1);
        const takesRest = option.value !== undefined && inlineValue !== "";
        setOption(name, option, `-${arg[index]}`, takesRest ? inlineValue : undefined);
        if (takesRest) break;
      }
    } else {
      operands.push(arg);
    }
  }
  for (const [word, { wordOf }] of Object.entries(table)) {
    if (wordOf === undefined) continue;
    if (values[word] && (values[wordOf] ??= word) !== word) {
      throw new UsageError(`--${word} and --${wordOf} ${values[wordOf]} do not go together: use one of them`);
    }
    values[word] = values[wordOf] === word;
  }
  // Other programs read `-h HOST`. The help would make that mistake succeed.
  if (values.help && args.some((arg, index) => args[index - 1] === "-h" && operands.includes(arg))) {
    throw new UsageError(`-h shows the help, and takes no value; ${suggestEquivalent("--host", all)}`);
  }
  if (values.help) throw new HelpRequest();
  // The loops above have given each name a value of the type in the table, and only valid words.
  return { values: values as OptionValues<Table>, backendFlags, operands };
}

function createUnknownOptionError(spelling: string, table: OptionTable): UsageError {
  const names = Object.entries(table).flatMap(([long, option]) => listOptionNames(long, option));
  const suggestion = findClosestMatch(
    spelling.startsWith("--") ? spelling : `-${spelling}`,
    names.filter((name) => name.startsWith("--")),
  );
  const hint = suggestEquivalent(spelling, table) ??
    (suggestion === undefined ? undefined : `did you mean ${suggestion}?`);
  return new UsageError(`unknown option ${spelling}${hint === undefined ? "" : `; ${hint}`}`);
}

/**
 * Options of other programs, such as `nats`, with their counterparts in Ollie and a hint for subcommands that have
 * none.
 */
const FOREIGN_OPTIONS: readonly (readonly [foreign: readonly string[], own: readonly string[], otherwise?: string])[] =
  [
    [
      ["--host", "-p", "--port", "-s", "--server", "-L", "--url"],
      ["listen", "address"],
      "name a server by its address in the place of BUS, such as ws://HOST:PORT or nats://HOST:PORT",
    ],
    [
      ["-u", "--user", "--username", "-P", "--password", "--token"],
      ["tokens"],
      "set $OLLIE_BUS to the address, and write :TOKEN@ or USER:PASSWORD@ before the host",
    ],
    [["--queue"], ["group"], "to share events among processes, use ollie work -g GROUP"],
    [["-m", "--message"], ["data"]],
    [["-C"], ["count"]],
    [["--from", "--start"], ["since"]],
    [["--replay", "--tail"], ["last"]],
    [["-F", "--raw"], ["format"]],
    [["-H"], ["header"]],
    [["--retain"], ["retention"]],
    // The nearest option would do the opposite.
    [["--sync"], [], "leave it out: a directory is synced by default"],
  ];

function suggestEquivalent(spelling: string, table: OptionTable): string | undefined {
  const [, equivalents = [], fallbackHint] = FOREIGN_OPTIONS.find(([foreign]) => foreign.includes(spelling)) ?? [];
  const name = equivalents.find((name) => Object.hasOwn(table, name));
  return name === undefined ? fallbackHint : `write ${listOptionNames(name, table[name])[0]} ${table[name].value}`;
}

/** Prints the help of a subcommand. */
export async function printHelp(command: Command): Promise<number> {
  const { formatCommandHelp } = await import("../output/help.ts");
  const { printResult } = await import("../output/stdout.ts");
  // Load the descriptions of all backends only for the help.
  const backends: typeof import("../../backends/registry.ts") = await importModule(
    new URL("../../backends/registry.ts", import.meta.url),
  );
  await printResult(`${formatCommandHelp(command, backends.BACKENDS, Deno.stdout)}\n`);
  return 0;
}

/**
 * Parses an argument that must be one of a fixed set of words.
 *
 * @param label the option, or the placeholder of the operand, for the error
 * @throws {UsageError} If the argument is none of the words. The error suggests the nearest word.
 */
export function parseChoice<Choice extends Choices>(words: Choice, text: string, label: string): keyof Choice & string {
  // The condition has checked that it is one of the words.
  if (Object.hasOwn(words, text)) return text as keyof Choice & string;
  const all = Object.keys(words);
  const suggestion = findClosestMatch(text, all);
  const hint = suggestion === undefined ? "" : `; did you mean ${suggestion}?`;
  throw new UsageError(`${label} must be ${formatList(all, "or")}, not ${JSON.stringify(text)}${hint}`);
}

/**
 * Lists words as a sentence does: `a, b and c`.
 *
 * @param words at least one word
 * @param last the conjunction before the last word
 */
export function formatList(words: readonly string[], last: "and" | "or"): string {
  const [end, ...others] = words.toReversed();
  return others.length === 0 ? end : `${others.toReversed().join(", ")} ${last} ${end}`;
}

/**
 * Refuses operands beyond those that a subcommand takes.
 *
 * @param hint what the user may have meant
 * @throws {UsageError} If there are more.
 */
export function checkOperands(operands: readonly string[], maxCount: number, hint?: string): void {
  if (operands.length <= maxCount) return;
  throw new UsageError(
    `unexpected argument ${JSON.stringify(operands[maxCount])}${hint === undefined ? "" : `: ${hint}`}`,
  );
}

/**
 * Refuses arguments that may have lost bytes. WORKAROUND(Deno 2.9.6): Deno replaces invalid UTF-8 by U+FFFD. So does
 * Node in the launcher of the npm package, and then not even the system's copy of the command line shows whether the
 * user typed that character.
 *
 * @throws {UsageError} If an argument has U+FFFD. The message omits the argument, which may hold a secret.
 */
export function checkEncoding(args: readonly string[]): void {
  const index = args.findIndex((argument) => argument.includes("\ufffd"));
  if (index === -1) return;
  throw new UsageError(
    `cannot use argument ${index + 1}: it is not UTF-8, or has the replacement character U+FFFD; ` +
      "pass such a payload on standard input, and convert other text with iconv",
  );
}
