/**
 * Completions for the values of options and for operands, the same for all shells.
 *
 * @module
 */
import { BACKENDS, prefixesOf } from "../../../backends/registry.ts";
import { type Command, type DescribedCommand, isBus, mayName, type Value, type Words } from "../../options/command.ts";

/** Completions of one value. */
export interface Offer {
  /** Its placeholder. */
  readonly value: string;
  /** Whole words, each with its meaning, which may be empty. */
  readonly words: Words;
  /** Address prefixes. After `unix:`, the name of a file follows. */
  readonly prefixes: readonly string[];
  /** Which paths the shell completes. */
  readonly files: "none" | "directories" | "files";
}

/**
 * Lists the values of a subcommand that can be completed.
 *
 * @param command the subcommand
 * @returns their completions by argument slot: `sub --format` for the value of an option, `sub 1` for an operand
 */
export function offersOf({ name, options, operands }: Command): (readonly [place: string, offer: Offer])[] {
  const places: (readonly [string, Offer])[] = [
    ...Object.entries(options).flatMap(([long, { value, ...option }]) =>
      value === undefined ? [] : [[`${name} --${long}`, offerOf({ value, ...option })] as const]
    ),
    ...operands.map((operand, i) => {
      const offer = offerOf(operand);
      // If the user skips this operand, the next one takes its position.
      return [
        `${name} ${i + 1}`,
        operand.skippable ? { ...offerOf(operands[i + 1]), words: offer.words } : offer,
      ] as const;
    }),
  ];
  return places.flatMap(([place, offer]) => {
    const isEmpty = Object.keys(offer.words).length === 0 && offer.prefixes.length === 0 && offer.files === "none";
    return isEmpty ? [] : [[place, offer] as const];
  });
}

function offerOf(given: Value): Offer {
  const { value, words, suggestions = [] } = given;
  return {
    value,
    words: words ?? Object.fromEntries(suggestions.map((suggestion) => [suggestion, ""])),
    prefixes: addressPrefixes(given),
    files: value === "FILE" || value.startsWith("-- ")
      ? "files"
      : value === "DIR" || isBus({ value })
      ? "directories"
      : "none",
  };
}

function addressPrefixes(value: Value): readonly string[] {
  // Directories are completed by name, and `mem:` only where the table of the subcommand suggests it.
  return BACKENDS.filter((backend) => backend.name !== "directory" && mayName(value, backend)).flatMap(prefixesOf);
}

/**
 * Returns the words that can be first on a command line, with their purpose.
 *
 * @param commands all subcommands
 */
export function subcommandWords(commands: readonly DescribedCommand[]): Words {
  return {
    ...Object.fromEntries(commands.map(({ name, summary }) => [name, summary])),
    help: "show the help of a subcommand",
  };
}

/**
 * Quotes a text as one word of a script for bash or zsh.
 *
 * @param text any text on one line
 */
export function quoted(text: string): string {
  return /^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/**
 * Quotes a text as one word of a script for fish, where a backslash counts even between quotes.
 *
 * @param text any text on one line
 */
export function quotedForFish(text: string): string {
  return /^[\w./-]+$/.test(text) ? text : `'${text.replace(/[\\']/g, "\\$&")}'`;
}
