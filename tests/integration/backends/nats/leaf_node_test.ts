/** A bus whose stream lies beyond the link of a leaf node. The link closes at any message over `max_payload`. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { until } from "../../../support/deadline.ts";
import { freePort } from "../../../support/ports.ts";
import { takeJob } from "../../../support/reading.ts";
import { OldBus, read, readAfter } from "./move/moving.ts";
import { NatsServer } from "./nats_server.ts";

const MAX_PAYLOAD = 20_000;

/** Returns a payload that fits `max_payload`, but not in base64. */
const large = (text: string) => text.repeat(0.9 * MAX_PAYLOAD);

/** Registers a test with the address of a bus at a leaf node, whose link must stay open. */
function testLeaf(name: string, run: (address: string) => Promise<void>): void {
  Deno.test(name, async () => {
    const port = await freePort();
    const shared = `max_payload: ${MAX_PAYLOAD}\ndefault_js_domain { "$G": "" }`;
    const config = `${shared}\nleafnodes { listen: "127.0.0.1:${port}" }`;
    await using hub = await NatsServer.start({ jetStream: true, config });
    await using leaf = await NatsServer.start({
      config: `${shared}\nleafnodes { remotes: [{ url: "nats://127.0.0.1:${port}" }] }`,
    });
    await until("the link", () => leaf.administer(() => Promise.resolve()).then(() => true, () => false));
    try {
      await run(leaf.url());
    } finally {
      assert.doesNotMatch(hub.log + leaf.log, /maximum payload/i);
    }
  });
}

testLeaf("a large event is retained twice through a leaf node", async (address) => {
  await using bus = await NatsBus.open(address);
  for (const text of ["1", "2"]) await bus.publish("state", large(text), { headers: { retain: "true" } });
  await bus.publish("other", "x");
  for (const from of ["retained", "latest"] as const) {
    assert.deepEqual((await read(bus, "state", { from })).texts, [large("2")]);
  }
  assert.deepEqual((await read(bus, "missing", { from: "latest" })).texts, []);
});

testLeaf("a large event is recognized by its key and its position through a leaf node", async (address) => {
  await using bus = await NatsBus.open(address);
  const first = await bus.publish("n", large("1"), { key: "k" });
  assert.deepEqual(await bus.publish("n", large("1"), { key: "k" }), { ...first, duplicate: true });
  await bus.publish("n", large("2"));
  const { positions } = await read(bus, "n");
  assert.deepEqual(await readAfter(bus, positions[1]), [large("2")]);
});

testLeaf("a large dead job is kept and shown through a leaf node", async (address) => {
  await using bus = await NatsBus.open(address);
  const { id } = await bus.publish("n", large("1"));
  {
    await using jobs = bus.work("g", "n");
    await (await takeJob(jobs)).fail();
  }
  await bus.publish("other", large("2"));
  assert.equal((await bus.prune({ keep: 1 })).events, 1);
  assert.partialDeepStrictEqual(await bus.groups?.job("g", id), { state: "dead" });
});

testLeaf("schedules whose subjects exceed max_payload are listed through a leaf node", async (address) => {
  await using bus = await NatsBus.open(address);
  const due = "2200-01-01T00:00:00Z";
  await assert.rejects(bus.publish("n", large("1"), { due }), /max_payload leaves for a schedule/);
  const topics = Array.from({ length: 150 }, (_, at) => `${"n".repeat(100)}.${at}`).sort();
  const [{ id }] = await Promise.all(topics.map((topic) => bus.publish(topic, "x", { due })));
  const list = async () => (await bus.later?.list())?.map(({ topic }) => topic).sort();
  assert.deepEqual(await list(), topics);
  await bus.later?.cancel(id);
  assert.deepEqual(await list(), topics.slice(1));
});

testLeaf("a bus moves through a leaf node, and its old ids work there", async (address) => {
  using old = new OldBus("database");
  const [{ id }] = await old.use(async (bus) => {
    const published = await Promise.all(Array.from({ length: 2000 }, () => bus.publish(crypto.randomUUID(), "x")));
    await bus.publish("n", large("1"));
    return published;
  });
  await old.moveTo(address);
  await using bus = await NatsBus.open(address);
  assert.deepEqual(await readAfter(bus, id, "n"), [large("1")]);
});
