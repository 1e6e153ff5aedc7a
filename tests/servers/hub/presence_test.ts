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
  // A further change does not report the lost topic again.
  await hub.changeAccess(ann, new Access({ name: "anna", subscribe: ["garden", "it"] }));
  assert.deepEqual((await ann.settle()).map(({ payload }) => payload.topic), ["garden"]);
});

Deno.test("each connection without a name is a member of its own", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const clients = [new LocalClient(hub, Access.full()), new LocalClient(hub, Access.full())];
  for (const client of clients) client.say("__enter", { topic: "garden" });
  assert.deepEqual(listNames((await clients[0].hear("__presence")).members), ["", ""]);
});

Deno.test("a client receives each change of a topic once, and the members again when it enters again", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const [ann, bob, bobsPhone] = ["ann", "bob", "bob"].map((name) => new LocalClient(hub, Access.full({ name })));
  /** Returns Ann's next reports, each as its topic and the names that are members, have joined (+) or have left (-). */
  async function hearReports(count: number): Promise<string[]> {
    const reports = [];
    while (reports.length < count) {
      const { topic, members = [], joined = [], left = [] } = await ann.hear("__presence");
      const changes = [...listNames(joined).map((name) => `+${name}`), ...listNames(left).map((name) => `-${name}`)];
      reports.push([topic, ...listNames(members).sort(), ...changes].join(" "));
    }
    return reports.sort();
  }
  for (const topic of "abc") bob.say("__enter", { topic });
  bobsPhone.say("__enter", { topic: "a" });
  await Promise.all([bob.settle(), bobsPhone.settle()]);
  for (const topic of "abc") ann.say("__enter", { topic });
  assert.deepEqual(await hearReports(3), ["a ann bob", "b ann bob", "c ann bob"]);
  bob.say("__exit", { topic: "a" });
  await bob.settle();
  ann.say("__enter", { topic: "b" });
  assert.deepEqual(await hearReports(1), ["b ann bob"]);
  bobsPhone.say("__exit", { topic: "a" });
  assert.deepEqual(await hearReports(1), ["a -bob"]);
  hub.removeConnection(bob);
  bobsPhone.say("__enter", { topic: "a" });
  assert.deepEqual(await hearReports(3), ["a +bob", "b -bob", "c -bob"]);
});
