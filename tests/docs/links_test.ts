/** Each link in a page, and each mention of a page in an error, a help text or a comment, leads to its target. */
import assert from "node:assert/strict";
import { existsSync, globSync } from "node:fs";
import { dirname, join } from "node:path";

/** A link in Markdown within the project: its path and its anchor. */
const LINK = /\]\((?![a-z]+:)([^)#]*)(?:#([^)]+))?\)/g;

/** A path of the manual or of an example in any text, and its anchor. One that follows a slash is part of a URL. */
const MENTION = /(?<![\w/.-])((?:docs|examples)\/[\w/@.-]*\w(?![\w/.]*[*$]))(?:#([\w-]+))?/g;

/** The files of the project that contain text. */
const FILES = globSync(["*", "{.ci,.github,docs,examples,lib,tests,tools}/**"], {
  exclude: (path) => /\bnode_modules$|^examples\/.*\/dist$|\.(gz|png)$/.test(path),
}).filter((path) => Deno.statSync(path).isFile);

/** Returns the headings of a page, as links name them. */
function listAnchors(path: string): string[] {
  return Array.from(
    Deno.readTextFileSync(path).replace(/^```.*?^```/gms, "").matchAll(/^#+ (.+)$/gm),
    ([, heading]) => heading.toLowerCase().replace(/[^\w\- ]/g, "").replaceAll(" ", "-"),
  );
}

/** Returns the references of some files whose target, or the heading in it, does not exist. */
function findBroken(files: string[], reference: RegExp, resolve: (path: string, file: string) => string): string[] {
  const references = files.flatMap((file) =>
    Array.from(Deno.readTextFileSync(file).matchAll(reference), ([text, path, anchor]) => {
      return { source: `${file}: ${text}`, target: resolve(path, file), anchor };
    })
  );
  assert(references.length > 50, "the pattern finds the references");
  return references
    .filter(({ target, anchor }) =>
      !existsSync(target) || anchor !== undefined && !listAnchors(target).includes(anchor)
    )
    .map(({ source }) => source);
}

Deno.test("each link in a page leads to a file, and to a heading in it", () => {
  const pages = FILES.filter((path) => path.endsWith(".md") || path === "llms.txt");
  assert.deepEqual(findBroken(pages, LINK, (path, page) => path === "" ? page : join(dirname(page), path)), []);
});

Deno.test("each page or example that a file mentions exists, and has that heading", () => {
  assert.deepEqual(findBroken(FILES, MENTION, (path) => path), []);
});
