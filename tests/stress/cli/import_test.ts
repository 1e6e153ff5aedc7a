/** `ollie pub --json` with many events, as when a backup is restored. */
import assert from "node:assert/strict";
import { readPayloads } from "../../backends/directory/bus_files.ts";
import { shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("an import that runs again skips a thousand stored events, and adds the rest", async () => {
  using directory = temporaryDirectory();
  const [source, target] = [`${directory.path}/source`, `${directory.path}/target`];
  const copy = `ollie events -f json ${source} | ollie pub --json ${target}`;
  await shell(`seq 1000 | ollie pub -l ${source} n && ${copy} && ollie pub -d last ${source} n && ${copy}`);
  assert.equal(readPayloads(target).length, 1001);
  assert.deepEqual(readPayloads(target), readPayloads(source));
});
