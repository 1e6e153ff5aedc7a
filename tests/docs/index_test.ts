/** Checks of all pages: the index and `llms.txt` name them with the same words, and their links and commands work. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { findLinkedFiles } from "../../tools/release/contents.ts";
import { findComments } from "../support/comments.ts";

const ROOT = new URL("../../", import.meta.url);

/** The pages that a list in Markdown names, by their paths from the root of the project, and what it says of each. */
function readEntries(path: string): Record<string, string> {
  const text = Deno.readTextFileSync(new URL(path, ROOT));
  return Object.fromEntries(
    Array.from(text.matchAll(/^- \[(.+)\]\((.+?)\): (.+)$/gm), ([, title, target, words]) => [
      new URL(target, new URL(path, ROOT)).href.slice(ROOT.href.length),
      `${title}: ${words}`,
    ]),
  );
}

const index = readEntries("docs/README.md");

Deno.test("docs/README.md names every page of the documentation", () => {
  const pages = [...findLinkedFiles("README.md"), ...globSync("docs/**/*.md")].filter((path) =>
    /^docs\/.*\.md$/.test(path)
  );
  assert.deepEqual([...new Set(pages)].filter((path) => path !== "docs/README.md" && !(path in index)), []);
});

Deno.test("llms.txt has the README and the entries of docs/README.md", () => {
  const { "README.md": readme, ...others } = readEntries("llms.txt");
  assert(readme !== undefined);
  assert.deepEqual(others, index);
});

Deno.test("links to a part of a page lead to a heading", () => {
  const broken = [];
  for (const page of [...findLinkedFiles("README.md")].filter((path) => path.endsWith(".md"))) {
    const url = new URL(page, ROOT);
    for (const [, path, part] of Deno.readTextFileSync(url).matchAll(/\]\((?![a-z]+:)([^)#]*)#([^)]+)\)/g)) {
      const target = path === "" ? url : new URL(path, url);
      if (!listHeadings(Deno.readTextFileSync(target)).includes(part)) broken.push(`${page}: ${path}#${part}`);
    }
  }
  assert.deepEqual(broken, []);
});

Deno.test("shell blocks without a #! line have no comments", () => {
  const comments = globSync(["*.md", "{docs,tools}/**/*.md"]).flatMap((page) =>
    [...Deno.readTextFileSync(page).matchAll(/^ *```(?:sh|bash|zsh|shell)\b[^\n]*\n(?! *#!)(.*?)^ *```/gms)]
      .flatMap(([, code]) => findComments(code)).map((comment) => `${page}: ${comment}`)
  );
  assert.deepEqual(comments, []);
});

/** Returns the headings of a page, as links name them. */
function listHeadings(text: string): string[] {
  return Array.from(
    text.replace(/^```.*?^```/gms, "").matchAll(/^#+ (.+)$/gm),
    ([, heading]) => heading.toLowerCase().replace(/[^\w\- ]/g, "").replaceAll(" ", "-"),
  );
}
