/**
 * `ollie manual`: prints the manual page, which is made from the tables of the subcommands.
 *
 * @module
 */
import { BACKENDS } from "../../../backends/registry.ts";
import type { Backend } from "../../../core/bus/backend.ts";
import { VERSION } from "../../../platform/runtime/version.ts";
import { checkOperands, HELP_OPTION, listOptionNames, parseArgs } from "../../options/args.ts";
import {
  type Choices,
  type Command,
  type DescribedCommand,
  loadCommands,
  type OptionTable,
  type Subcommands,
} from "../../options/command.ts";
import { formatOperands, MANUAL_COMMAND, splitParagraphs, wrapText } from "../../output/help.ts";
import { printResult } from "../../output/stdout.ts";
import { dropPermissionsExcept } from "../../sandbox/permissions.ts";

const options = { ...HELP_OPTION } as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "manual",
  operands: [],
  description: "Print the manual page, in the format that man reads.",
  options,
  examples: [
    [MANUAL_COMMAND, "read the manual page"],
    ["ollie manual > /usr/local/share/man/man1/ollie.1", "install the manual page"],
  ],
};

/** Runs `ollie manual`. */
export async function run(args: readonly string[], subcommands: Subcommands): Promise<number> {
  const { operands } = parseArgs(options, args);
  checkOperands(operands, 0);
  const commands = await loadCommands(subcommands);
  dropPermissionsExcept();
  await printResult(formatManualPage(commands, VERSION));
  return 0;
}

/** Date of the manual page's last change. */
const REVISION_DATE = "2026-12-24";

/** Returns the manual page, in man(7) format. */
export function formatManualPage(commands: readonly DescribedCommand[], version: string): string {
  const highlighter = new Highlighter(commands);
  const text = (...texts: readonly string[]) =>
    texts.map((text) => formatParagraph(highlighter.highlight(text))).join("");
  const table = (rows: Choices) =>
    Object.entries(rows).map(([term, meaning]) => formatDefinition(bold(term), highlighter.highlight(meaning)))
      .join("");
  return [
    formatHeader("OLLIE", REVISION_DATE, `ollie ${version}`),
    formatSection("NAME", text(`ollie - ${TAGLINE}`)),
    formatSection("SYNOPSIS", ...commands.map((command) => formatParagraph(formatSynopsis(command, highlighter)))),
    formatSection("DESCRIPTION", text(...DESCRIPTION)),
    formatSection(
      "SUBCOMMANDS",
      text("ollie --help lists the subcommands, and each of them takes --help. ollie --version prints the version."),
      ...commands.map((command) => formatSubcommand(command, highlighter)),
    ),
    formatSection("TOPICS AND FILTERS", text(TOPICS), table(FILTERS)),
    formatSection("SIZES, DURATIONS AND TIMES", text(SIZES), text(DURATIONS), table(TIMES)),
    formatSection(
      "ADDRESSES",
      text(ADDRESSES),
      ...BACKENDS.map((backend) => formatBackend(backend, highlighter)),
    ),
    formatSection("EXIT STATUS", table(EXIT_STATUS)),
    formatSection("ENVIRONMENT", table({ ...ENVIRONMENT, ...listBackendVariables() })),
    formatSection("FILES", table(FILES)),
    formatSection(
      "EXAMPLES",
      ...commands.flatMap(({ examples }) => examples).map(([command, effect]) =>
        text(`${capitalize(effect)}:`) + formatExample(command)
      ),
    ),
    formatSection("SEE ALSO", formatParagraph(SEE_ALSO.map(([name, number]) => `${bold(name)}(${number})`).join(", "))),
  ].join("");
}

const SEE_ALSO = [["curl", 1], ["inotifywait", 1], ["jq", 1], ["mount", 8]] as const;

function formatSynopsis({ name, operands }: DescribedCommand, highlighter: Highlighter): string {
  return `${bold(`ollie ${name}`)} ${highlighter.highlight(`[OPTIONS] ${formatOperands(operands)}`)}`.trimEnd();
}

function formatSubcommand(command: DescribedCommand, highlighter: Highlighter): string {
  const { name, summary, description, operands, options } = command;
  const choices = operands.flatMap(({ value, words }) =>
    words === undefined
      ? []
      : [formatParagraph(highlighter.highlight(`${value} is one of these:`)), indent(formatChoices(words, highlighter))]
  );
  return formatSubsection(
    `${name}: ${summary}`,
    ...splitParagraphs(description).map((text) => formatParagraph(highlighter.highlight(text))),
    ...choices,
    formatOptionList(options, highlighter),
  );
}

/** Explains the buses of a backend, and the options that go with them. */
function formatBackend({ addresses, summary, description, options }: Backend, highlighter: Highlighter): string {
  const table = Object.values(options).map(({ flag, value, help }) => [flag, { value, help }] as const);
  return formatSubsection(
    `${addresses.join(", ")} - ${summary}`,
    ...splitParagraphs(description).map((text) => formatParagraph(highlighter.highlight(text))),
    formatOptionList(Object.fromEntries(table), highlighter),
  );
}

