/** Workers poll often only while their groups are busy. Two buses stand for two processes. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { JobClient } from "../../../../lib/backends/store/work/job_client.ts";
import { TableHost } from "../../../../lib/backends/store/work/table_host.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { MAX_TIMER_MS, realTime } from "../../../../lib/platform/time/clock.ts";
import { within } from "../../../support/deadline.ts";
import { takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { skipTime, steppedClock } from "../../../support/turns.ts";

/** More short timers than a worker starts before it is idle. */
const MANY_TIMERS = 200;

/** Opens two buses. Their timers up to 100 ms fire at once, and the others after `longMs` at the earliest. */
function openScene(longMs = MAX_TIMER_MS) {
  const stack = new AsyncDisposableStack();
  const { setTimeout } = realTime;
  stack.use(steppedClock(0));
  // Long polls end at a whole second.
  skipTime(1000 - realTime.now() % 1000);
  let shortTimers = 0;
  stack.use(replaceMethod(realTime, "setTimeout", (callback, delayMs = 0) => {
    if (delayMs > 100) return setTimeout(callback, Math.max(delayMs, longMs));
    shortTimers++;
    return setTimeout(callback, 1);
  }));
  const path = `${stack.use(temporaryDirectory()).path}/bus.db`;
  return {
    path,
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

/** Adds the worker of another process to the group `g`, for each key. */
function addProcesses(path: string, keys: readonly string[]): void {
  const sql = new Sqlite(path);
  for (const key of keys) sql.run("INSERT INTO workers VALUES (NULL, 'g', ?, '{}', 0)", key);
  sql.close();
}

/** Returns the other processes that each of a worker's first polls probes, beside those in `isAlive`. */
async function recordProbes(isAlive: Readonly<Record<string, boolean>>, count: number): Promise<string[][]> {
  await using scene = openScene();
  await using jobs = scene.bus.work("g");
  await jobs.ready;
  const { promise, resolve } = Promise.withResolvers<string[][]>();
  const polls: string[][] = [];
  const probes: string[] = [];
  using _probed = replaceMethod(TableHost.prototype, "isAlive", (key) => {
    if (key in isAlive) probes.push(key);
    return isAlive[key] ?? true;
  });
  // Each poll ends with its announcements.
  using _ended = replaceMethod(JobClient.prototype, "announce", () => {
    if (probes.length > 0 && polls.push(probes.splice(0)) === count) resolve([...polls]);
    return Promise.resolve();
  });
  addProcesses(scene.path, Object.keys(isAlive));
  return await within(promise, "the polls");
}

Deno.test("each poll probes one other living process, in rotation", async () => {
  assert.deepEqual(await recordProbes({ x: true, y: true, z: true }, 4), [["x"], ["y"], ["z"], ["x"]]);
});

Deno.test("one poll removes all dead processes up to the next living one", async () => {
  assert.deepEqual(await recordProbes({ x: false, y: false, z: true }, 2), [["x", "y", "z"], ["z"]]);
});
