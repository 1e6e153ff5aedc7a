/** `ollie work` at a hub, which restarts while a command runs. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { checkAlone, startWork } from "../../../../cli/commands/working.ts";
import { HubProcess } from "../../../../servers/hub/hub_process.ts";
import { ollie } from "../../../../support/ollie.ts";
import { freePort } from "../../../../support/ports.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("after a restart of the hub, the next attempt waits for a command that takes its time over SIGTERM", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.publish("color", "red");
  const listen = `127.0.0.1:${await freePort()}`;
  const script = `${checkAlone(`${path}/lock`)}; trap 'sleep 3; echo stopped; exit 1' TERM; echo begun; sleep 1000`;
  await using first = await HubProcess.start("--listen", listen, path);
  await using running = await startWork(`ws://${listen}`, ["-j", "2", "--backoff", "1ms"], script);
  assert.deepEqual(await running.stdout.take(2), ["alone", "begun"]);
  await first[Symbol.asyncDispose]();
  await using _second = await HubProcess.start("--listen", listen, path);
  assert.deepEqual(await running.stdout.take(2), ["stopped", "alone"]);
});

Deno.test("a command gets the address of a hub without the token that the worker has in OLLIE_BUS", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(`${path}/bus`);
  await bus.publish("color", "red");
  Deno.writeTextFileSync(`${path}/tokens`, "s3cret ann all\n", { mode: 0o600 });
  await using hub = await HubProcess.start("--tokens", `${path}/tokens`, `${path}/bus`);
  const env = { OLLIE_BUS: `ws://:s3cret@127.0.0.1:${hub.port}` };
  const { code, stdout, stderr } = await ollie(["work", "-g", "g", "--drain", "--", "env"], { env });
  assert.equal(code, 0, stderr);
  assert.deepEqual(stdout.match(/^OLLIE_BUS=.*/gm), [`OLLIE_BUS=ws://127.0.0.1:${hub.port}/`]);
  assert(!stdout.includes("s3cret"));
});
