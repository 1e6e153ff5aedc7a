/** Schedules that meet a failure, or another call. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, type RawBus } from "../../../lib/backends/mod.ts";
import { Schedules } from "../../../lib/backends/store/schedules.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { storedTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { runSql, testOnDatabase } from "../sqlite/database.ts";
import { WatchedDisk } from "./watched_disk.ts";

/** Registers a test with a directory that has one due event. */
function test(name: string, run: (bus: RawBus, publishDue: () => Promise<unknown>) => Promise<void>): void {
  Deno.test(name, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await bus.publish("a", "due", { due: "2999-01-01T00:00:00Z" });
    runSql(`${directory.path}/work/groups.db`, "UPDATE schedules SET due = '2020-01-01T00:00:00.000000000Z'").close();
    await run(bus, () => bus.later.publishDue?.() ?? assert.fail("the bus has no scheduler"));
  });
}

for (const [step, fault] of [["commit", "no memory"], ["rename", "rename"]] as const) {
  test(
    `publishDue fails for as long as the ${step} of a due event does, and then stores it once`,
    async (bus, publishDue) => {
      using disk = new WatchedDisk();
      disk.plan(fault, Array(100).fill(true));
      for (let attempt = 0; attempt < 2; attempt++) {
        await assert.rejects(publishDue, /out of memory|the disk has failed/);
      }
      disk.repair();
      await publishDue();
      assert.deepEqual(await storedTexts(bus), ["due"]);
    },
  );
}

test("publishDue skips an event that is cancelled just after it was found due", async (bus, publishDue) => {
  const { all } = Sqlite.prototype;
  using _race = replaceMethod(Sqlite.prototype, "all", function <Row>(this: Sqlite, ...args: Parameters<typeof all>) {
    const rows = all.bind(this)<Row>(...args);
    if (args[0].includes("due <= ?")) this.run("DELETE FROM schedules");
    return rows;
  });
  assert.deepEqual([await publishDue(), await storedTexts(bus)], [[], []]);
});

testOnDatabase("publishDue reports a schedule that it cannot read, and publishes the others", async (bus, path) => {
  const { id } = await bus.publish("a", "unreadable", { cron: "@yearly" });
  await bus.publish("a", "sound", { due: "2999-01-01T00:00:00Z" });
  runSql(path, "UPDATE schedules SET due = '2020-01-01T00:00:00.000000000Z', cron = cron || 'x'").close();
  await assert.rejects(async () => await bus.later.publishDue?.(), /cannot read the recurring event/);
  assert.deepEqual((await bus.later.list()).map(({ id }) => id), [id]);
  assert.equal((await bus.totals()).events, 1);
});

Deno.test("an event does not overtake the second of two that wait for their check", async () => {
  await using bus = new MemoryBus();
  const schedules = bus.later;
  assert(schedules instanceof Schedules);
  const stored: string[] = [];
  const store = (event: string) => Promise.resolve(stored.push(event));
  const second = Promise.withResolvers<string>();
  const storing = [Promise.resolve("first"), second.promise].map((event) => schedules.storeInOrder(event, store));
  await storing[0];
  storing.push(schedules.storeInOrder("third", store));
  second.resolve("second");
  await Promise.all(storing);
  assert.deepEqual(stored, ["first", "second", "third"]);
});
