/** Work groups while operators list, retry and drop jobs. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { MemoryGroups } from "../../lib/backends/memory/memory_groups.ts";
import { Backlog } from "../../lib/bus/subscription/queued.ts";
import { StoredGroups } from "../../lib/work/groups.ts";
import { BusError, MemoryBus } from "../../mod.ts";
import { takeJob } from "../support/reading.ts";
import { within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("a list of dead jobs does not read all events", async () => {
  await using bus = new MemoryBus();
  const groups = new MemoryGroups(new Backlog(), (filters) => bus.subscribe(filters));
  await using jobs = groups.work("g", ["a"], { retries: 0 });
  await jobs.ready;
  for (const payload of ["1", "2"]) await bus.publish("a", payload);
  await (await within(jobs.next(), "a job")).value?.fail("no disk");
  const store = await groups.open("g");
  store.waiting = () => assert.fail("the list asked for the waiting jobs");
  const listed = await new StoredGroups(groups).jobs("g", ["dead"]);
  assert.deepEqual(listed.map(({ state, reason }) => [state, reason]), [["dead", "no disk"]]);
});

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
  await using bus = new DirectoryBus(directory.path);
  await bus.work("g", "a").return();
  const deleted = await Promise.allSettled([bus.groups.delete("g"), bus.groups.delete("g")]);
  const errors = deleted.flatMap((result) => result.status === "rejected" ? [result.reason] : []);
  assert.equal(errors.length, 1);
  assert(errors[0] instanceof BusError);
  assert.match(errors[0].message, /^there is no work group "g"/);
});

Deno.test("to retry or drop all dead jobs changes nothing if there are none", async () => {
  await using bus = new MemoryBus();
  const groups = new MemoryGroups(new Backlog(), (filters) => bus.subscribe(filters));
  await using jobs = groups.work("g", ["a"], {});
  await jobs.ready;
  const store = await groups.open("g");
  store.change = () => assert.fail("the group was changed");
  const stored = new StoredGroups(groups);
  assert.deepEqual([await stored.retry("g"), await stored.drop("g")], [0, 0]);
  Reflect.deleteProperty(store, "change");
});
