/**
 * A subcommand as a table. `args.ts` parses the command line by it, and the help, the manual page and the completions
 * of shells are made from it. On a directory, `ollie pub` and `ollie sub` need only the types, so they do not load this
 * module.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";

/** Words to choose from, each with its meaning. */
export type Choices = Readonly<Record<string, string>>;

/** The value of an option, or an operand. */
export interface ValueSpec {
  /**
   * The value's placeholder in the help. Some placeholders select completions: files for `FILE`, directories for `DIR`,
   * and directories and the schemes of other addresses for `BUS`, `FROM` and `TO`.
   */
  readonly value: string;
  /**
   * The names of the backends whose addresses the value may be. `@default {those that several processes
   * can share}`
   */
  readonly backends?: readonly string[];
  /** The allowed values, if they are a fixed set of words. */
  readonly words?: Choices;
  /** Further completions. */
  readonly suggestions?: readonly string[];
}

/** One option. Its long name is its key in the table. An option without a `value` takes none. */
export interface Option extends Partial<ValueSpec> {
  /** The heading of the group that begins with this option, in the help and the manual. The first group needs none. */
  readonly heading?: string;
  /** The one-letter name. */
  readonly short?: string;
  /** Further names, with their dashes, such as `-t` and `--topic`. */
  readonly aliases?: readonly string[];
  /** The option for which this one is a shorthand value. With `format`, `--json` and `--format json` set each other. */
  readonly wordOf?: string;
  /** Whether the value may be other than its `words`. The subcommand checks it. */
  readonly takesOthers?: true;
  /** Whether the option may be repeated, each time with another value. */
  readonly many?: true;
  /**
   * The explanation, which begins with a verb. The help shows it up to its first semicolon, and the manual shows all
   * of it.
   */
  readonly help: string;
}

/** Returns the explanation of an option up to its first semicolon, on one line. */
export function shortenHelp({ help }: Option): string {
  return help.replaceAll("\n", " ").split("; ")[0];
}

/** A subcommand's options, by their long names. */
export type OptionTable = Readonly<Record<string, Option>>;

/** The values of the options of a table. */
export type OptionValues<Table extends OptionTable> = {
  readonly [Name in keyof Table]: Table[Name] extends { many: true } ? readonly string[]
    : Table[Name] extends { takesOthers: true } ? string | undefined
    : Table[Name] extends { words: infer Choice extends Choices } ? keyof Choice & string | undefined
    : Table[Name] extends { value: string } ? string | undefined
    : boolean;
};

/** An argument that is not an option. */
export interface Operand extends ValueSpec {
  /** Whether the operand may be missing, with all that follow it. */
  readonly optional?: true;
  /**
   * Whether the operand may be missing even if the next operand is given. Its `words` tell the two apart: the next
   * operand must be none of them.
   */
  readonly skippable?: true;
  /** Whether only `$OLLIE_BUS` stands in for a missing BUS, and never the current directory. */
  readonly hasNoFallback?: true;
}

/** Whether an operand is the address of a bus. */
export function isBusOperand({ value }: Operand): boolean {
  return value === "BUS" || value === "FROM" || value === "TO";
}

/** Whether a value may be the address of a bus of a backend. */
export function acceptsBackend(value: ValueSpec, { name, isShared }: Pick<Backend, "name" | "isShared">): boolean {
  return value.backends?.includes(name) ?? (isBusOperand(value) && isShared);
}

/** A subcommand, as its help describes it. */
export interface Command {
  /** Name of the subcommand. */
  readonly name: string;
  /** The operands, which follow the options. */
  readonly operands: readonly Operand[];
  /** The subcommand's purpose in a few lines. An empty line begins a paragraph. The help shows the first paragraph. */
  readonly description: string;
  /** The subcommand's options. */
  readonly options: OptionTable;
  /** Example commands, each with its effect. The help shows the first three. */
  readonly examples: readonly (readonly [command: string, effect: string])[];
}

/** The exports of a subcommand's module. */
export interface CommandModule {
  /** The subcommand's definition. */
  readonly command: Command;
  /**
   * Runs the subcommand, and returns its exit status.
   *
   * @param args the arguments after the subcommand's name
   * @param subcommands all subcommands, for help, completions and the manual
   */
  run(args: readonly string[], subcommands: Subcommands): Promise<number>;
}

/** A subcommand that is not loaded yet. */
export interface Subcommand {
  /** The heading in the help of the group that begins with this subcommand. */
  readonly heading?: string;
  /** The subcommand's purpose, in a few words. */
  readonly summary: string;
  /** Imports the subcommand's module. */
  load(): Promise<CommandModule>;
}

/** All subcommands, by their names. */
export type Subcommands = Readonly<Record<string, Subcommand>>;

/** A subcommand with its summary. */
export interface DescribedCommand extends Command {
  /** The subcommand's purpose, in a few words. */
  readonly summary: string;
}

/** Loads all subcommands, and returns their descriptions. */
export async function loadCommands(subcommands: Subcommands): Promise<readonly DescribedCommand[]> {
  return await Promise.all(
    Object.values(subcommands).map(async ({ summary, load }) => ({ ...(await load()).command, summary })),
  );
}
