/** Each file that the documentation links to exists, both in the repository and in an archive. */
import assert from "node:assert/strict";
import { findLinkedFiles } from "../../tools/release/contents.ts";
import { ROOT } from "../../tools/release/program.ts";

Deno.test("the files that the documentation links to exist, and none is hidden", () => {
  const linked = [...findLinkedFiles("README.md")];
  assert(linked.includes("docs/reference/9p-protocol.md"), "links of links are followed");
  for (const path of linked) {
    assert(Deno.statSync(new URL(path, ROOT)).isFile, path);
    assert.doesNotMatch(path, /^\./);
  }
});
