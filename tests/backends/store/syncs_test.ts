/** What is on the disk before an answer. The tests of power cuts show the effect. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { recordSteps } from "../../support/disk_steps.ts";
import { takeJob } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a SQLite bus syncs the end of a job before it answers the worker", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`);
  await bus.publish("a", "");
  await using jobs = bus.work("g", "a", { from: "start" });
  const job = await takeJob(jobs);
  assert((await recordSteps(directory.path, () => job.ack())).includes("commit and sync bus"));
});
