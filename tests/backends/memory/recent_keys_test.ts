/** How long `mem:` remembers an idempotency key. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { measuredBy } from "../../support/garbage.ts";

Deno.test("mem: remembers a key for two minutes", async () => {
  let seconds = 1_800_000_000n;
  await using bus = new MemoryBus({ clock: () => seconds * 1_000_000_000n });
  const first = await bus.publish("a", "", { key: "k" });
  seconds += 119n;
  assert.deepEqual(await bus.publish("a", "", { key: "k" }), { ...first, duplicate: true });
  seconds += 2n;
  assert.equal((await bus.publish("a", "", { key: "k" })).duplicate, undefined);
});

Deno.test("mem: forgets its oldest keys beyond maxQueueBytes, and refuses no event", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 10_000 });
  for (let i = 0; i < 200; i++) await bus.publish("a", "", { key: `${i}` });
  assert.equal((await bus.publish("a", "", { key: "180" })).duplicate, true);
  assert.equal((await bus.publish("a", "", { key: "100" })).duplicate, undefined);
});

Deno.test("the keys of mem: take no more memory for long topics and origins", async () => {
  const heldBytes = await measuredBy(`
    const bus = new MemoryBus({ maxQueueBytes: 2_000_000 });
    const time = new Date().toISOString().replace("Z", "000000Z");
    const publishCopy = (id) => bus.publish("a".repeat(150), "", { time, headers: { "copy-of": time + " - " + id } });
    await publishCopy("first");
    const before = await heldBytes();
    for (let i = 0; i < 6000; i++) await publishCopy(String(i).padEnd(750, "x"));
    const held = await heldBytes() - before;
    if ((await publishCopy("0".padEnd(750, "x"))).duplicate) console.log(held);`);
  assert(heldBytes < 3_000_000, `${heldBytes} bytes`);
});
