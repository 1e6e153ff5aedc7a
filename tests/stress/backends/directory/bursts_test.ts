/** Subscriptions to a directory while thousands of events arrive. */
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { measuredBy } from "../../../support/garbage.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import assert from "node:assert/strict";

Deno.test("subscriptions that begin during a burst receive each event once", async () => {
  using directory = temporaryDirectory();
  await using writer = new DirectoryBus(directory.path);
  await using reader = new DirectoryBus(directory.path);
  const count = 3000;
  const readings: Promise<(string | undefined)[]>[] = [];
  for (let i = 0; i < count; i++) {
    // Half of the events come from the subscriber's own bus object, which does not wait for a watch event.
    await (i % 2 === 0 ? writer : reader).publish("n", `${i}`);
    if (i % 300 === 0) readings.push(takeTexts(reader.subscribe("n", { ...REJECT_ON_LOSS, from: "start" }), count));
    if (i % 50 === 0) await new Promise((resolve) => setTimeout(resolve));
  }
  const sent = Array.from({ length: count }, (_, i) => `${i}`).sort();
  for (const got of await Promise.all(readings)) assert.deepEqual(got.sort(), sent);
});

Deno.test("a burst is delivered completely and in order", async () => {
  using directory = temporaryDirectory();
  await using writer = new DirectoryBus(directory.path);
  await using reader = new DirectoryBus(directory.path);
  const events = reader.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  const count = 5000;
  const sent = Array.from({ length: count }, (_, i) => `${i}`);
  const got = takeTexts(events, count);
  for (const payload of sent) await writer.publish("n", payload);
  assert.deepEqual(await got, sent);
});

Deno.test("a subscription that ends during its listing has no effect on the next one", async () => {
  using directory = temporaryDirectory();
  await using writer = new DirectoryBus(directory.path);
  await using bus = new DirectoryBus(directory.path);
  for (let i = 0; i < 2000; i++) await writer.publish("n", "old");
  for (let round = 0; round < 10; round++) {
    const first = bus.subscribe("n", REJECT_ON_LOSS);
    if (round % 2 === 0) await first.ready;
    let last = "";
    for (let i = 0; i < 100; i++) last = (await writer.publish("n", "past")).id;
    await new Promise((resolve) => setTimeout(resolve, round));
    await first.return();
    await using next = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: last } });
    await next.ready;
    await writer.publish("n", `new ${round}`);
    assert.deepEqual(await takeTexts(next, 1), [`new ${round}`]);
  }
});

Deno.test("a subscription that is not read takes little memory, and delivers every event later", async () => {
  using directory = temporaryDirectory();
  const held = await measuredBy(`
    await using bus = new DirectoryBus(${JSON.stringify(directory.path)});
    const slow = bus.subscribe(">");
    const fast = bus.subscribe("n");
    await slow.ready;
    for (let i = 0; i < 1000; i++) {
      await bus.publish("n", new Uint8Array(100_000).fill(i));
      await fast.next();
    }
    const held = await heldBytes();
    for (let i = 0; i < 1000; i++) {
      const { value } = await slow.next();
      if (value.payload[99_999] !== i % 256) throw new Error("event " + i + " is another");
    }
    console.log(held);`);
  assert(held < 30_000_000, `${held} bytes are held while 100,000,000 wait to be read`);
});
