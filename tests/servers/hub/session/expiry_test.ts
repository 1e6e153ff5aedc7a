/** An event that expires while the hub holds it for a slow client. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { Access } from "../../../../lib/servers/hub/mod.ts";
import { secondsLater } from "../../../support/clock.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { LocalClient, openHub } from "../local_client.ts";
import type { Heard } from "../raw_websocket.ts";
import { afterRead } from "./after_read.ts";

const ttlMs = 600_000;

Deno.test("a worker does not receive a job that expires while it waits for the socket", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await using hub = await openHub(bus);
  const client = new LocalClient(hub, Access.full());
  client.say("__work", { group: "g" }, { ref: 1 });
  await client.hear("__working");
  const resume = await client.stall();
  const { id } = await bus.publish("n", "expires", { ttlMs });
  await until("the claim", async () => (await bus.groups?.job("g", id))?.state === "running");
  await bus.publish("n", "stays");
  using _ = secondsLater(1000);
  resume();
  assert.equal((await client.hear("__job")).event.payload, "stays");
});

Deno.test("a page of history leaves out an event that expires after the hub has read it", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await using hub = await openHub(bus);
  await bus.publish("n", "stays");
  await bus.publish("n", "expires", { ttlMs });
  using stack = new DisposableStack();
  stack.use(afterRead(bus, () => stack.use(secondsLater(1000))));
  const client = new LocalClient(hub, Access.full());
  client.say("__history", { topic: "n" });
  assert.deepEqual((await client.hear("__page")).events.map(({ payload }: Heard) => payload), ["stays"]);
});
