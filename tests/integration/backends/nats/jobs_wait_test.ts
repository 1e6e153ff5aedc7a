/** `ollie jobs wait` and `ollie jobs -e` on NATS. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { checkDiscardedJobs, checkGroupWait, checkJobFilters, runAction } from "../../../cli/commands/jobs_wait.ts";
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
