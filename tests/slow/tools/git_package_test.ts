/** The committed `package.json`. tests/integration/packages/git_install_test.ts installs the package. */
import assert from "node:assert/strict";
import { formatManifest } from "../../../tools/release/git_package.ts";
import { ROOT } from "../../../tools/release/program.ts";

Deno.test("package.json is what deno task manifest writes", async () => {
  assert.equal(Deno.readTextFileSync(new URL("package.json", ROOT)), await formatManifest());
});
