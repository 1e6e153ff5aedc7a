/** Publishers that race for the names of events, and for a new directory. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { moveEvent } from "../../../backends/directory/move_event.ts";
import { within } from "../../../support/deadline.ts";
import { decodePayloads, REJECT_ON_LOSS, take, takeTexts } from "../../../support/reading.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("two processes whose clocks return the same nanosecond lose nothing", async () => {
  using directory = temporaryDirectory();
  const program = `
    import { DirectoryBus } from "${import.meta.resolve("../../../../lib/backends/mod.ts")}";
    const [path, name] = Deno.args;
    const bus = new DirectoryBus(path, { clock: () => 1_777_777_777_123_456_789n });
    for (let i = 0; i < 1000; i++) await bus.publish("n", name + i);`;
  const file = `${directory.path}/writer.ts`;
  Deno.writeTextFileSync(file, program);
  const writers = ["a", "b"].map((name) =>
    new Deno.Command(Deno.execPath(), { args: ["run", "-A", "--no-check", file, directory.path, name] }).output()
  );
  for (const { success, stderr } of await within(Promise.all(writers), "the writers")) {
    assert(success, new TextDecoder().decode(stderr));
  }
  await using bus = new DirectoryBus(directory.path);
  const texts = await takeTexts(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }), 2000);
  assert.equal(new Set(texts).size, 2000);
});

Deno.test("a subscription to a missing directory creates nothing, and receives each later event once", async () => {
  using directory = temporaryDirectory();
  const at = (second: number) => `2026-05-03T03:09:${String(second).padStart(2, "0")},000000000+00:00_script`;
  for (let round = 0; round < 24; round++) {
    const path = `${directory.path}/${round}/not/yet`;
    await using bus = new DirectoryBus(path);
    await using subscription = bus.subscribe(">", { ...REJECT_ON_LOSS, from: round % 2 === 0 ? "start" : "now" });
    await subscription.ready;
    assert(!exists(`${directory.path}/${round}`));
    // In some rounds the directory exists before it is a bus.
    if (round % 3 === 1) Deno.mkdirSync(path, { recursive: true });
    if (round % 3 === 2) Deno.mkdirSync(`${path}/events`, { recursive: true });
    const publishers = ["a", "b"].map(async (topic) => {
      await using other = new DirectoryBus(path, { sync: false });
      for (let i = 0; i < 20; i++) {
        await other.publish(topic, `${i}`);
        if (i % (round + 1) === 0) await new Promise((resolve) => setTimeout(resolve));
      }
    });
    for (let i = 0; i < 20; i++) {
      moveEvent(path, at(i), `${i}`);
      if (i % (24 - round) === 0) await new Promise((resolve) => setTimeout(resolve));
    }
    await Promise.all(publishers);
    const got = await take(subscription, 60);
    for (const topic of ["a", "b", "script"]) {
      const payloads = decodePayloads(got.filter((event) => event.topic === topic));
      if (topic === "script") payloads.sort((a, b) => Number(a) - Number(b));
      assert.deepEqual(payloads, Array.from({ length: 20 }, (_, i) => `${i}`), `${topic} in round ${round}`);
    }
  }
});
