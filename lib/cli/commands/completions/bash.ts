/**
 * Completions for bash: the tables of the subcommands, and `engine.bash`, which does not depend on them. They need
 * neither bash-completion nor a new bash.
 *
 * @module
 */
import { listOptionNames } from "../../options/args.ts";
import type { DescribedCommand } from "../../options/command.ts";
import { listCompletions, listSubcommandChoices, quoteForShell, type ValueCompletions } from "./candidates.ts";

/** Returns the completion script for bash. */
export async function generateBashCompletions(commands: readonly DescribedCommand[]): Promise<string> {
  const engine = await Deno.readTextFile(new URL("engine.bash", import.meta.url));
  const valueCases = commands.flatMap(listCompletions).map(([slot, completions]) =>
    `    ${quoteForShell(slot)}) ${formatCompletionCalls(completions).join("; ")} ;;\n`
  ).join("");
  return `# Completions of ollie for bash, made by \`ollie completions bash\`.

_ollie_subcommands=(${Object.keys(listSubcommandChoices(commands)).map(quoteForShell).join(" ")})

# Sets names: the options of a subcommand.
_ollie_names() {
  names=()
  case $1 in
${commands.map(formatNamesCase).join("")}  esac
}

# Sets $option to an option's long name. Sets $takes to = if the option needs a value, and to =* if it may also be given
# again.
_ollie_option() {
  option=$2 takes=
  case "$1 $2" in
${commands.flatMap(formatOptionCases).join("")}  esac
}

# Offers completions for a value. $2 is the long name of its option, or the number of its operand.
_ollie_value() {
  case "$1 $2" in
${valueCases}  esac
}

${engine}`;
}

function formatNamesCase({ name, options }: DescribedCommand): string {
  const names = Object.entries(options).flatMap(([long, option]) => listOptionNames(long, option));
  return `    ${quoteForShell(name)}) names=(${names.map(quoteForShell).join(" ")}) ;;\n`;
}

function formatOptionCases({ name, options }: DescribedCommand): string[] {
  return Object.entries(options).map(([long, option]) => {
    const patterns = listOptionNames(long, option).map((spelling) => quoteForShell(`${name} ${spelling}`));
    const arity = option.value === undefined ? "" : ` takes=${quoteForShell(option.many ? "=*" : "=")}`;
    return `    ${patterns.join(" | ")}) option=${quoteForShell(`--${long}`)}${arity} ;;\n`;
  });
}

function formatCompletionCalls({ words, prefixes, files }: ValueCompletions): string[] {
  const formatCall = (name: string, words: readonly string[]) =>
    words.length === 0 ? [] : [`${name} "$3" ${words.map(quoteForShell).join(" ")}`];
  return [
    ...formatCall("_ollie_offer", Object.keys(words)),
    ...files === "none" ? [] : [`_ollie_${files} "$3"`],
    ...formatCall("_ollie_prefixes", prefixes),
  ];
}
