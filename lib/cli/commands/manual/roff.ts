/**
 * Formats text in man(7), the language of manual pages that every `man` reads.
 *
 * @module
 */
import type { Command } from "../../options/command.ts";
import { wrapText } from "../../output/help.ts";

/** Maximum length of a source line in characters. Programs that check manual pages warn of longer ones. */
const SOURCE_WIDTH = 78;

/** Characters that are special in roff, or that it would replace by typographic ones. */
const ROFF_ESCAPES: Readonly<Record<string, string>> = {
  "\\": "\\e",
  "-": "\\-",
  '"': "\\(dq",
  "'": "\\(aq",
  "`": "\\(ga",
  "^": "\\(ha",
  "~": "\\(ti",
};

/**
 * Escapes text, so that roff prints it unchanged.
 *
 * @param text any text; a control character becomes a question mark
 */
export function escapeRoff(text: string): string {
  return text.replace(/[\\"'`^~-]|[^\x20-\x7e]/gu, (character) => {
    const code = character.codePointAt(0) ?? 0;
    if (code < 0xa0) return ROFF_ESCAPES[character] ?? "?";
    return `\\[u${code.toString(16).toUpperCase().padStart(4, "0")}]`;
  });
}

/** Returns escaped text in bold. */
export function bold(text: string): string {
  return `\\fB${escapeRoff(text)}\\fR`;
}

/** Returns escaped text in italics, for a placeholder. */
function italic(text: string): string {
  return `\\fI${escapeRoff(text)}\\fR`;
}

/**
 * Returns lines of roff for running text.
 *
 * @param text escaped text
 */
function fillLines(text: string): string {
  return wrapText(text, SOURCE_WIDTH).map((line) => `${escapeControlLine(line)}\n`).join("");
}

/** Protects a line that begins with a dot, which would be a command. */
function escapeControlLine(line: string): string {
  return line.startsWith(".") ? `\\&${line}` : line;
}

/**
 * Returns a section.
 *
 * @param title its title, in capitals
 * @param parts the results of the functions below
 */
export function formatSection(title: string, ...parts: readonly string[]): string {
  return `.SH "${escapeRoff(title)}"\n${joinSectionBody(parts)}`;
}

/**
 * Returns a part of a section.
 *
 * @param parts the results of the functions below
 */
export function formatSubsection(title: string, ...parts: readonly string[]): string {
  return `.SS "${escapeRoff(title)}"\n${joinSectionBody(parts)}`;
}

/** A heading begins a paragraph by itself, so the first part needs no command for that. */
function joinSectionBody(parts: readonly string[]): string {
  return parts.join("").replace(/^\.PP\n/, "");
}

/**
 * Returns a paragraph.
 *
 * @param text escaped text
 */
export function formatParagraph(text: string): string {
  return `.PP\n${fillLines(text)}`;
}

/**
 * Returns a term with an indented explanation.
 *
 * @param term escaped text
 * @param explanation escaped text
 */
export function formatDefinition(term: string, explanation: string): string {
  return `.TP\n${escapeControlLine(term)}\n${fillLines(explanation)}`;
}

/**
 * Formats an example block, which roff does not fill.
 *
 * @param lines any text
 */
export function formatExample(...lines: readonly string[]): string {
  return `.PP\n.RS 4\n.EX\n${lines.map((line) => `${escapeControlLine(escapeRoff(line))}\n`).join("")}.EE\n.RE\n`;
}

/**
 * Indents parts, such as those that belong to an explanation.
 *
 * @param parts the results of the functions above
 */
export function indent(...parts: readonly string[]): string {
  return parts.length === 0 ? "" : `.RS\n${parts.join("")}.RE\n`;
}

/**
 * Returns the start of a page. It disables hyphenation, since users type many of the words.
 *
 * @param date the date of its last change, such as 2026-11-30
 * @param source the program that it belongs to
 */
export function formatHeader(title: string, date: string, source: string): string {
  return `.TH "${escapeRoff(title)}" 1 "${date}" "${escapeRoff(source)}" "User Commands"\n.nh\n.ad l\n`;
}

/**
 * Formats text as in manual pages: options bold, placeholders in italics.
 */
export class Highlighter {
  readonly #pattern: RegExp;

  /** @param commands the subcommands whose options and placeholders may occur */
  constructor(commands: readonly Command[]) {
    const values = commands.flatMap(({ options, operands }) =>
      [...Object.values(options), ...operands].flatMap(({ value = "" }) => value.match(/[A-Z]+/g) ?? [])
    );
    const names = [...new Set(["OPTIONS", ...values])].join("|");
    // A dash within a word does not begin an option.
    this.#pattern = new RegExp(`(?<option>(?<![^\\s(])--?[A-Za-z0-9][a-z0-9-]*)|(?<value>\\b(?:${names})\\b)`, "g");
  }

  /**
   * Formats a text.
   *
   * @param text a text of a table; its line breaks do not matter
   * @returns escaped text
   */
  highlight(text: string): string {
    const line = text.replace(/\s+/g, " ");
    let highlighted = "";
    let end = 0;
    for (const { 0: match, index, groups } of line.matchAll(this.#pattern)) {
      highlighted += escapeRoff(line.slice(end, index)) + (groups?.option === undefined ? italic(match) : bold(match));
      end = index + match.length;
    }
    return highlighted + escapeRoff(line.slice(end));
  }
}
