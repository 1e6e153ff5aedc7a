/** serveNinep, with which a program serves a bus. */
import assert from "node:assert/strict";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { BusError } from "../../../mod.ts";
import { take } from "../../support/reading.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a bus is served at several addresses until the server closes", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/s`;
  await using bus = new MemoryBus();
  const serving = await serveNinep(bus, { listen: [`unix:${path}`, "tcp:0"] });
  assert.equal(serving.addresses[0], `unix:${path}`);
  assert.match(serving.addresses[1], /^tcp:127\.0\.0\.1:[1-9]\d*$/);
  assert.equal((Deno.statSync(path).mode ?? 0) & 0o777, 0o600);

  const [here, there] = await Promise.all(serving.addresses.map((address) => openRawBus(address)));
  const colors = here.subscribe("color");
  await colors.ready;
  await there.publish("color", Uint8Array.of(0, 255));
  const [{ payload }] = await take(colors, 1);
  assert.deepEqual([...payload], [0, 255]);

  await serving.close();
  await assert.rejects(colors.next(), BusError);
  // The client waits until the server is back.
  const publishing = there.publish("color", "red");
  const refused = assert.rejects(publishing, BusError);
  assert(!exists(path));
  await serving.close();
  await here[Symbol.asyncDispose]();
  await there[Symbol.asyncDispose]();
  await refused;
  // The bus is still open, since it belongs to the caller.
  assert.equal((await bus.publish("color", "red")).id, "2");
});

Deno.test("the server listens nowhere when one of its addresses fails", async () => {
  using directory = temporaryDirectory();
  await using bus = new MemoryBus();
  const unix = `unix:${directory.path}/s`;
  await assert.rejects(serveNinep(bus, { listen: [unix, unix] }), {
    name: "BusError",
    message: /another server listens there/,
  });
  assert(!exists(`${directory.path}/s`));
  await assert.rejects(serveNinep(bus, { listen: [unix, directory.path] }), {
    name: "BusError",
    message: /not a 9P address/,
  });
  await using _ = await serveNinep(bus, { listen: unix });
});

Deno.test("the server refuses connections beyond its limit, and logs that", async () => {
  const log: string[] = [];
  await using bus = new MemoryBus();
  await using serving = await serveNinep(bus, {
    listen: "tcp:0",
    maxConnections: 1,
    log: (message) => log.push(message),
  });
  await using first = await openRawBus(serving.addresses[0]);
  await first.publish("color", "red");
  await using second = await openRawBus(serving.addresses[0]);
  await assert.rejects(second.publish("color", "green"), BusError);
  assert.deepEqual(log, [
    "refused a connection: there are 1 connections, the maximum; for more, raise --max-connections",
  ]);
});

Deno.test("a server refuses an address that other machines can reach, unless it is anonymous", async () => {
  await using bus = new MemoryBus();
  await assert.rejects(serveNinep(bus, { listen: "tcp:0.0.0.0:0" }), { code: "invalid", message: /anonymous: true/ });
});

Deno.test("a server refuses the path of a socket that is too long, or has another file", async () => {
  using directory = temporaryDirectory();
  await using bus = new MemoryBus();
  const path = `${directory.path}/s`;
  await assert.rejects(serveNinep(bus, { listen: `unix:${path}${"s".repeat(110)}` }), /use a shorter path/);
  Deno.writeTextFileSync(path, "kept");
  await assert.rejects(serveNinep(bus, { listen: `unix:${path}` }), /another file is there/);
  assert.equal(Deno.readTextFileSync(path), "kept");
});
