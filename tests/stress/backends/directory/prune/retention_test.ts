/** Retention under a flood of events. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { GapError } from "../../../../../mod.ts";
import { listNames, toEventKey } from "../../../../backends/directory/bus_files.ts";
import { until } from "../../../../support/deadline.ts";
import { REJECT_ON_LOSS } from "../../../../support/reading.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("retention removes events as fast as they come, and records them", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.publish("n", "first");
  await using retaining = new DirectoryBus(path, { retention: { keep: 100 }, log: assert.fail });
  const ids: string[] = [];
  // Publish more events as soon as those over the limit are gone.
  for (let round = 0; round < 20; round++) {
    for (let i = 0; i < 50; i++) ids.push((await bus.publish("n", "")).id);
    await until("a hundred events, and less than a batch", () => listNames(path).length <= 102);
  }
  await retaining.close();
  const kept = Math.max(100, listNames(path).length);
  assert.deepEqual(listNames(path), ids.slice(-kept));
  await using events = new DirectoryBus(path).subscribe("n", { ...REJECT_ON_LOSS, from: { after: ids[0] } });
  await assert.rejects(
    events.next(),
    new GapError(path, { after: ids[0], until: toEventKey(ids[ids.length - kept - 1]), topics: ["n"] }),
  );
  assert.equal((await events.next()).value?.id, ids.at(-kept));
});
