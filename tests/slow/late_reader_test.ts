/** A reader that comes late to a server without a directory. */
import assert from "node:assert/strict";
import { hub, ninep } from "../../lib/conformance/backend.ts";
import { HubBus, MemoryBus } from "../../lib/backends/mod.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { Switchboard } from "../servers/hub/switchboard.ts";
import { within } from "../support/deadline.ts";
import { OLLIE, Running, startServer, succeed } from "../support/ollie.ts";
import { REJECT_ON_LOSS, takeTexts } from "../support/reading.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("a late reader of `ollie serve9p` without a directory gets the state, then the changes", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`);
  await using _server = running;
  for (const state of ["off", "on"]) await succeed("pub", "--retain", "-d", state, address, "lamp");
  await succeed("pub", "-d", "toggle", address, "lamp");
  await using reader = new Running([...OLLIE, "9p", "-a", address, "rdwrs", "event"]);
  await reader.write("lamp replay=retained\n");
  await reader.closeInput();
  assert.equal(await reader.stdout.next(), "lamp on");
  await succeed("pub", "-d", "flicker", address, "lamp");
  await succeed("pub", "--retain", "-d", "off", address, "lamp");
  assert.deepEqual(await reader.stdout.take(2), ["lamp flicker", "lamp off"]);
});

for (const [name, access] of Object.entries({ "a hub": hub, "a 9P server": ninep })) {
  for (const isChained of [false, true]) {
    const where = isChained ? `${name} in front of a hub` : name;
    Deno.test(`a reader of retained events at ${where} on mem: learns of a lost connection`, async () => {
      await using memory = new MemoryBus();
      await memory.publish("lamp", "on", { headers: { retain: "true" } });
      await using upstream = await serveHub(memory, { port: 0 });
      await using remote = new HubBus(upstream.url.replace("http", "ws"));
      const server = await access.serve(isChained ? remote : memory, 0);
      await using _server = { [Symbol.asyncDispose]: async () => void await server.close() };
      await using network = new Switchboard(server.port);
      await using client = access.connect(memory, network.port);
      const events = client.subscribe("lamp", { ...REJECT_ON_LOSS, from: "retained" });
      assert.deepEqual(await takeTexts(events, 1), ["on"]);
      await memory.publish("lamp", "flicker");
      assert.deepEqual(await takeTexts(events, 1), ["flicker"]);
      network.disconnect();
      await assert.rejects(within(events.next(), "the error"), /events may have been missed/);
    });
  }
}
