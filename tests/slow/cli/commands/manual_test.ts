/** The manual page, as the programs that check and show manual pages read it. */
import assert from "node:assert/strict";
import { BACKENDS, listSchemes } from "../../../../lib/backends/registry.ts";
import { ollie, subcommandNames } from "../../../support/ollie.ts";
import { callOllie } from "../../../support/shared_process.ts";

Deno.test("the manual page describes every subcommand and option", async () => {
  const { stdout: page } = await ollie(["manual"]);
  for (
    const heading of [
      "NAME",
      "SYNOPSIS",
      "DESCRIPTION",
      "SUBCOMMANDS",
      "TOPICS AND FILTERS",
      "SIZES, DURATIONS AND TIMES",
      "ADDRESSES",
      "EXIT STATUS",
      "ENVIRONMENT",
      "FILES",
      "EXAMPLES",
      "SEE ALSO",
    ]
  ) assert(page.includes(`\n.SH "${heading}"\n`), heading);
  for (const prefix of BACKENDS.flatMap(listSchemes)) assert(page.includes(prefix), prefix);
  for (const name of await subcommandNames()) {
    assert(page.includes(`\n.SS "${name}: `), name);
    const { stdout: help } = await callOllie([name, "--help"]);
    for (const [, option] of help.matchAll(/^ {2}(?:-.,| {3}) --(\S+)/gm)) {
      const spelt = `\\-\\-${option.replaceAll("-", "\\-")}\\fR`;
      assert(option === "help" || page.includes(spelt), `${name} --${option}`);
    }
  }
  for (const line of page.split("\n")) assert(line.length <= 80 || line.startsWith("."), line);
});

Deno.test("the examples of the manual page have no comments", async () => {
  const { stdout: page } = await callOllie(["manual"]);
  for (const example of page.match(/^\.EX$.*?^\.EE$/gms) ?? assert.fail()) assert.doesNotMatch(example, /\s#/);
});
