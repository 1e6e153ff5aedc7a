/** The cluster of examples/cluster under one fault of each kind. `deno task chaos` is the long run. */
import assert from "node:assert/strict";

Deno.test("the example cluster loses no event or job under kills, pauses, partitions and a loss of quorum", async () => {
  const args = ["run", "--allow-all", "tools/chaos/main.ts", "--minutes", "0"];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  const report = new TextDecoder().decode(stdout);
  assert(success, report + new TextDecoder().decode(stderr));
  // A parallel run of tests hides the console of those that pass.
  Deno.stdout.writeSync(stdout);
});
