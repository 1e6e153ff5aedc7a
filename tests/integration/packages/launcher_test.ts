/** The command of the npm package, where Node stays the parent of the executable. */
import assert from "node:assert/strict";
import { within } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { node } from "../runtimes.ts";

Deno.test("the launcher passes SIGUSR1 on, and opens no debugger", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const name = `@ollie/linux-${Deno.build.arch === "x86_64" ? "x64" : "arm64"}`;
  Deno.mkdirSync(`${path}/node_modules/${name}`, { recursive: true });
  Deno.symlinkSync("/bin/cat", `${path}/node_modules/${name}/ollie`);
  Deno.writeTextFileSync(`${path}/package.json`, JSON.stringify({ optionalDependencies: { [name]: "*" } }));
  Deno.copyFileSync(new URL("../../../tools/release/npm/ollie.cjs", import.meta.url), `${path}/ollie.cjs`);
  const script = `delete process.execve; require("${path}/ollie.cjs"); console.log("started")`;
  await using running = new Running([node, "-e", script]);
  assert.equal(await running.stdout.next(), "started");
  running.signal("SIGUSR1");
  assert.equal((await within(running.status, "its end")).signal, "SIGUSR1");
  assert.deepEqual(await running.stderr.rest(), []);
});
