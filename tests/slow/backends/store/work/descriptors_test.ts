/** The first worker of a process that has almost no file descriptors left. */
import assert from "node:assert/strict";
import { shell } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

const PROGRAM = `
  import { DirectoryBus } from "${import.meta.resolve("../../../../../lib/backends/mod.ts")}";
  // Otherwise Deno prepares for signals later, which needs descriptors.
  Deno.addSignalListener("SIGUSR2", () => {});
  const bus = new DirectoryBus("bus");
  await bus.subscribe("a").ready;
  await bus.publish("a", "x");
  await bus.summary();
  const files = [];
  try {
    for (;;) files.push(Deno.openSync("/dev/null"));
  } catch {}
  for (const file of files.splice(0, 6)) file.close();
  await bus.work("g").ready.catch(() => {});
  for (const file of files) file.close();
  console.log((await bus.work("g").next()).value.text());
  Deno.exit();`;

Deno.test("a worker starts after an earlier one has found too few file descriptors", async () => {
  using directory = temporaryDirectory();
  const script = `ulimit -n 100; '${Deno.execPath()}' run --allow-all -`;
  const { stdout, stderr } = await shell(script, { stdin: PROGRAM, cwd: directory.path });
  assert.equal(stdout, "x\n", stderr);
});
