/** A Spoke over Iroh, in one process with its hub. */
import assert from "node:assert/strict";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { irohTransport, serveIroh } from "../../../lib/servers/iroh/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { checkBasicProtocol } from "../../servers/hub/basic_client.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a Spoke over Iroh follows the last event of each topic", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(directory.path);
  await bus.publish("light.north", "red");
  await using hub = await serveHub(bus, { port: 0 });
  await using iroh = await serveIroh(hub, { hostname: "127.0.0.1" });
  await using spoke = new Spoke(irohTransport(iroh.address));
  const lights = spoke.state<string>("light.>");
  await lights.ready;
  assert.equal(lights.get("light.north")?.detail, "red");
  await lights.close();
});

Deno.test("a Spoke over Iroh reports that the hub has closed its connection", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  const iroh = await serveIroh(hub, { hostname: "127.0.0.1" });
  await using spoke = new Spoke(irohTransport(iroh.address));
  await spoke.ready;
  const disconnected = new Promise<string>((resolve) => {
    spoke.addEventListener("__disconnected", ({ detail }) => resolve(detail.reason));
  });
  await iroh.close();
  assert.match(await within(disconnected, "__disconnected"), /the connection ended/);
  await spoke.close();
});

Deno.test("a hub serves a basic client over Iroh", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  await using iroh = await serveIroh(hub, { hostname: "127.0.0.1" });
  const socket = await irohTransport(iroh.address).connect();
  await within(new Promise((resolve) => socket.addEventListener("open", resolve)), "the handshake");
  await checkBasicProtocol(socket, (text) => socket.send(text));
  socket.close();
  await within(new Promise((resolve) => socket.addEventListener("close", resolve)), "the end of the connection");
});
