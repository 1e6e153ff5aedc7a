/** The decision whether a group has work left. `worker_model_test.ts` mixes it with all that workers do. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { listEarlierDeaths, readDrainStatus } from "../../../lib/core/work/drain.ts";
import { awaitReady, takeJob } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const HOUR_MS = 3_600_000;

function shiftClock(offsetMs: number): Disposable {
  const { now } = Date;
  return replaceMethod(Date, "now", () => now() + offsetMs);
}

for (const Bus of [DirectoryBus, SqliteBus]) {
  Deno.test(`on a ${Bus.name}, a group has work left while one of its events is due`, async () => {
    using directory = temporaryDirectory();
    {
      await using bus = new Bus(`${directory.path}/bus`);
      await (await awaitReady(bus.work("g", ["a", "b"]))).return();
      for (const [topic, delayMs] of [["a", HOUR_MS], ["other", HOUR_MS], ["a", 3 * HOUR_MS]] as const) {
        await bus.publish(topic, "", { due: new Date(Date.now() + delayMs).toISOString() });
      }
    }
    await using bus = new Bus(`${directory.path}/bus`);
    const check = (filters?: string[]) => readDrainStatus({ groups: bus.groups, group: "g", filters });
    assert.deepEqual(await check(), { dead: 0 });
    using _later = shiftClock(2 * HOUR_MS);
    assert.deepEqual([await check(), await check(["a"])], [{ unfinished: 1 }, { unfinished: 1 }]);
    await bus.later.publishDue?.();
    assert.deepEqual([await check(), await check(["b"])], [{ unfinished: 1 }, { dead: 0 }]);
  });
}

Deno.test("a group has work left while a killed scheduler's event waits for its rename", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  {
    await using bus = new DirectoryBus(path);
    await (await awaitReady(bus.work("g", "a"))).return();
    await bus.publish("a", "", { due: new Date(Date.now() + HOUR_MS).toISOString() });
    using _later = shiftClock(2 * HOUR_MS);
    const [id] = await bus.later.publishDue?.() ?? [];
    await bus.close();
    Deno.renameSync(`${path}/events/${id}`, `${path}/tmp/${id}`);
  }
  await using bus = new DirectoryBus(path);
  assert.deepEqual(await readDrainStatus({ groups: bus.groups, group: "g", filters: undefined }), { unfinished: 1 });
});

Deno.test("a drain counts a death since its start, but not an earlier one by a clock that is ahead", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", "a"));
  const startedAt = Date.now();
  await bus.publish("a", "");
  await (await takeJob(jobs)).fail();
  const drained = { groups: bus.groups, group: "g", filters: undefined };
  const check = async (startedAt: number) =>
    await readDrainStatus(drained, await listEarlierDeaths(drained, startedAt));
  assert.deepEqual([await check(startedAt), await check(Date.now() + 1)], [{ dead: 1 }, { dead: 0 }]);
  using _behind = shiftClock(-500);
  assert.deepEqual(await check(Date.now()), { dead: 0 });
});
