/** Deployments on NATS. */
import assert from "node:assert/strict";
import { wrapBus } from "../../../../lib/backends/mod.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { testDeployments } from "../../../slow/backends/store/work/deployments.ts";
import { captureConsole } from "../../../support/console.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";

const openStream = (server: NatsServer) => new NatsBus(server.url(), { stream: "EVENTS" });

testDeployments("NATS", async (stack) => {
  const server = stack.use(await NatsServer.start({ jetStream: true }));
  return () => Promise.resolve(wrapBus(openStream(server)));
});

Deno.test("a worker on NATS logs its new filter", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = openStream(server);
  await bus.ping();
  using log = captureConsole("error");
  for (const filter of ["a", "b", "a"]) await bus.work("g", filter).ready;
  assert.match(log.messages.join("\n"), /^ollie: the group g now also handles "b", beginning with .*$/);
});

Deno.test("a new filter begins where the last worker stopped, also after a restart of the server", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  using _notices = captureConsole("error");
  {
    await using bus = openStream(server);
    const old = await awaitReady(bus.work("g", "a"));
    await bus.publish("b", "passed");
    await old.return();
    await bus.publish("b", "missed");
  }
  await server.kill();
  await server.restart();
  await using bus = openStream(server);
  await using jobs = await awaitReady(bus.work("g", ["a", "b"]));
  await bus.publish("b", "new");
  assert.equal((await takeJob(jobs)).text(), "missed");
});

Deno.test("NATS refuses a limit per id", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = openStream(server);
  assert.throws(() => bus.work("g", "a:*", { limitPerId: 3 }), { code: "unsupported" });
  assert.throws(() => bus.work("g", "a:*", { coalesce: true }), { code: "unsupported" });
});
