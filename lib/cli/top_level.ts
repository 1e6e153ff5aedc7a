/**
 * A command line without a subcommand: the help, the version, or a mistake.
 *
 * @module
 */
import { findClosestMatch } from "../platform/encoding/spelling.ts";
import { VERSION } from "../platform/runtime/version.ts";
import { UsageError } from "./errors.ts";
import { importModule } from "./modules.ts";
import { formatList } from "./options/args.ts";
import type { Subcommands } from "./options/command.ts";
import { printError } from "./output/failure.ts";
import { formatBackendHelp, formatOverview } from "./output/help.ts";
import { printResult } from "./output/stdout.ts";

const HELP_WORDS: readonly string[] = ["-h", "--help", "help"];

/**
 * Runs a command line that does not begin with a subcommand, and returns its exit status.
 *
 * @param main runs any command line
 * @throws {UsageError} If the first word is unknown.
 */
export async function runTopLevel(
  args: readonly string[],
  subcommands: Subcommands,
  main: (args: readonly string[]) => Promise<number>,
): Promise<number> {
  if (args.length === 0) {
    // The subcommand is missing, so the help is an error message here.
    printError(formatOverview(subcommands, Deno.stderr));
    return 2;
  }
  const [word, helpTopic = "help"] = args;
  if (word === "-V" || word === "--version") return await printAndSucceed(`ollie ${VERSION}`);
  if (!HELP_WORDS.includes(word)) throw createUnknownWordError(word, subcommands);
  if (HELP_WORDS.includes(helpTopic)) return await printAndSucceed(formatOverview(subcommands, Deno.stdout));
  if (Object.hasOwn(subcommands, helpTopic)) return await main([helpTopic, "--help"]);

  const { BACKENDS }: typeof import("../backends/registry.ts") = await importModule(
    new URL("../backends/registry.ts", import.meta.url),
  );
  // A subcommand can have the name of a backend, such as 9p. So `help` also takes the start of an address, such as
  // `tcp:`.
  const backend = BACKENDS.find(({ name, addresses }) =>
    name === helpTopic || (/^\w+:/.test(helpTopic) && addresses.some((address) => address.startsWith(helpTopic)))
  );
  return backend === undefined
    ? await main([helpTopic])
    : await printAndSucceed(formatBackendHelp(backend, Deno.stdout));
}

function createUnknownWordError(word: string, subcommands: Subcommands): UsageError {
  const names = [...Object.keys(subcommands), "help", "--help", "--version"];
  // Other programs spell out `publish` and `subscribe`. MQTT and ntfy are options of the hub.
  const suggestion = ["mqtt", "ntfy"].includes(word)
    ? `hub --${word} PORT`
    : findClosestMatch(word, names) ?? names.find((short) => word.startsWith(short));
  const hint = suggestion === undefined
    ? `the subcommands are ${formatList(Object.keys(subcommands), "and")}`
    : `did you mean ${suggestion}?`;
  return new UsageError(`unknown ${word.startsWith("-") ? "option" : "subcommand"} ${JSON.stringify(word)}; ${hint}`);
}

/** Prints a text and returns the exit status. */
async function printAndSucceed(text: string): Promise<number> {
  await printResult(`${text}\n`);
  return 0;
}
