/** The memory that the work groups of a `mem:` bus take. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { measuredBy } from "../../../support/garbage.ts";

Deno.test("a bus has a thousand work groups at most, since they stay when their workers have left", async () => {
  await using bus = new MemoryBus();
  for (let index = 0; index < 1000; index++) await bus.work(`g${index}`).return();
  assert.throws(() => bus.work("other"), /cannot create the group other: .* delete one of them first/);
  assert.equal((await bus.groups.list()).length, 1000);
  await bus.groups.delete("g0");
  await using other = bus.work("other");
  await other.ready;
});

/** Returns the bytes that a process holds after some statements on a `bus`. */
function heldAfter(statements: string): Promise<number> {
  return measuredBy(`
    await using bus = new MemoryBus();
    ${statements}
    console.log(await heldBytes());`);
}

Deno.test("a worker's finished jobs take no memory", async () => {
  const held = await heldAfter(`
    const jobs = bus.work("resize", "image");
    await jobs.ready;
    for (let i = 0; i < 100; i++) {
      const next = jobs.next();
      await bus.publish("image", new Uint8Array(1_000_000));
      await (await next).value.ack();
    }`);
  assert(held < 30_000_000, `${held} bytes are held after jobs of 100,000,000 bytes`);
});

Deno.test("a short reason of a failure keeps no long text in memory", async () => {
  const held = await heldAfter(`
    const jobs = bus.work("resize", "image");
    await jobs.ready;
    for (let i = 0; i < 100; i++) {
      await bus.publish("image", "x");
      const { value: job } = await jobs.next();
      await job.retry({ delayMs: 3_600_000, reason: ("the disk is full" + " ".repeat(1_000_000)).trimEnd() });
    }`);
  assert(held < 30_000_000, `${held} bytes are held for 100 short reasons`);
});
