/**
 * Completions for zsh, by its `_arguments`.
 *
 * @module
 */
import { HELP_OPTION, listOptionNames } from "../../options/args.ts";
import { type Choices, type DescribedCommand, type Option, shortenHelp } from "../../options/command.ts";
import { listCompletions, listSubcommandChoices, quoteForShell, type ValueCompletions } from "./candidates.ts";

/** Returns the completion script for zsh: a file `_ollie` for `$fpath`, or a text for `eval`. */
export function generateZshCompletions(commands: readonly DescribedCommand[]): string {
  const subcommands = formatChoices(listSubcommandChoices(commands));
  const valueCases = commands.flatMap(listCompletions).map(([slot, completions]) =>
    `    ${quoteForShell(slot)}) ${formatCompletionCall(completions)} ;;\n`
  ).join("");
  return `#compdef ollie
# Completions of ollie for zsh, made by \`ollie completions zsh\`.

_ollie() {
  local curcontext=$curcontext state line
  typeset -A opt_args
  _arguments -C \\
    '(- *)'{-h,--help}${quoteForShell(`[${escapeSpec(HELP_OPTION.help.help)}]`)} \\
    '(- *)'{-V,--version}'[show which version this is]' \\
    '1: :_ollie_subcommands' \\
    '*:: :->arguments' && return
  [[ $state == arguments ]] || return 1
  case $words[1] in
    help) _arguments '1: :_ollie_subcommands' ;;
${commands.map(formatArgumentsCase).join("")}  esac
}

_ollie_subcommands() {
  local -a words=(${subcommands})
  _describe subcommand words
}

# Offers completions for a value. $2 is the long name of its option, or the number of its operand.
_ollie_value() {
  local -a words
  case "$1 $2" in
${valueCases}  esac
}

# Offers words, prefixes such as unix: (and names of files after it), and names of files.
# Each of the three may be missing.
_ollie_offer() {
  local value=$1 files=$2 offered=1
  shift 2
  if compset -P '(unix|sqlite):' && (( $@[(I)(unix|sqlite):] )); then
    _files
    return
  fi
  (( $#words == 0 )) || _describe $value words && offered=0
  (( $# == 0 )) || compadd -S '' -- $@ && offered=0
  case $files in
    files) _files && offered=0 ;;
    directories) _path_files -/ && offered=0 ;;
  esac
  return offered
}

if [[ $funcstack[1] == _ollie ]]; then _ollie "$@"; else compdef _ollie ollie; fi
`;
}

function formatArgumentsCase({ name, options, operands }: DescribedCommand): string {
  const specs = [
    ...Object.entries(options).map(([long, option]) => formatOptionSpec(name, long, option)),
    ...operands.map(({ value }, i) => quoteForShell(`${i + 1}:${formatValueSpec(name, value, `${i + 1}`)}`)),
  ];
  return `    ${quoteForShell(name)})\n      _arguments -s -S ${specs.join(" \\\n        ")} ;;\n`;
}

function formatOptionSpec(command: string, long: string, option: Option): string {
  const { value, many } = option;
  const names = listOptionNames(long, option);
  const spellings = value === undefined ? names : names.map((name) => `${name}${name.startsWith("--") ? "=" : "+"}`);
  const alternatives = spellings.length === 1 ? spellings[0] : `{${spellings.join(",")}}`;
  const valueSuffix = value === undefined ? "" : `:${formatValueSpec(command, value, `--${long}`)}`;
  const exclusions = many ? "*" : `(${names.join(" ")})`;
  return `${quoteForShell(exclusions)}${alternatives}${
    quoteForShell(`[${escapeSpec(shortenHelp(option))}]${valueSuffix}`)
  }`;
}

/**
 * Formats the `_arguments` specification of a value. The space before the function keeps zsh from adding its own
 * arguments to the call.
 */
function formatValueSpec(command: string, value: string, slot: string): string {
  return `${escapeSpec(value)}: _ollie_value ${command} ${slot}`;
}

function formatCompletionCall({ value, words, prefixes, files }: ValueCompletions): string {
  const assignment = Object.keys(words).length === 0 ? "" : `words=(${formatChoices(words)}); `;
  return `${assignment}_ollie_offer ${[value, files, ...prefixes].map(quoteForShell).join(" ")}`;
}

function formatChoices(words: Choices): string {
  return Object.entries(words).map(([word, meaning]) => {
    const escapedWord = word.replace(/[\\:]/g, "\\$&");
    return quoteForShell(meaning === "" ? escapedWord : `${escapedWord}:${meaning.replaceAll("\\", "\\\\")}`);
  }).join(" ");
}

/** Escapes the special characters in a specification of `_arguments`. */
function escapeSpec(text: string): string {
  return text.replace(/[\\:[\]]/g, "\\$&");
}
