/**
 * Completions for fish.
 *
 * @module
 */
import { HELP_OPTION, listOptionNames } from "../../options/args.ts";
import { type Choices, type DescribedCommand, shortenHelp } from "../../options/command.ts";
import { listCompletions, listSubcommandChoices, quoteForFish as quoted, type ValueCompletions } from "./candidates.ts";

/** Returns the completion script for fish. */
export function generateFishCompletions(commands: readonly DescribedCommand[]): string {
  const subcommands = formatChoices(listSubcommandChoices(commands));
  return `# Completions of ollie for fish, made by \`ollie completions fish\`.

# Whether the command line has this subcommand.
function __ollie_is --argument-names subcommand
    set -l words (commandline -opc)
    test "$words[2]" = "$subcommand"
end

# Whether a place can come next: the long name of an option of the subcommand, or the number of an operand.
function __ollie_wants --argument-names subcommand place
    __ollie_is $subcommand; or return
    set -l words (commandline -opc)[3..]
    set -l options
    set -l many
    switch $subcommand
${commands.map(formatOptionsCase).join("")}    end
    set -l waiting no
    if not argparse --ignore-unknown $options -- $words 2>/dev/null
        # The last word is an option whose value is next.
        set waiting yes
        argparse --ignore-unknown $options -- $words[..-2] 2>/dev/null; or return
    end
    if string match -qr '^[0-9]+$' -- $place
        test $waiting = no; and test (count $argv) -eq (math $place - 1)
    else
        contains -- $place $many; or not set -q _flag_(string replace -a - _ -- $place)
    end
end

# Prints the completions of a place: the value of an option, or an operand.
function __ollie_value --argument-names place
    switch $place
${commands.flatMap(listCompletions).map(formatValueCase).join("")}    end
end

# Prints its arguments, which are starts of words. After unix: or sqlite:, prints names of files instead.
function __ollie_prefixes
    set -l word (commandline -ct | string replace -r '^--[^=]*=' '')
    if set -l scheme (string match -r '^(?:unix|sqlite):' -- $word)
        set -l path (string replace $scheme '' -- $word | string escape)
        string replace -r '^' $scheme -- (complete -C "'' $path")
    else
        printf '%s\\n' $argv
    end
end

function __ollie_subcommands
    printf '%s\\t%s\\n' ${subcommands}
end

complete -c ollie -f
complete -c ollie -n 'test (count (commandline -opc)) = 1' -a '(__ollie_subcommands)'
complete -c ollie -n 'test (count (commandline -opc)) = 1' -s h -l help -d ${quoted(HELP_OPTION.help.help)}
complete -c ollie -n 'test (count (commandline -opc)) = 1' -s V -l version -d 'show which version this is'
complete -c ollie -n '__ollie_is help; and test (count (commandline -opc)) = 2' -a '(__ollie_subcommands)'
${commands.flatMap(formatCompleteCommands).join("\n")}
`;
}

function formatOptionsCase({ name, options }: DescribedCommand): string {
  const entries = Object.entries(options);
  const specs = entries.flatMap(([long, { short, aliases = [], value }]) =>
    [short === undefined ? long : `${short}/${long}`, ...aliases.map((alias) => alias.replace(/^-+/, ""))]
      .map((names) => quoted(value === undefined ? names : `${names}=+`))
  );
  const many = entries.filter(([, { many }]) => many).map(([long]) => quoted(long));
  const lines = [`set options ${specs.join(" ")}`, ...many.length === 0 ? [] : [`set many ${many.join(" ")}`]];
  return `        case ${quoted(name)}\n${lines.map((line) => `            ${line}\n`).join("")}`;
}

function formatCompleteCommands(command: DescribedCommand): string[] {
  const { name, options, operands } = command;
  const completionsBySlot = new Map(listCompletions(command));
  const hasCandidates = (slot: string) => formatValueCommands(completionsBySlot.get(slot)).length > 0;
  const formatArguments = (slot: string) =>
    hasCandidates(slot) ? ` -a ${quoted(`(__ollie_value ${quoted(slot)})`)}` : "";
  return [
    ...Object.entries(options).map(([long, option]) => {
      const { value } = option;
      const help = shortenHelp(option);
      const slot = `${name} --${long}`;
      const names = listOptionNames(long, option).map((spelling) =>
        spelling.startsWith("--") ? ` -l ${quoted(spelling.slice(2))}` : ` -s ${quoted(spelling.slice(1))}`
      ).join("");
      const files = completionsBySlot.get(slot)?.files === "files" ? " -r -F" : " -x";
      const valueFlags = value === undefined ? "" : files + formatArguments(slot);
      return `complete -c ollie -n ${quoted(`__ollie_wants ${name} ${long}`)}${names}${valueFlags} -d ${quoted(help)}`;
    }),
    ...operands.map((_, i) => `${name} ${i + 1}`).filter(hasCandidates).map((slot) =>
      `complete -c ollie -n ${quoted(`__ollie_wants ${slot}`)}${formatArguments(slot)}`
    ),
  ];
}

function formatValueCase([slot, completions]: readonly [string, ValueCompletions]): string {
  const lines = formatValueCommands(completions);
  return lines.length === 0
    ? ""
    : `        case ${quoted(slot)}\n${lines.map((line) => `            ${line}\n`).join("")}`;
}

/** Returns the commands that print the completions of a value; none for files, which fish completes itself. */
function formatValueCommands(completions: ValueCompletions | undefined): string[] {
  if (completions === undefined) return [];
  const { words, prefixes, files } = completions;
  return [
    ...Object.keys(words).length === 0 ? [] : [`printf '%s\\t%s\\n' ${formatChoices(words)}`],
    ...prefixes.length === 0 ? [] : [`__ollie_prefixes ${prefixes.map(quoted).join(" ")}`],
    ...files === "directories" ? ["__fish_complete_directories"] : [],
  ];
}

function formatChoices(words: Choices): string {
  return Object.entries(words).flat().map(quoted).join(" ");
}
