/** The sessions and wills that a SQLite bus stores. A directory has the same tables. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { recordSteps } from "../../support/disk_steps.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { DURABLE, PacketClient } from "./packet_client.ts";
import { serveDirectory, serveMemory } from "./served_directory.ts";
import { testStoredSessions } from "./stored_sessions_suite.ts";

testStoredSessions("SQLite", (resources) => openRawBus(`sqlite:${resources.use(temporaryDirectory()).path}/bus.db`));

Deno.test("a server saves the progress of a session without a sync, and writes nothing while idle", async () => {
  await using served = await serveDirectory();
  using client = await PacketClient.connect(served.url, DURABLE);
  await client.subscribe("a", { qos: 1 });
  await using publisher = new DirectoryBus(served.path);
  await publisher.publish("a", "");
  const { messageId } = await client.next("publish");
  const record = (action: () => unknown) => recordSteps(served.path, action);
  const waitForTicks = () => new Promise((resolve) => setTimeout(resolve, 1100));
  const steps = await record(async () => {
    await client.send({ cmd: "puback", messageId, reasonCode: 0 });
    await client.ping();
    await waitForTicks();
  });
  assert.deepEqual(steps.filter((step) => step.includes("sync")), []);
  await until("a second without a write", async () => (await record(waitForTicks)).length === 0);
});

Deno.test("the CONNACK says if the bus cannot store a session", async () => {
  for (const [serve, reason] of [[serveMemory, /ends when the server stops/], [serveDirectory, /^$/]] as const) {
    await using served = await serve();
    using client = await PacketClient.connect(served.url, DURABLE);
    assert.match(client.connackReason ?? "", reason);
  }
});
