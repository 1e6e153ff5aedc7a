/** The number of filters that a work group takes. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { BusError } from "../../../../mod.ts";

const filters = Array.from({ length: 101 }, (_, i) => `image.${i}`);

Deno.test("a bus refuses a work group with more than a hundred filters", async () => {
  await using bus = new MemoryBus();
  assert.throws(() => bus.work("resize", filters), BusError);
  assert.deepEqual(await bus.groups.list(), []);
});

Deno.test("a work group can have a hundred filters", async () => {
  await using bus = new MemoryBus();
  const jobs = bus.work("resize", filters.slice(1));
  await jobs.ready;
  await bus.publish("image.100", "cat");
  const { value } = await jobs.next();
  assert.equal(value?.text(), "cat");
});
