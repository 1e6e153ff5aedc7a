/**
 * Completions for bash: the tables of the subcommands, and `engine.bash`, which does not depend on them. They need
 * neither bash-completion nor a new bash.
 *
 * @module
 */
import { namesOf } from "../../options/args.ts";
import type { DescribedCommand } from "../../options/command.ts";
import { type Offer, offersOf, quoted, subcommandWords } from "./offer.ts";

/**
 * Returns the script.
 *
 * @param commands all subcommands
 */
export async function bashCompletions(commands: readonly DescribedCommand[]): Promise<string> {
  const engine = await Deno.readTextFile(new URL("engine.bash", import.meta.url));
  return `# Completions of ollie for bash, made by \`ollie completions bash\`.

_ollie_subcommands=(${Object.keys(subcommandWords(commands)).map(quoted).join(" ")})

# Sets names: the options of a subcommand.
_ollie_names() {
  names=()
  case $1 in
${commands.map(namesCase).join("")}  esac
}

# Sets $option to an option's long name. Sets $takes to = if the option needs a value, and to =* if it may also be given
# again.
_ollie_option() {
  option=$2 takes=
  case "$1 $2" in
${commands.flatMap(optionCases).join("")}  esac
}

# Offers completions for a value. $2 is the long name of its option, or the number of its operand.
_ollie_value() {
  case "$1 $2" in
${
    commands.flatMap(offersOf).map(([place, offer]) => `    ${quoted(place)}) ${callsOf(offer).join("; ")} ;;\n`).join(
      "",
    )
  }  esac
}

${engine}`;
}

function namesCase({ name, options }: DescribedCommand): string {
  const names = Object.entries(options).flatMap(([long, option]) => namesOf(long, option));
  return `    ${quoted(name)}) names=(${names.map(quoted).join(" ")}) ;;\n`;
}

function optionCases({ name, options }: DescribedCommand): string[] {
  return Object.entries(options).map(([long, option]) => {
    const patterns = namesOf(long, option).map((spelt) => quoted(`${name} ${spelt}`));
    const takes = option.value === undefined ? "" : ` takes=${quoted(option.many ? "=*" : "=")}`;
    return `    ${patterns.join(" | ")}) option=${quoted(`--${long}`)}${takes} ;;\n`;
  });
}

function callsOf({ words, prefixes, files }: Offer): string[] {
  const call = (name: string, words: readonly string[]) =>
    words.length === 0 ? [] : [`${name} "$3" ${words.map(quoted).join(" ")}`];
  return [
    ...call("_ollie_offer", Object.keys(words)),
    ...files === "none" ? [] : [`_ollie_${files} "$3"`],
    ...call("_ollie_prefixes", prefixes),
  ];
}
