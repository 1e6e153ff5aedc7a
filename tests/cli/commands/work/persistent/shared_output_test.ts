/** The output of a process that has several jobs open. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../../../lib/backends/mod.ts";
import { SharedOutput } from "../../../../../lib/cli/commands/work/persistent/shared_output.ts";
import type { RawJob } from "../../../../../lib/core/work/job.ts";
import { takeJob } from "../../../../support/reading.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("a job shows the output of its time, until a job of that time is erased", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new SqliteBus(path);
  await using jobs = bus.work("g");
  await jobs.ready;
  const take = (topic: string) => bus.publish(topic, "").then(() => takeJob(jobs));
  const readOutput = async ({ id }: RawJob) => (await bus.groups.job("g", id))?.attempts[0].output;
  const output = new SharedOutput(2);
  const [slow, quick, secret, later] = [await take("a"), await take("a"), await take("secret"), await take("a")];
  output.log([slow, quick], "1");
  output.log([slow, secret], "2");
  await secret.ack();
  output.log([later], "3");
  await Promise.all([slow, quick, later].map((job) => job.ack()));
  assert.deepEqual(await Promise.all([slow, secret, later].map(readOutput)), ["12", "2", "3"]);
  await bus.prune({ rules: [{ filter: "secret", keep: 0 }] });
  assert.deepEqual(await Promise.all([slow, later].map(readOutput)), ["", "3"]);
});
