/** The counts of the dashboard's chart. */
import assert from "node:assert/strict";
import { Activity } from "../../lib/dashboard/activity.ts";
import { formatEpochMs } from "../../lib/platform/time/clock.ts";

const NOW = Math.floor(Date.now() / 1000) * 1000;

const createEvent = (id: string, secondsAgo: number) => ({
  id,
  topic: "a",
  time: formatEpochMs(NOW - secondsAgo * 1000),
  line: "{}",
});

/** Returns the age in seconds and the count of each bar with events. */
function counts(activity: Activity, span = Infinity): number[][] {
  return activity.bars(NOW, span, []).filter(({ count }) => count > 0).map((
    bar,
  ) => [(NOW - bar.since) / 1000, bar.count]);
}

Deno.test("at most 151 bars cover all events, however old, and those of a clock that is ahead", () => {
  for (const age of [1, 200, 4000, 5000, 86_400, 9 * 86_400, 3000 * 86_400]) {
    const activity = new Activity();
    for (const ago of [age, age, 0, -30]) activity.add(createEvent("", ago));
    const bars = activity.bars(NOW, Infinity, []);
    assert(bars.length <= 151, `${bars.length} bars`);
    assert.equal(bars.reduce((sum, { count }) => sum + count, 0), 4);
    assert.equal(bars.find(({ until }) => until > NOW - age * 1000)?.count, 2);
  }
});

Deno.test("a short range has bars of a second, also if the bus has old events", () => {
  const activity = new Activity();
  for (const ago of [86_400, 5, 5, 4]) activity.add(createEvent("", ago));
  assert.deepEqual(counts(activity, 120_000), [[5, 2], [4, 1]]);
});

Deno.test("bars are partial in the periods that were not counted", () => {
  const gaps = [[-Infinity, NOW - 119_000], [NOW - 50_500, NOW - 49_000], [NOW - 1000, Infinity]] as const;
  const partial = new Activity().bars(NOW, Infinity, gaps).filter(({ isPartial }) => isPartial);
  assert.deepEqual(partial.map(({ since }) => (NOW - since) / 1000), [120, 51, 50, 1, 0]);
});

Deno.test("a live event counts for its topic when it arrives, even if the hub's clock is years behind", () => {
  const activity = new Activity();
  activity.add(createEvent("live", 1e8), true);
  activity.add(createEvent("stored", 1e8));
  const seconds = activity.listRecentSeconds(Date.now() + 1000, []);
  assert.deepEqual(seconds.flatMap(({ counts }) => [...counts]), [["a", 1]]);
});
