/** `ollie jobs wait` and `ollie jobs -e` on NATS. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import {
  checkDiscardedJobs,
  checkFilteredWait,
  checkGroupWait,
  checkJobFilters,
  runAction,
} from "../../../cli/commands/jobs_wait.ts";
import { until } from "../../../support/deadline.ts";
import { awaitReady } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import "../../../../lib/backends/nats/mod.ts";

Deno.test("on NATS, ollie jobs wait reports whether all jobs of a group have succeeded", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkGroupWait(server.url());
});

Deno.test("on NATS, ollie jobs wait fails for a cancelled or expired job until a drop", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkDiscardedJobs(server.url());
});

Deno.test("on NATS, ollie jobs -e narrows the jobs of an action", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkJobFilters(server.url());
});

Deno.test("on NATS, ollie jobs wait -e ends with its own jobs", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkFilteredWait(server.url());
});

Deno.test("on NATS, ollie jobs wait refuses an id, also through a hub", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = await openRawBus(server.url());
  await using hub = await serveHub(bus, { port: 0 });
  await (await awaitReady(bus.work("g", "row"))).return();
  assert.equal((await runAction("wait", hub.url)).code, 0);
  const { id } = await bus.publish("row", "");
  for (const address of [server.url(), hub.url]) {
    const { code, stderr } = await runAction("wait", address, id);
    assert.equal(code, 1);
    assert.match(stderr, /cannot wait for a job by its id: NATS does not record/);
  }
});

Deno.test("on NATS, a group counts a due event that has yet to reach the stream", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  await (await awaitReady(bus.work("g", "row"))).return();
  await bus.publish("other", "", { due: "2200-01-01T00:00:00Z" });
  const subject = `_ollie.later.EVENTS.due.event.${new URL(server.url()).pathname.slice(1) || "ollie"}.row`;
  await server.administer(async (manager) => {
    await manager.streams.update("EVENTS", { sources: [] });
    await until(
      "the end of the source",
      async () => (await manager.consumers.list("EVENTS-later").next()).length === 0,
    );
    await manager.jetstream().publish(subject);
  });
  assert.equal((await bus.groups.list())[0].overdue, 1);
});
