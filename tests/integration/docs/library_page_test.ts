/** The program of docs/library.md, with each example that continues it, has valid types and prints what the page says. */
import assert from "node:assert/strict";
import { createProjectDirectory, parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { succeed } from "../packages/npm_project.ts";

const LAST_LINE = "await bus.close();\n";

Deno.test("the examples of docs/library.md make one program that prints what the page says", async () => {
  const examples = parseExamples("docs/library.md").filter(({ prints }) => prints !== undefined);
  const [first, ...others] = examples.map(({ code }) => code);
  assert(first.endsWith(LAST_LINE));
  using directory = temporaryDirectory();
  const home = createProjectDirectory(directory.path);
  Deno.writeTextFileSync(`${home}/shop.ts`, [first.replace(LAST_LINE, ""), ...others, LAST_LINE].join(""));
  const command = `'${Deno.execPath()}' run --quiet --check -A --config '${Deno.cwd()}/deno.json' shop.ts`;
  assert.equal(await succeed(home, command), examples.map(({ prints }) => prints).join(""));
});
