/**
 * Completions for the values of options and for operands, the same for all shells.
 *
 * @module
 */
import { BACKENDS, listSchemes } from "../../../backends/registry.ts";
import {
  acceptsBackend,
  type Choices,
  type Command,
  type DescribedCommand,
  isBusOperand,
  type ValueSpec,
} from "../../options/command.ts";

/** Completions of one value. */
export interface ValueCompletions {
  /** The value's placeholder, such as `FILE`. */
  readonly value: string;
  /** Whole words, each with its meaning, which may be empty. */
  readonly words: Choices;
  /** Address prefixes. After `unix:`, the name of a file follows. */
  readonly prefixes: readonly string[];
  /** Which paths the shell completes. */
  readonly files: "none" | "directories" | "files";
}

/**
 * Lists the values of a subcommand that can be completed.
 *
 * @returns the completions by argument slot: `sub --format` for the value of an option, `sub 1` for an operand
 */
export function listCompletions(
  { name, options, operands }: Command,
): (readonly [place: string, offer: ValueCompletions])[] {
  const slots: (readonly [string, ValueCompletions])[] = [
    ...Object.entries(options).flatMap(([long, { value, ...option }]) =>
      value === undefined ? [] : [[`${name} --${long}`, toCompletions({ value, ...option })] as const]
    ),
    ...operands.map((operand, i) => {
      const completions = toCompletions(operand);
      // If the user skips this operand, the next one takes its position.
      return [
        `${name} ${i + 1}`,
        operand.skippable ? { ...toCompletions(operands[i + 1]), words: completions.words } : completions,
      ] as const;
    }),
  ];
  return slots.flatMap(([slot, completions]) => {
    const isEmpty = Object.keys(completions.words).length === 0 && completions.prefixes.length === 0 &&
      completions.files === "none";
    return isEmpty ? [] : [[slot, completions] as const];
  });
}

function toCompletions(spec: ValueSpec): ValueCompletions {
  const { value, words, suggestions = [] } = spec;
  return {
    value,
    words: words ?? Object.fromEntries(suggestions.map((suggestion) => [suggestion, ""])),
    prefixes: listAddressPrefixes(spec),
    files: value === "FILE" || value.startsWith("-- ")
      ? "files"
      : value === "DIR" || isBusOperand({ value })
      ? "directories"
      : "none",
  };
}

function listAddressPrefixes(value: ValueSpec): readonly string[] {
  // Directories are completed by name, and `mem:` only where the table of the subcommand suggests it.
  return BACKENDS.filter((backend) => backend.name !== "directory" && acceptsBackend(value, backend)).flatMap(
    listSchemes,
  );
}

/** Returns the words that can be first on a command line, with their purpose. */
export function listSubcommandChoices(commands: readonly DescribedCommand[]): Choices {
  return {
    ...Object.fromEntries(commands.map(({ name, summary }) => [name, summary])),
    help: "show the help of a subcommand",
  };
}

/**
 * Quotes a text as one word of a script for bash or zsh.
 *
 * @param text text without line breaks
 */
export function quoteForShell(text: string): string {
  return /^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/**
 * Quotes a text as one word of a script for fish, where a backslash counts even between quotes.
 *
 * @param text text without line breaks
 */
export function quoteForFish(text: string): string {
  return /^[\w./-]+$/.test(text) ? text : `'${text.replace(/[\\']/g, "\\$&")}'`;
}
