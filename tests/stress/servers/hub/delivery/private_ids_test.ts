/** A client with restricted rights resumes after its hub is killed. */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus } from "../../../../../lib/backends/mod.ts";
import { HubProcess } from "../../../../servers/hub/hub_process.ts";
import { within } from "../../../../support/deadline.ts";
import { freePort } from "../../../../support/ports.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

const TOKENS = "reads-x carol sub=x\nreads-all alice all\nis-bob bob sub=x\n";

Deno.test("a client without an event resumes at the next hub, and receives each event once", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await bus.publish("x", "old");
  await bus.publish("direct:bob", "old");
  const port = await freePort();
  Deno.writeTextFileSync(`${directory.path}/tokens`, TOKENS);
  const args = ["--tokens", `${directory.path}/tokens`, "--listen", `127.0.0.1:${port}`, `${directory.path}/bus`];
  let hub = await HubProcess.start(...args);
  await using client = new HubBus(`ws://:reads-x@127.0.0.1:${port}`);
  await using events = client.subscribe("x");
  await events.ready;
  const next = async () => (await within(events.next(), "an event")).value?.text();
  for (const round of ["1", "2"]) {
    hub.running.signal("SIGKILL");
    await hub[Symbol.asyncDispose]();
    await bus.publish("direct:bob", `while away ${round}`);
    await bus.publish("x", `while away ${round}`);
    hub = await HubProcess.start(...args);
    assert.equal(await next(), `while away ${round}`);
    await bus.publish("x", `there ${round}`);
    assert.equal(await next(), `there ${round}`);
  }
  await hub[Symbol.asyncDispose]();
});
