/** The limits of delayed events. */
import assert from "node:assert/strict";
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import { MemoryBus } from "../../../mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const FAR = "2999-12-24T18:00:00.000000000Z";

Deno.test("an event that cannot be delayed is refused", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using memory = new MemoryBus({ maxQueueBytes: 600 });
  await assert.rejects(bus.publish("n", "", { due: "soon" }), /cannot publish "n" later: "soon" is not a time/);
  await assert.rejects(bus.publish("n", "", { due: FAR, time: FAR }), /leave out one of due and time/);
  await assert.rejects(bus.publish("n", "", { due: FAR, deduplicationId: "1" }), /leave out the id or the due time/);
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