/** Explains the environment variables that replace options of backends. */
function listBackendVariables(): Choices {
  const options = BACKENDS.flatMap(({ options }) => Object.values(options));
  return Object.fromEntries(
    options.flatMap(({ variable, flag, value }) =>
      variable === undefined ? [] : [[variable, `the default ${value} for --${flag}`]]
    ),
  );
}

function formatOptionList(table: OptionTable, highlighter: Highlighter): string {
  // Every subcommand has --help, which the page explains once.
  const entries = Object.entries(table).filter(([name]) => name !== "help");
  return entries.map(([name, option]) => {
    const { heading, value, words, help } = option;
    const flags = listOptionNames(name, option).map(bold).join(", ");
    const placeholder = value === undefined ? "" : ` ${highlighter.highlight(value)}`;
    const title = heading === undefined ? "" : formatParagraph(bold(`${heading}:`));
    return title + formatDefinition(flags + placeholder, highlighter.highlight(help)) +
      (words === undefined ? "" : indent(formatChoices(words, highlighter)));
  }).join("");
}

function formatChoices(words: Choices, highlighter: Highlighter): string {
  return Object.entries(words).map(([word, meaning]) => formatDefinition(bold(word), highlighter.highlight(meaning)))
    .join("");
}

function capitalize(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1);
}

/** The purpose of ollie, in a few words. */
const TAGLINE = "an event bus that needs no server";

/** The purpose of ollie, in paragraphs. */
const DESCRIPTION: readonly string[] = [
  "Programs on one machine share a directory, and each event is a file in it. A subscriber receives all stored events in " +
  "order, and then new ones. There is no broker to install or to start. Published events stay until they are removed.",
  "ollie also serves a bus to other programs and machines: as files that can be mounted, over 9P (serve9p), and to " +
  "browsers and services, over WebSocket and HTTP (hub). Subscribers on every interface receive the same events.",
];

/** The definition of a topic. */
const TOPICS =
  `A topic is made of segments joined by dots, such as session.abc123.state or message.sent:conv-123. It has
no white space, control character or empty segment, is at most 200 bytes long, and does not start with __. A FILTER
selects topics, and may have these wildcards:`;

/** The forms of a filter, with the topics that they match. */
const FILTERS: Choices = {
  "*": "as a segment, matches exactly one segment. As the last one, it takes that segment's whole ID, dots included",
  ">": "as the last segment, matches one segment or more",
  "name:*": "matches one segment that begins with name:. As the last segment, it also matches an ID that has dots",
  "* or >": "as the whole filter, matches every event",
  "anything else": "matches exactly that text",
  "\\color/#, \\color*": `matches exactly the topic after the backslash. Without the backslash, ollie takes such a
FILTER for a mistaken wildcard of MQTT or of a shell, refuses it, and suggests the right one`,
};

/** The forms of a size. */
const SIZES = `BYTES is a number with an optional unit K, M, G or T, such as 65536, 64K, 1.5G or "10 MB". Each unit is a
power of 1024, so M, MB and MiB all mean 1,048,576 bytes.`;

/** The forms of a duration. */
const DURATIONS = `A DURATION has one or more numbers, each with the unit ms, s, m, h, d or w, or its name, such as
500ms, 1h30m, "1h 30m" or "90 min". A number alone counts seconds; an age, as in --older-than, needs its unit. A TIME
has one of these forms:`;

/** The forms of a time. */
const TIMES: Choices = {
  "2026-12-24, 2026-12-24T18:00":
    `a local time; a space can replace the T. For another zone, append Z, +01, +01:00 or [Europe/Berlin] to the time of
day. Here and in --tz, a zone is a name in the tz database, not an abbreviation such as BST`,
  "18:00": `a time of day: the next one for --at and --expires, and the last one for --since. For --until, it is the
first one after --since, but at the latest today's`,
  "10m, 1h30m": "that long after now for --at and --expires, and that long ago for --since and --until",
  now: "the present time",
};

/** The introduction to the kinds of buses. */
const ADDRESSES = `A BUS is one of the addresses below. Where BUS is optional, the default is $OLLIE_BUS. Without that
variable, it is mem: for a server, and the current directory for other subcommands, except prune.`;

/** Exit statuses. */
const EXIT_STATUS: Choices = {
  "0": "success",
  "1": "a failure or a lost event, which is explained on standard error",
  "2": "a mistake in the command line, which is explained on standard error",
  "124": "the time of --timeout has passed",
  "130": "stopped by SIGINT (Ctrl-C)",
  "143": "stopped by SIGTERM. After either signal, the servers, link, and work without --drain exit with 0 instead, " +
    "unless they have dropped events",
};

