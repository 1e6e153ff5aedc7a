/** The members that a client sees, and is seen as, when its permissions change. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { Access } from "../../../lib/servers/hub/mod.ts";
import { LocalClient, openHub } from "./local_client.ts";
import type { Heard } from "./raw_websocket.ts";

const listNames = (members: Heard[]) => members.map(({ name }) => name);

Deno.test("a client is a member only of the topics that it may subscribe to, under its present name", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const ann = new LocalClient(hub, new Access({ name: "ann", subscribe: ["garden", "hr"] }));
  for (const topic of ["garden", "hr", "it"]) ann.say("__enter", { topic });
  const { code, topic } = await ann.hear("__error");
  assert.deepEqual([code, topic], ["forbidden", "it"]);
  const bob = new LocalClient(hub, Access.full({ name: "bob" }));
  for (const topic of ["garden", "hr"]) {
    bob.say("__enter", { topic });
    assert.deepEqual(listNames((await bob.hear("__presence")).members), ["ann", "bob"]);
  }

  await hub.changeAccess(ann, new Access({ name: "anna", subscribe: ["garden"] }));
  assert.equal((await ann.hear("__error")).topic, "hr");
  const reports = [await bob.hear("__presence"), await bob.hear("__presence")];
  assert.deepEqual(reports.map(({ topic, joined, left }) => [topic, listNames(joined), listNames(left)]), [
    ["garden", ["anna"], ["ann"]],
    ["hr", [], ["ann"]],
  ]);
  assert.deepEqual((await ann.settle()).map(({ payload }) => payload.topic), ["garden"]);
});

Deno.test("each connection without a name is a member of its own", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const clients = [new LocalClient(hub, Access.full()), new LocalClient(hub, Access.full())];
  for (const client of clients) client.say("__enter", { topic: "garden" });
  assert.deepEqual(listNames((await clients[0].hear("__presence")).members), ["", ""]);
});
