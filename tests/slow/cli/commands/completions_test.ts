/** `ollie completions` without a shell. `tests/integration/cli/completions_test.ts` completes in real ones. */
import assert from "node:assert/strict";
import { callOllie } from "../../../support/shared_process.ts";

Deno.test("ollie completions prints a script with the subcommands for each shell", async () => {
  for (const shell of ["bash", "zsh", "fish"]) {
    const { code, stdout, stderr } = await callOllie(["completions", shell]);
    assert.deepEqual([code, stderr], [0, ""]);
    assert.match(stdout, /serve9p/);
  }
});