/** Environment variables. Backends have others. */
const ENVIRONMENT: Choices = {
  OLLIE_BUS: "the default BUS of a subcommand",
  OLLIE_9P: "the default --address of ollie 9p",
  OLLIE_TRUSTED_PATHS: "paths, separated by colons, that ollie trusts although other users can change them",
  NOTIFY_SOCKET: "the socket at which ollie hub and ollie serve9p notify systemd that they are ready",
  "OLLIE_TOPIC, OLLIE_ID, OLLIE_TIME": "set by ollie work for its COMMAND: the topic, the id and the time of the event",
  OLLIE_DELAY_FILE: "set by ollie work for its COMMAND: a file to which it can write the delay of its next attempt",
  "OLLIE_GROUP, OLLIE_ATTEMPT": "set by ollie work for its COMMAND: the work group, and the attempt's number, from 1",
  TZ: "the time zone of local times: a name such as Europe/Berlin, or the path of its file",
  TRACEPARENT: "the trace context that ollie pub and ollie request add to an event. ollie work sets it for its COMMAND",
  "HTTP_PROXY, HTTPS_PROXY, ALL_PROXY":
    "the proxy for ws://, the proxy for wss:// and --jwks, and the fallback for both. Lowercase names work, too",
  NO_PROXY: "hosts, separated by commas, that ollie reaches without a proxy, as it does this machine. Also no_proxy",
  SSL_CERT_FILE: "a PEM file with the TLS certificates that ollie trusts in place of those of the system",
  NO_COLOR: "if it is not empty, ollie prints no colours and no bold text",
};

/** Files of a directory bus. */
const FILES: Choices = {
  "BUS/tmp/": "events that are being written",
  "BUS/events/":
    "events that have been published. The name of such a file is the time, as TZ=UTC date --iso-8601=ns prints " +
    "it, then _ and the topic; its content is the payload. Files may be removed at any time.",
  "BUS/work/": "the work groups and their jobs, the idempotency keys, and the delayed and recurring events",
  "BUS/index/": "the order in which the events arrived. If you remove it, ollie rebuilds it, and subscribers " +
    "that resume receive all stored events again.",
};

// Text in man(7), the language of manual pages that every `man` reads.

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
function escapeRoff(text: string): string {
  return text.replace(/[\\"'`^~-]|[^\x20-\x7e]/gu, (character) => {
    const code = character.codePointAt(0) ?? 0;
    if (code < 0xa0) return ROFF_ESCAPES[character] ?? "?";
    return `\\[u${code.toString(16).toUpperCase().padStart(4, "0")}]`;
  });
}

/** Returns escaped text in bold. */
function bold(text: string): string {
  return `\\fB${escapeRoff(text)}\\fR`;
}

/** Returns escaped text in italics, for a placeholder. */
function italic(text: string): string {
  return `\\fI${escapeRoff(text)}\\fR`;
}

/**
 * Returns lines of roff for running text.
 *
 * @param text text that is already escaped for roff
 */
function fillLines(text: string): string {
  return wrapText(text, SOURCE_WIDTH).map((line) => `${escapeControlLine(line)}\n`).join("");
}

/** Protects a line that begins with a dot, which would be a command. */
function escapeControlLine(line: string): string {
  return line.startsWith(".") ? `\\&${line}` : line;
}

/**
 * Formats a section of a manual page from parts that are already roff.
 *
 * @param title the title, in capitals
 */
function formatSection(title: string, ...parts: readonly string[]): string {
  return `.SH "${escapeRoff(title)}"\n${joinSectionBody(parts)}`;
}

/** Formats a subsection from parts that are already roff. */
function formatSubsection(title: string, ...parts: readonly string[]): string {
  return `.SS "${escapeRoff(title)}"\n${joinSectionBody(parts)}`;
}

/**
 * Joins the parts of a section. A heading begins a paragraph by itself, so the first part needs no command for that.
 */
function joinSectionBody(parts: readonly string[]): string {
  return parts.join("").replace(/^\.PP\n/, "");
}

/**
 * Formats a paragraph.
 *
 * @param text text that is already escaped for roff
 */
function formatParagraph(text: string): string {
  return `.PP\n${fillLines(text)}`;
}

/**
 * Returns a term with an indented explanation.
 *
 * @param term text that is already escaped for roff
 * @param explanation text that is already escaped for roff
 */
function formatDefinition(term: string, explanation: string): string {
  return `.TP\n${escapeControlLine(term)}\n${fillLines(explanation)}`;
}

/**
 * Formats an example block, which roff does not fill.
 *
 * @param lines unescaped text
 */
function formatExample(...lines: readonly string[]): string {
  return `.PP\n.RS 4\n.EX\n${lines.map((line) => `${escapeControlLine(escapeRoff(line))}\n`).join("")}.EE\n.RE\n`;
}

/** Indents parts that are already roff, such as those that belong to an explanation. */
function indent(...parts: readonly string[]): string {
  return parts.length === 0 ? "" : `.RS\n${parts.join("")}.RE\n`;
}

/**
 * Returns the start of a page. It disables hyphenation, since users type many of the words.
 *
 * @param date the date of the page's last change, such as 2026-11-30
 * @param source the program that the page documents
 */
function formatHeader(title: string, date: string, source: string): string {
  return `.TH "${escapeRoff(title)}" 1 "${date}" "${escapeRoff(source)}" "User Commands"\n.nh\n.ad l\n`;
}

/**
 * Formats text as in manual pages: options bold, placeholders in italics.
 */
class Highlighter {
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
   * @param text text from a subcommand's help; its line breaks are ignored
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
