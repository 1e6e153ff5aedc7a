/** Work groups while operators list, retry and drop jobs. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { BusError } from "../../../../mod.ts";
import { takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("an operator can list dead jobs while another one drops them", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g", "a", { retries: 0 });
  await jobs.ready;
  for (let index = 0; index < 300; index++) await bus.publish("a", "x");
  for (let index = 0; index < 300; index++) await (await takeJob(jobs)).fail();
  const [, dropped] = await Promise.all([bus.groups.jobs("g", ["dead"]), bus.groups.drop("g")]);
  assert.equal(dropped, 300);
});

Deno.test("if two operators delete a group at once, one learns that there is none", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await bus.work("g", "a").return();
  const deleted = await Promise.allSettled([bus.groups.delete("g"), bus.groups.delete("g")]);
  const errors = deleted.flatMap((result) => result.status === "rejected" ? [result.reason] : []);
  assert.equal(errors.length, 1);
  assert(errors[0] instanceof BusError);
  assert.match(errors[0].message, /^there is no work group "g"/);
});

Deno.test("a drop of all dead jobs spares one that another operator retries meanwhile", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g");
  await bus.publish("a", "");
  await (await takeJob(jobs)).fail();
  assert.deepEqual(await Promise.all([bus.groups.retry("g"), bus.groups.drop("g")]), [1, 0]);
});
