/** Each file that the documentation links to exists, both in the repository and in an archive. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { findLinkedFiles } from "../../tools/release/contents.ts";
import { PACKAGED_DOCS } from "../../tools/release/linux_packages.ts";
import { ROOT } from "../../tools/release/program.ts";

Deno.test("the files that the documentation links to exist, and none is hidden", () => {
  const linked = [...findLinkedFiles("README.md")];
  assert(linked.includes("examples/chat/README.md"), "links of links are followed");
  for (const path of linked) {
    assert(Deno.statSync(new URL(path, ROOT)).isFile, path);
    assert.doesNotMatch(path, /^\./);
  }
});

Deno.test("an archive has each page, each file of the examples, and the files that the Linux packages install", () => {
  const linked = findLinkedFiles("README.md");
  const files = globSync(["docs/**/*.md", "examples/**/*", "examples/*/.npmrc"], {
    cwd: fileURLToPath(ROOT),
    // Running an example leaves these.
    exclude: (path) => /(^|\/)(node_modules|dist|__pycache__|package-lock\.json|[^/]*\.db(-\w+)?)$/.test(path),
  }).filter((path) => Deno.statSync(new URL(path, ROOT)).isFile);
  assert.deepEqual([...files, ...PACKAGED_DOCS].filter((path) => !linked.has(path)), []);
});
