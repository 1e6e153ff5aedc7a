/** A store remembers producers up to a count. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a retry whose producer a flood of others has pushed out is not stored again", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  const createEvent = (id: string, firstSentAt?: number) => {
    return { topic: "n", payload: "", options: { producer: { id, sequence: 0, oldest: 0, firstSentAt } } };
  };
  const firstSentAt = Date.now();
  await bus.publishBatch([createEvent("first")]);
  for (let batch = 0; batch < 110; batch++) {
    await bus.publishBatch(Array.from({ length: 1000 }, (_, i) => createEvent(`${batch}.${i}`)));
  }
  const results = await bus.publishBatch(["first", "50.0"].map((id) => createEvent(id, firstSentAt)));
  assert.deepEqual(results.map((result) => Object(result).code), ["unknown-outcome", undefined]);
  assert.equal((await bus.summary?.())?.[0].events, 110_001);
});
