/** Work groups while operators list, retry and drop jobs, and while their order changes. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { BusError } from "../../../../mod.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { runSql } from "./database.ts";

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

Deno.test("only a group's own unfinished jobs keep it from getting an order", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g"));
  await using twin = await awaitReady(bus.work("twin"));
  const setOrder = () => bus.work("g", ">", { order: "topic" }).ready;
  const assertRefused = () => assert.rejects(setOrder(), /it has unfinished jobs/);
  const { id } = await bus.publish("a", "");
  const [job] = await Promise.all([jobs, twin].map(takeJob));
  await assertRefused();
  await bus.groups.retry("g", [id]);
  await assertRefused();
  await job.release();
  await assertRefused();
  await bus.groups.retry("g", [id]);
  await assertRefused();
  await (await takeJob(jobs)).fail();
  await setOrder();
});

Deno.test("the end of an order frees the blocked jobs, and leaves the others as they are", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { order: "topic" }));
  for (const topic of "abab") await bus.publish(topic, "");
  await takeJob(jobs);
  await (await takeJob(jobs)).retry({ delayMs: 3_600_000 });
  const before = await bus.groups.jobs("g");
  await bus.work("g", ">", { order: "none" }).ready;
  assert.deepEqual(await bus.groups.jobs("g"), before);
  for (const { id } of before.slice(2)) assert.equal((await takeJob(jobs)).id, id);
});

Deno.test("a dead job that an operator retries waits for the running job of its topic", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { order: "topic" }));
  for (const topic of "aa") await bus.publish(topic, "");
  await (await takeJob(jobs)).fail();
  await takeJob(jobs);
  await bus.groups.retry("g");
  await bus.publish("later", "", { priority: -1 });
  assert.equal((await takeJob(jobs)).topic, "later");
});

Deno.test("an operator cannot retry a cancelled job whose filter the group has lost", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await (await awaitReady(bus.work("g", ["a", "b"]))).return();
  const ids = [(await bus.publish("a", "")).id, (await bus.publish("b", "")).id];
  await bus.groups.cancel("g", ids);
  await bus.groups.removeFilter("g", "a");
  assert.equal(await bus.groups.retry("g", ids), 1);
});

Deno.test("a listing has a job that another process holds or starts meanwhile", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await using jobs = bus.work("g", "a");
  await bus.publish("a", "");
  await takeJob(jobs);
  const setState = (state: string) => runSql(directory.path, `UPDATE jobs SET state = '${state}'`)[Symbol.dispose]();
  for (const [before, after] of [["running", "held"], ["held", "running"]]) {
    for (let changedAt = 0; changedAt < 7; changedAt++) {
      setState(before);
      let [pageCount, jobCount] = [0, 0];
      await bus.groups.scanJobs?.("g", undefined, ({ length }) => {
        jobCount += length;
        if (pageCount++ === changedAt) setState(after);
      });
      assert(jobCount > 0, `${after} after page ${changedAt}`);
    }
  }
});
