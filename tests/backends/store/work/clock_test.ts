/** Work groups under a clock that jumps. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a job does not wait for a clock that has been set back by a day", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("a", "x");
  await using jobs = bus.work("g");
  const job = await takeJob(jobs);
  const { now } = Date;
  Date.now = () => now() + 86_400_000;
  try {
    await job.retry({ delayMs: 10 });
  } finally {
    Date.now = now;
  }
  assert.equal((await takeJob(jobs)).attempt, 2);
});
