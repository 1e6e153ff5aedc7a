/** The README and `llms.txt` name each page with the same words, and the commands of the pages can be pasted. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { findComments } from "../support/comments.ts";

/** Returns the titles and descriptions of the pages that a file lists, by their paths. */
function readEntries(path: string, entry: RegExp): Record<string, string> {
  const entries = Deno.readTextFileSync(path).matchAll(entry);
  return Object.fromEntries(Array.from(entries, ([, title, target, words]) => [target, `${title}: ${words}`]));
}

const TABLE_ROW = /^\| \[(.+)\]\((.+?)\) +\| (.+?) +\|$/gm;

Deno.test("the README's table has each page of the manual", () => {
  const listed = Object.keys(readEntries("README.md", TABLE_ROW));
  assert.deepEqual(listed.sort(), [...globSync("docs/**/*.md"), "examples/README.md"].sort());
});

Deno.test("llms.txt has the README and the entries of its table", () => {
  const { "README.md": readme, ...others } = readEntries("llms.txt", /^- \[(.+)\]\((.+?)\): (.+)\.$/gm);
  assert(readme !== undefined);
  assert.deepEqual(others, readEntries("README.md", TABLE_ROW));
});

Deno.test("each folder of examples/ is in its index, and has a test", () => {
  const names = globSync("examples/*/README.md").map((path) => path.split("/")[1]).sort();
  const listed = Object.keys(readEntries("examples/README.md", TABLE_ROW));
  assert.deepEqual(listed.sort(), names.map((name) => `${name}/README.md`).sort());
  const tests = globSync("*_test.ts", { cwd: "tests/integration/examples" });
  assert.deepEqual(names.filter((name) => !tests.includes(`${name.replaceAll("-", "_")}_test.ts`)), []);
});

Deno.test("shell blocks without a #! line have no comments", () => {
  const comments = globSync(["*.md", "{docs,tools}/**/*.md", "examples/*/README.md"]).flatMap((page) =>
    [...Deno.readTextFileSync(page).matchAll(/^ *```(?:sh|bash|zsh|shell)\b[^\n]*\n(?! *#!)(.*?)^ *```/gms)]
      .flatMap(([, code]) => findComments(code)).map((comment) => `${page}: ${comment}`)
  );
  assert.deepEqual(comments, []);
});
