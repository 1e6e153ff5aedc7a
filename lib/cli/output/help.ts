/**
 * The help, made from the tables that also parse the command line. It explains each option in one clause, within 80
 * columns. The manual page has the rest.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import {
  acceptsBackend,
  type Choices,
  type Command,
  isBusOperand,
  type Operand,
  type Option,
  type OptionTable,
  shortenHelp,
  type Subcommands,
} from "../options/command.ts";

const LINE_WIDTH = 80;
/** Column of the explanation of an option. */
const EXPLANATION_COLUMN = 27;
/** Maximum number of examples for a subcommand. */
const MAX_EXAMPLES = 3;
/** The command that shows the manual. */
export const MANUAL_COMMAND: string = `ollie manual | ${Deno.build.os === "darwin" ? "mandoc -a" : "man -l -"}`;

/** The stream that shows the help: standard output, or standard error after a mistake. */
export type HelpStream = Pick<typeof Deno.stdout, "isTerminal">;

/**
 * Explains one subcommand.
 *
 * @param backends all backends; if the subcommand takes a BUS, the help lists their addresses
 * @param stream where the help is shown
 * @returns the output of `ollie SUBCOMMAND --help`
 */
export function formatCommandHelp(command: Command, backends: readonly Backend[], stream: HelpStream): string {
  const heading = createHeadingStyler(stream);
  const choices = command.operands.flatMap(({ value, words }) =>
    words === undefined ? [] : [`${heading(`${value}:`)}\n${formatChoices(words)}`]
  );
  const [purpose] = splitParagraphs(command.description);
  return [
    `${heading("Usage:")} ollie ${command.name} [OPTIONS] ${formatOperands(command.operands)}`.trimEnd() + "\n",
    `${heading("Examples:")}\n${formatExamples(command.examples.slice(0, MAX_EXAMPLES))}`,
    wrapAndIndent(purpose, 0),
    ...choices,
    formatOptions(command.options, heading, summarizeOption),
    formatFooter(command.operands.filter(isBusOperand), backends),
  ].join("\n");
}

/**
 * Explains the buses of one backend.
 *
 * @param stream where the help is shown
 * @returns the output of `ollie help NAME`
 */
export function formatBackendHelp(backend: Backend, stream: HelpStream): string {
  const heading = createHeadingStyler(stream);
  const options = Object.values(backend.options).map(({ flag, value, help }) => [flag, { value, help }] as const);
  return [
    `${heading("BUS:")} ${backend.addresses.join("\n  or ")}\n`,
    wrapAndIndent(`This is ${backend.summary}.`, 0),
    ...splitParagraphs(backend.description).map((paragraph) => wrapAndIndent(paragraph, 0)),
    ...options.length === 0 ? [] : [formatOptions(Object.fromEntries(options), heading)],
    `${heading("Examples:")}\n${formatExamples(backend.examples)}`,
  ].join("\n");
}

/** Lists an address of each backend and the default of a BUS, and names further help. */
function formatFooter(buses: readonly Operand[], backends: readonly Backend[]): string {
  const last = buses.at(-1);
  if (last === undefined) return `More: ${MANUAL_COMMAND}\n`;
  const listAccepted = (bus: Operand) =>
    backends.filter((backend) => acceptsBackend(bus, backend) || bus.suggestions?.includes(backend.addresses[0]));
  const formatAddresses = (bus: Operand) => listAccepted(bus).map(({ addresses }) => addresses[0]).join(", ");
  const lines = [...Map.groupBy(buses, formatAddresses)].map(([addresses, operands]) => {
    const fallback = last.hasNoFallback ? "" : addresses.includes("mem:") ? ", or a bus in memory" : ", or .";
    const name = last.optional
      ? `BUS (default: $OLLIE_BUS${fallback})`
      : operands.map(({ value }) => value).join(" and ");
    return wrapAndIndent(`${name}: ${addresses}`, 0);
  });
  const backend = listAccepted(last).at(-1)?.name;
  return `${lines.join("")}More: ollie help ${backend} (explains that backend), ${MANUAL_COMMAND}\n`;
}

function formatExamples(examples: Command["examples"]): string {
  return examples.map(([commandLine, effect]) => `  ${commandLine}\n${wrapAndIndent(effect, 6)}`).join("");
}

/**
 * Writes the operands of a subcommand, as its help shows them.
 *
 * @returns such as `[BUS [TOPIC]]`
 */
