/** The limits and the keys of delayed events. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import { HubBus, serveHub } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { MemoryBus, openBus } from "../../../mod.ts";
import { succeed } from "../../support/ollie.ts";
import { storedTexts, take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const FAR = "2999-12-24T18:00:00.000000000Z";

Deno.test("an event that cannot be delayed is refused", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using memory = new MemoryBus({ maxQueueBytes: 600 });
  await assert.rejects(bus.publish("n", "", { due: "soon" }), /cannot publish "n" later: "soon" is not a time/);
  await assert.rejects(bus.publish("n", "", { due: FAR, time: FAR }), /leave out one of due and time/);
  for (let i = 0; i < 2; i++) await memory.publish("n", "", { due: FAR });
  await assert.rejects(memory.publish("n", "", { due: FAR }), /2 events \(512 bytes\) wait already/);
});

Deno.test("prune keeps delayed events", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let i = 0; i < 4; i++) await bus.publish("n", "", { due: FAR });
  assert.equal((await prune(directory.path, { keep: 1 })).events, 0);
  assert.equal((await bus.later.list()).length, 4);
});

for (const scheme of ["dir:", "sqlite:"]) {
  Deno.test(`a key schedules one event on ${scheme}, from the command line, HTTP and both clients`, async () => {
    using directory = temporaryDirectory();
    const address = `${scheme}${directory.path}/bus`;
    await using bus = await openBus(address);
    await using hub = await serveHub(bus, { port: 0 });
    await using client = new HubBus(hub.url);
    await using spoke = new Spoke(hub.url);
    const post = fetch(`${hub.url}/pub/n?due=1h`, { method: "POST", headers: { "idempotency-key": "k" } });
    const results = await Promise.all([
      succeed("pub", "-v", "--in", "1h", "--id", "k", "-d", "", address, "n").then((id) => ({ id: id.trim() })),
      post.then((response) => response.json()),
      client.publish("n", "", { due: FAR, deduplicationId: "k" }),
      spoke.publish("n", "", { due: FAR, deduplicationId: "k" }),
    ]);
    assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [...new Set(results.map(({ id }) => id))]);
    assert.equal((await bus.later?.list())?.length, 1);
  });

  Deno.test(`the retry of a delayed event on ${scheme} publishes nothing once that was due`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openBus(`${scheme}${directory.path}/bus`);
    await using events = bus.subscribe("n");
    await events.ready;
    const options = { due: new Date(Date.now() + 100).toISOString(), deduplicationId: "k" };
    const first = await bus.publish("n", "1", options);
    await take(events, 1);
    assert.deepEqual(await bus.publish("n", "2", options), first);
    assert.deepEqual(await storedTexts(bus), ["1"]);
  });
}

Deno.test("a directory keeps the key of a delayed event beyond its window, until the event is gone", async () => {
  using directory = temporaryDirectory();
  const options = { due: FAR, deduplicationId: "k" };
  await using earlier = new DirectoryBus(directory.path, { clock: () => 1_000_000_000n });
  const first = await earlier.publish("n", "", options);
  for (const { name } of Deno.readDirSync(`${directory.path}/keys`)) {
    Deno.utimeSync(`${directory.path}/keys/${name}`, 1, 1);
  }
  await prune(directory.path, { keep: 1 });
  await using bus = new DirectoryBus(directory.path);
  assert.deepEqual(await bus.publish("n", "", options), first);
  assert.equal(await bus.later.cancel(first.id), true);
  assert.deepEqual(await bus.later.list(), []);
  await bus.publish("n", "", options);
  assert.equal((await bus.later.list()).length, 1);
});

Deno.test("a database keeps the key of a delayed event beyond its window", async () => {
  using directory = temporaryDirectory();
  const options = { due: FAR, deduplicationId: "k" };
  await using bus = await openBus(`sqlite:${directory.path}/bus`);
  const first = await bus.publish("n", "", options);
  using database = new DatabaseSync(`${directory.path}/bus`);
  database.exec("PRAGMA busy_timeout = 60000; UPDATE keys SET added = 0");
  assert.deepEqual(await bus.publish("n", "", options), first);
});
