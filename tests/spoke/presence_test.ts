/** The members of a topic, as a `Spoke` reports them. */
import assert from "node:assert/strict";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { Spoke, type SpokePresence } from "../../lib/spoke/mod.ts";
import { MemoryBus } from "../../lib/backends/mod.ts";
import { until } from "../support/deadline.ts";
import { startChatHub, TOKENS } from "./chat_hub.ts";

/** Enters a topic, and records its events. */
async function enter(spoke: Spoke, topic = "chat:garden") {
  const room = spoke.presence(topic);
  const log: string[] = [];
  room.addEventListener("join", ({ detail }) => log.push(`+${detail.name}`));
  room.addEventListener("leave", ({ detail }) => log.push(`-${detail.name}`));
  room.addEventListener("error", ({ detail }) => log.push(detail.code));
  await room.ready;
  return { room, log };
}

async function waitForMembers(room: SpokePresence, names: string): Promise<void> {
  await until(`the members "${names}"`, () => room.members.map(({ name }) => name).sort().join() === names);
}

for (const kind of ["two connections", "one Spoke"]) {
  Deno.test(`a user that enters twice with ${kind} is one member until both have left`, async () => {
    await using hub = await startChatHub(new MemoryBus());
    const ana = await enter(hub.connect("ana"));
    const [first, second] = [hub.connect("bob"), hub.connect("bob")];
    const tabs = await Promise.all([enter(kind === "one Spoke" ? second : first), enter(second)]);
    await waitForMembers(tabs[1].room, "ana,bob");
    tabs[0].room.close();
    await enter(hub.connect("cat"));
    await waitForMembers(ana.room, "ana,bob,cat");
    await second.close();
    await waitForMembers(ana.room, "ana,cat");
    assert.deepEqual(ana.log, ["+bob", "+cat", "-bob"]);
  });
}

Deno.test("a token reveals nothing about a topic that it may not read", async () => {
  await using hub = await startChatHub(new MemoryBus());
  const bob = hub.connect("bob");
  const garden = await enter(bob);
  await enter(hub.connect("ana"), "chat:secret-hr");
  await assert.rejects(enter(bob, "chat:secret-hr"), { code: "forbidden" });
  await assert.rejects(enter(hub.connect("ana"), "direct:bob"), { code: "forbidden" });
  await assert.rejects(enter(hub.connect("cat"), "chat:*"), /without a wildcard/);
  for (const path of ["/connections", "/metrics", "/access"]) {
    assert.doesNotMatch(await (await hub.get("bob", path)).text(), /secret|\bana\b|"clients"/);
  }
  assert.deepEqual(garden.log, []);
});

Deno.test("the members are right again after a restart of the hub", async () => {
  await using hub = await startChatHub(new MemoryBus());
  const bob = await enter(hub.connect("bob"));
  const ana = await enter(hub.connect("ana"));
  await hub.stop();
  bob.room.close();
  await hub.restart();
  await enter(hub.connect("cat"));
  await waitForMembers(ana.room, "ana,cat");
  assert.deepEqual(ana.log, ["-bob", "+cat"]);
});

Deno.test("a presence ends when the operator takes its right away", async () => {
  await using hub = await startChatHub(new MemoryBus());
  const bob = await enter(hub.connect("bob"));
  const ana = await enter(hub.connect("ana"));
  await hub.changeTokens(TOKENS.replace("chat:garden", "chat:other"));
  await waitForMembers(ana.room, "ana");
  await waitForMembers(bob.room, "");
  assert.deepEqual(bob.log, ["+ana", "forbidden"]);
});

Deno.test("each connection without a token is a member of its own", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using first = new Spoke(hub.url.replace("http", "ws"));
  await using second = new Spoke(first.url);
  await enter(first, "chat:Living Room");
  const { room } = await enter(second, "chat:Living Room");
  assert.equal(new Set(room.members.map(({ id }) => id)).size, 2);
});
