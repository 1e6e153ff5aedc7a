/** The limits and the keys of delayed events. */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus, MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { succeed } from "../../support/ollie.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const FAR = "2999-12-24T18:00:00.000000000Z";

Deno.test("an event that cannot be delayed is refused", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using memory = new MemoryBus({ maxQueueBytes: 100_000 });
  await assert.rejects(bus.publish("n", "", { due: "soon" }), /cannot publish "n" later: "soon" is not a time/);
  await assert.rejects(bus.publish("n", "", { due: FAR, time: FAR }), /pass either "due" or "time"/);
  const schedule = (key: string) => memory.publish("n", "x".repeat(40_000), { due: FAR, key });
  for (const key of "abab") await schedule(key);
  await assert.rejects(schedule("c"), { code: "overloaded", message: /more than 100000 bytes/ });
  assert.equal((await memory.later.list()).length, 2);
});

Deno.test("prune keeps delayed events", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let i = 0; i < 4; i++) await bus.publish("n", "", { due: FAR });
  assert.equal((await pruneDirectory(directory.path, { keep: 1 })).events, 0);
  assert.equal((await bus.later.list()).length, 4);
});

for (const scheme of ["dir:", "sqlite:"]) {
  Deno.test(`a key schedules one event on ${scheme}, from the command line, HTTP and both clients`, async () => {
    using directory = temporaryDirectory();
    const address = `${scheme}${directory.path}/bus`;
    await using bus = await openRawBus(address);
    await using hub = await serveHub(bus, { port: 0 });
    await using client = new HubBus(hub.url);
    await using spoke = new Spoke(hub.url);
    const post = fetch(`${hub.url}/pub/n?due=1h`, { method: "POST", headers: { "idempotency-key": "k" } });
    const results = await Promise.all([
      succeed("pub", "-v", "--in", "1h", "--key", "k", "-d", "", address, "n").then((id) => ({ id: id.trim() })),
      post.then((response) => response.json()),
      client.publish("n", "", { due: FAR, key: "k" }),
      spoke.publish("n", "", { due: FAR, key: "k" }),
    ]);
    assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [...new Set(results.map(({ id }) => id))]);
    assert.equal((await bus.later?.list())?.length, 1);
  });
}
