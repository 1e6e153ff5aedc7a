import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const RETAIN = { headers: { retain: "true" } };

async function readPayloads(path: string, from: "start" | "retained"): Promise<(string | undefined)[]> {
  await using bus = new DirectoryBus(path);
  await using events = bus.subscribe(">", { from, until: "now" });
  return await takeTexts(events, Infinity);
}

Deno.test("prune keeps only the retained events, and a new index finds them", async () => {
  using directory = temporaryDirectory();
  {
    await using bus = new DirectoryBus(directory.path);
    await bus.publish("lamp", "other");
    for (const payload of ["old", "keep"]) await bus.publish("lamp", payload, RETAIN);
    for (const payload of ["on", ""]) await bus.publish("cleared", payload, RETAIN);
  }
  const { events, retained } = await pruneDirectory(directory.path, { keep: 0 });
  assert.deepEqual({ events, retained }, { events: 4, retained: 1 });
  assert.deepEqual(await readPayloads(directory.path, "start"), ["keep"]);
  Deno.removeSync(`${directory.path}/index`, { recursive: true });
  assert.deepEqual(await readPayloads(directory.path, "retained"), ["keep"]);
});

Deno.test("prune keeps an event that clears a topic while a work group holds the earlier one", async () => {
  using directory = temporaryDirectory();
  {
    await using bus = new DirectoryBus(directory.path);
    await using jobs = bus.work("lamps", "lamp", { from: "start" });
    for (const payload of ["on", ""]) await bus.publish("lamp", payload, RETAIN);
    const [first, second] = [(await jobs.next()).value, (await jobs.next()).value];
    await second?.ack();
    await first?.release();
  }
  await pruneDirectory(directory.path, { keep: 0 });
  assert.deepEqual(await readPayloads(directory.path, "start"), ["on", ""]);
  assert.deepEqual(await readPayloads(directory.path, "retained"), []);
});
