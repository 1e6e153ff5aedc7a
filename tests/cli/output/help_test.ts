import assert from "node:assert/strict";
import { BACKENDS } from "../../../lib/backends/registry.ts";
import { formatManualPage } from "../../../lib/cli/commands/manual/mod.ts";
import type { Command } from "../../../lib/cli/options/command.ts";
import {
  formatBackendHelp,
  formatCommandHelp,
  formatOperands,
  splitParagraphs,
  wrapText,
} from "../../../lib/cli/output/help.ts";
import { findComments } from "../../support/comments.ts";

const STREAM = { isTerminal: () => false };

const command: Command = {
  name: "try",
  operands: [{ value: "WHAT", words: { one: "the first", "twenty-one": "another" } }, {
    value: "WHERE",
    optional: true,
  }],
  description: "Try\nthis.\n\nOr that.",
  options: {
    short: { short: "s", help: "short" },
    "a-name-that-is-long": { value: "VALUE", help: `${"word ".repeat(20)}end` },
    kind: { value: "KIND", words: { a: "the one", b: "the other" }, help: "which kind; only the manual says more" },
  },
  examples: [["ollie try one", "try"]],
};

Deno.test("the help lists the options and operands of the table", () => {
  assert.equal(
    formatCommandHelp(command, BACKENDS, STREAM),
    `Usage: ollie try [OPTIONS] WHAT [WHERE]

Examples:
  ollie try one
      try

Try this.

WHAT:
  one          the first
  twenty-one   another

Options:
  -s, --short              short
      --a-name-that-is-long VALUE
                           word word word word word word word word word word
                           word word word word word word word word word word end
      --kind KIND          which kind: a, b

More: ollie manual | ${Deno.build.os === "darwin" ? "mandoc -a" : "man -l -"}
`,
  );
});

Deno.test("the help of a BUS lists an address of each backend, and its default", () => {
  const help = formatCommandHelp({ ...command, operands: [{ value: "BUS", optional: true }] }, BACKENDS, STREAM);
  assert(help.includes("\nBUS (default: $OLLIE_BUS, or .): PATH, sqlite:FILE, unix:PATH, ws://HOST:PORT,\n"), help);
  assert(!help.includes("mem:"), "no other process can open such a bus");
});

Deno.test("the help of a BUS lists only the backends that the subcommand takes", () => {
  const operands = [{ value: "BUS", backends: ["directory", "redis"], optional: true } as const];
  const help = formatCommandHelp({ ...command, operands }, BACKENDS, STREAM);
  assert(help.includes("\nBUS (default: $OLLIE_BUS, or .): PATH, redis://HOST:PORT/KEY\n"), help);
});

Deno.test("the help and the manual list options under the headings of their groups", () => {
  const options = {
    common: { help: "do the usual" },
    rare: { heading: "Rare options", help: "do the unusual" },
    rarer: { help: "do the rest" },
  };
  const help = formatCommandHelp({ ...command, options }, BACKENDS, STREAM);
  assert.match(help, /\n\nOptions:\n +--common .*\n\nRare options:\n +--rare .*\n +--rarer .*\n\nMore/);
  const page = formatManualPage([{ ...command, options, summary: "try" }], "1.2.3");
  assert.match(page, /do the usual\n\.PP\n\\fBRare options:\\fR\n\.TP\n.*rare\\fR\ndo the unusual\n\.TP\n/);
});

Deno.test("the help explains each option, however many there are", () => {
  const options = Object.fromEntries(
    Array.from({ length: 50 }, (_, i) => [`option-${i}`, { value: "N", help: `try ${i}` }]),
  );
  const help = formatCommandHelp({ ...command, options }, BACKENDS, STREAM);
  for (let i = 0; i < 50; i++) assert.match(help, new RegExp(`^ +--option-${i} N +try ${i}$`, "m"));
});

Deno.test("the help of each backend shows its addresses, its options and examples", () => {
  for (const backend of BACKENDS) {
    const help = formatBackendHelp(backend, STREAM);
    for (const word of [...backend.addresses, "Examples:\n"]) assert(help.includes(word), word);
    for (const { flag } of Object.values(backend.options)) assert(help.includes(`      --${flag}`), flag);
    for (const line of help.split("\n")) assert(line.length <= 80, line);
    assert.deepEqual(backend.examples.flatMap(([command]) => findComments(command)), []);
  }
});

Deno.test("the usage line has optional parts in brackets", () => {
  assert.equal(formatOperands([]), "");
  assert.equal(formatOperands([{ value: "A" }]), "A");
  assert.equal(formatOperands([{ value: "A", optional: true }, { value: "B", optional: true }]), "[A [B]]");
  assert.equal(formatOperands([{ value: "A", words: {}, skippable: true }, { value: "B" }]), "[A] B");
});

Deno.test("the help breaks lines between words only", () => {
  assert.deepEqual(wrapText("  a bb\n\n ccc ", 4), ["a bb", "ccc"]);
  assert.deepEqual(wrapText("abcdef g", 3), ["abcdef", "g"]);
  assert.deepEqual(wrapText(" ", 3), []);
  assert.deepEqual(splitParagraphs("\na\nb\n \nc\n\n"), ["\na\nb", "c"]);
});
