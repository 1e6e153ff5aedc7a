/** Workers and operators at a hub on a directory, and a worker whose network is cut. */
import assert from "node:assert/strict";
import { parseHubAddress } from "../../../lib/backends/hub/address.ts";
import { DEFAULT_TIMING } from "../../../lib/backends/hub/hub_client.ts";
import { createUrlTransport } from "../../../lib/backends/hub/transport.ts";
import { isLost } from "../../../lib/core/work/job.ts";
import { sleep } from "../../../lib/platform/async/timers.ts";
import { IDLE_TIMEOUT_MS } from "../../../lib/servers/http/transports/transport.ts";
import { HubBus, MemoryBus } from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { testRemoteWork } from "../../servers/hub/remote_work.ts";
import { Switchboard } from "../../servers/hub/switchboard.ts";
import { takeJob } from "../../support/reading.ts";

testRemoteWork({
  name: "a hub",
  async serve(bus) {
    // The output of a job takes many such messages.
    const hub = await serveHub(bus, { port: 0, dashboard: false, maxMessageBytes: 8192 });
    return { port: Number(new URL(hub.url).port), close: () => hub.close() };
  },
  connect: (port) => new HubBus(`ws://127.0.0.1:${port}`),
});

Deno.test("a worker whose network is cut aborts its job while the hub still keeps it", async () => {
  assert.equal(IDLE_TIMEOUT_MS, 2 * DEFAULT_TIMING.idleMs, "a worker infers from its own time how long the hub waits");
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using network = new Switchboard(Number(new URL(hub.url).port));
  const transport = createUrlTransport(parseHubAddress(`ws://127.0.0.1:${network.port}`));
  await using client = new HubBus({ ...transport, idleMs: 500 });
  await using jobs = client.work("g", ">", { backoffMs: [1, 1] });
  await jobs.ready;
  await bus.publish("a", "x");
  const job = await takeJob(jobs);
  network.cut();
  // Count timers instead of time, since a slow machine delays the worker's timers, too.
  for (let waitedMs = 0; waitedMs < DEFAULT_TIMING.pongMs / 2 && !isLost(job); waitedMs += 10) await sleep(10);
  assert(isLost(job), "the worker waits for a pong in proportion to its idle time");
  assert.equal((await bus.groups.job("g", job.id))?.state, "running");
  network.disconnect();
  const again = await takeJob(jobs);
  assert.deepEqual([again.id, again.attempt], [job.id, 2]);
});

Deno.test("a worker reports an unknown outcome when its connection closes before the hub confirms", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using network = new Switchboard(Number(new URL(hub.url).port));
  await using client = new HubBus(`ws://127.0.0.1:${network.port}`);
  await using jobs = client.work("g", ">");
  await jobs.ready;
  await bus.publish("a", "x");
  const job = await takeJob(jobs);
  network.cut();
  const acknowledged = job.ack();
  network.disconnect();
  await assert.rejects(acknowledged, { code: "unknown-outcome" });
});
