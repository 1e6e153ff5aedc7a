/** Workers poll often only while their groups are busy. Two buses stand for two processes. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { MAX_TIMER_MS, realTime } from "../../../../lib/platform/time/clock.ts";
import { within } from "../../../support/deadline.ts";
import { takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** More short timers than a worker starts before it is idle. */
const MANY_TIMERS = 200;

/** Opens two buses. Their timers up to 100 ms fire at once, and the others after `longMs` at the earliest. */
function openScene(longMs = MAX_TIMER_MS) {
  const stack = new AsyncDisposableStack();
  const { setTimeout } = realTime;
  // Long polls end at a whole second.
  const now = Math.floor(realTime.now() / 1000) * 1000;
  stack.use(replaceMethod(realTime, "now", () => now));
  let shortTimers = 0;
  stack.use(replaceMethod(realTime, "setTimeout", (callback, delayMs = 0) => {
    if (delayMs > 100) return setTimeout(callback, Math.max(delayMs, longMs));
    shortTimers++;
    return setTimeout(callback, 1);
  }));
  const path = `${stack.use(temporaryDirectory()).path}/bus.db`;
  return {
    bus: stack.use(new SqliteBus(path)),
    other: stack.use(new SqliteBus(path)),
    /** Waits until no short timer starts another one. Returns `false` if they go on. */
    async becomesIdle(): Promise<boolean> {
      for (const limit = shortTimers + MANY_TIMERS; shortTimers < limit;) {
        const before = shortTimers;
        await delay(10);
        if (shortTimers === before) return true;
      }
      return false;
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

Deno.test("a worker stops its short polls while its only job waits for a retry", async () => {
  await using scene = openScene();
  await scene.bus.publish("a", "x");
  await using jobs = scene.bus.work("g", "a", { backoffMs: [3_600_000, 3_600_000] });
  await (await takeJob(jobs)).retry();
  jobs.next();
  assert(await scene.becomesIdle());
});

Deno.test("an idle worker takes a new event and announces its end without a long poll", async () => {
  await using scene = openScene();
  await using ends = scene.bus.subscribe("ollie.job.>", { from: "start" });
  await using jobs = scene.bus.work("g", "a", { announce: true });
  await jobs.ready;
  const job = takeJob(jobs);
  assert(await scene.becomesIdle());
  await scene.bus.publish("a", "x");
  await (await job).ack();
  assert.match((await within(ends.next(), "the announcement")).value?.topic ?? "", /done/);
});

Deno.test("a worker takes a job without a long poll when a long job of another process frees it", async () => {
  await using scene = openScene();
  for (const payload of "12") await scene.bus.publish("a", payload);
  await using others = scene.other.work("g", "a", { limit: 1 });
  const first = await takeJob(others);
  await using jobs = scene.bus.work("g");
  await jobs.ready;
  const second = takeJob(jobs);
  await scene.becomesIdle();
  await first.ack();
  assert.equal((await second).text(), "2");
});

for (const [operator, when] of [["bus", "at once when its own"], ["other", "when another"]] as const) {
  Deno.test(`an idle worker takes a job ${when} process resumes the group`, async () => {
    await using scene = openScene(operator === "bus" ? MAX_TIMER_MS : 0);
    await using jobs = scene.bus.work("g");
    await jobs.ready;
    await scene.bus.groups.pause("g");
    await scene.bus.publish("a", "x");
    const job = takeJob(jobs);
    assert(await scene.becomesIdle());
    await scene[operator].groups.resume("g");
    assert.equal((await job).text(), "x");
  });
}
