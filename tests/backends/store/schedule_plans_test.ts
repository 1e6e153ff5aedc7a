/** The cost of planning recurring events after a downtime. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { CronSchedule } from "../../../lib/platform/time/cron.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { steppedClock, TurnCounter } from "../../support/turns.ts";

/** Publishes recurring events after three days of downtime. Counts the computed occurrences in each turn. */
async function catchUp(timings: readonly { readonly cron: string; readonly timeZone: string }[]) {
  using directory = temporaryDirectory();
  let now = Date.parse("2030-01-01T00:00Z");
  using _date = replaceMethod(Date, "now", () => now);
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  await Promise.all(timings.map((timing, id) => bus.publish(`poll:${id}`, "", timing)));
  now = Date.parse("2030-01-04T00:00Z");
  const counter = new TurnCounter();
  const { next } = CronSchedule.prototype;
  using _counted = replaceMethod(CronSchedule.prototype, "next", function (this: CronSchedule, after) {
    counter.count();
    return next.call(this, after);
  });
  using _clock = steppedClock(1);
  assert.equal((await bus.later.publishDue?.())?.length, timings.length);
  await counter.ending;
  return { turns: counter.turns, times: (await bus.later.list()).map(({ time }) => time.slice(0, 16)) };
}

Deno.test("schedules with the same expression and zone share the search for their occurrences", async () => {
  const timings = ["UTC", "Asia/Tokyo"].map((timeZone) => ({ cron: "0 12 * * *", timeZone }));
  const { turns, times } = await catchUp(Array.from({ length: 50 }, () => timings).flat());
  const count = turns.reduce((a, b) => a + b);
  assert(count < 50, `${count} occurrences were computed`);
  assert.deepEqual([...new Set(times)], ["2030-01-04T03:00", "2030-01-04T12:00"]);
});

Deno.test("other tasks run between the plans for different expressions", async () => {
  const { turns } = await catchUp(Array.from({ length: 30 }, (_, i) => ({ cron: `${i} 12 * * *`, timeZone: "UTC" })));
  assert(turns.length >= 5, `${turns.length} turns`);
});