export function formatOperands(operands: readonly Operand[]): string {
  const [first, ...others] = operands;
  if (first === undefined) return "";
  // After `--`, a command needs none of the operands before it.
  if (first.skippable || (first.optional && others[0]?.value.startsWith("-- "))) {
    return `[${first.value}] ${formatOperands(others)}`.trimEnd();
  }
  const all = `${first.value} ${formatOperands(others)}`.trimEnd();
  return first.optional ? `[${all}]` : all;
}

type HeadingStyler = (text: string) => string;

/** Headings are bold on a terminal, unless `NO_COLOR` is set. */
function createHeadingStyler(stream: HelpStream): HeadingStyler {
  return stream.isTerminal() && !Deno.noColor ? (text) => `\x1b[1m${text}\x1b[0m` : (text) => text;
}

function wrapAndIndent(text: string, columns: number): string {
  return wrapText(text, LINE_WIDTH - columns).map((line) => `${" ".repeat(columns)}${line}\n`).join("");
}

/** Returns the first clause of an option's help, with its words and its aliases. */
function summarizeOption(option: Option): string {
  const { words, aliases } = option;
  const clause = shortenHelp(option);
  const choices = Object.keys(words ?? {}).filter((word) => !clause.includes(word));
  const text = choices.length === 0 ? clause : `${clause}: ${choices.join(", ")}`;
  const aliasNote = aliases === undefined ? "" : ` (also ${aliases.join(", ")})`;
  return text + aliasNote;
}

/** Returns the names of an option, and the placeholder of its value. */
function formatOptionNames(name: string, { short, value }: Option): string {
  return `${short === undefined ? "   " : `-${short},`} --${name}${value === undefined ? "" : ` ${value}`}`;
}

/** Lists options under the headings of their groups. */
function formatOptions(table: OptionTable, style: HeadingStyler, explain = (option: Option) => option.help): string {
  return Object.entries(table).map(([name, option], index) => {
    const heading = option.heading ?? (index === 0 ? "Options" : undefined);
    const title = heading === undefined ? "" : `\n${style(`${heading}:`)}\n`;
    return title + formatDefinition(`  ${formatOptionNames(name, option)}`, explain(option), EXPLANATION_COLUMN);
  }).join("").trimStart();
}

function formatChoices(words: Choices): string {
  const column = computeExplanationColumn(Object.keys(words));
  return Object.entries(words).map(([word, meaning]) => formatDefinition(`  ${word}`, meaning, column)).join("");
}

/** Returns the column for explanations beside indented words. */
function computeExplanationColumn(words: readonly string[]): number {
  return Math.max(...words.map((word) => word.length)) + 5;
}

/** Writes an explanation beside a term, or below if the term is too long. */
function formatDefinition(term: string, explanation: string, column: number): string {
  const lines = wrapAndIndent(explanation, column);
  return term.length + 2 <= column ? term + lines.slice(term.length) : `${term}\n${lines}`;
}

/**
 * Explains ollie as a whole.
 *
 * @param stream where the help is shown
 * @returns the output of `ollie --help`
 */
export function formatOverview(subcommands: Subcommands, stream: HelpStream): string {
  const heading = createHeadingStyler(stream);
  const column = computeExplanationColumn(Object.keys(subcommands));
  const groups = Object.entries(subcommands).map(([name, { heading: groupHeading, summary }]) =>
    (groupHeading === undefined ? "" : `\n${heading(`${groupHeading}:`)}\n`) +
    formatDefinition(`  ${name}`, summary, column)
  );
  return [
    `${heading("Usage:")} ollie SUBCOMMAND [OPTIONS] [ARGUMENTS]\n`,
    "An event bus that needs no server: each event is a file in a directory.",
    groups.join(""),
    heading("Examples:"),
    formatExamples([
      ["echo red | ollie pub /tmp/a color", "publish an event"],
      ["ollie sub -m /tmp/a", "print the stored events, then new ones"],
    ]),
    `More: ollie SUBCOMMAND --help, ${MANUAL_COMMAND}, ollie --version`,
  ].join("\n");
}

/**
 * Breaks a text into lines.
 *
 * @param text words, between which any white space counts as one space
 * @param width how many characters a line may have; a word that is longer has a line to itself
 */
export function wrapText(text: string, width: number): string[] {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(/\s+/).filter((word) => word !== "")) {
    if (line !== "" && line.length + 1 + word.length > width) {
      lines.push(line);
      line = word;
    } else {
      line = line === "" ? word : `${line} ${word}`;
    }
  }
  return line === "" ? lines : [...lines, line];
}

/**
 * Splits a text into its paragraphs, which empty lines separate.
 *
 * @param text For example, a command's description.
 */
export function splitParagraphs(text: string): string[] {
  return text.split(/\n[ \t]*\n/).filter((paragraph) => paragraph.trim() !== "");
}
