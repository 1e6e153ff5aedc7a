/** The remembered counts and the limited listings of a long backlog agree with a listing of all jobs. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import { PRIORITY_HEADER } from "../../../../lib/core/event/headers.ts";
import { JOB_STATES, type JobState } from "../../../../lib/core/work/work.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { formatEpochMs } from "../../../../lib/platform/time/clock.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { randomNumbers } from "../../../support/random.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { chooseCases } from "../../../support/slow_cases.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const HOUR_MS = 3_600_000;

async function compareWithListing(bus: RawBus, limit: number, step: string): Promise<void> {
  const groups = bus.groups!;
  const all = await groups.jobs("g", JOB_STATES);
  const select = (states: readonly JobState[]) => all.filter(({ state }) => states.includes(state));
  const [{ jobs, expired, oldest }] = await groups.list();
  assert.deepEqual(
    [jobs.waiting, expired, oldest],
    [select(["waiting"]).length, select(["expired"]).length, select(["waiting", "retrying"]).at(0)?.time],
    step,
  );
  assert.deepEqual(await groups.jobs("g", ["expired"]), select(["expired"]), step);
  for (const states of [["waiting"], ["retrying", "expired"], JOB_STATES] as const) {
    const list = (order: "oldest" | "newest") => groups.firstJobs("g", { states, order, limit });
    assert.deepEqual(await list("oldest"), select(states).slice(0, limit), step);
    assert.deepEqual(await list("newest"), select(states).reverse().slice(0, limit), step);
  }
}

const RUNS = chooseCases({
  quick: [["sqlite:", 1]],
  slow: [["sqlite:", 2], ["sqlite:", 3], ["sqlite:", 4], ["dir:", 5], ["mem:", 6]],
});

for (const [kind, seed] of RUNS) {
  Deno.test(`on ${kind}, the counts and the first jobs of a changing backlog are exact (seed ${seed})`, async () => {
    using directory = temporaryDirectory();
    const options = { sync: false, log() {} };
    await using bus = await (kind === "mem:" ? openRawBus(kind) : openRawBus(`${kind}${directory.path}/bus`, options));
    const random = randomNumbers(seed);
    const { now } = Date;
    let aheadMs = 0;
    using _clock = replaceMethod(Date, "now", () => now() + aheadMs);
    await (await awaitReady(bus.work("g", "a:*"))).return();
    const pickWaiting = async () => {
      const waiting = await bus.groups!.jobs("g", ["waiting"]);
      return [waiting[random(waiting.length)].id];
    };
    const publish = (count: number, getOptions = () => ({})) =>
      Promise.all(Array.from({ length: count }, () => {
        return bus.publish(`${random(8) ? "a" : "b"}:${random(500)}`, "", getOptions());
      }));
    const steps: Record<string, () => Promise<unknown>> = {
      publish: () => publish(150),
      prioritize: () => publish(5, () => ({ headers: { [PRIORITY_HEADER]: `${1 + random(3)}` } })),
      backdate: async () => kind !== "mem:" && await publish(5, () => ({ time: formatEpochMs(now() - random(2000)) })),
      cancel: async () => await bus.groups!.cancel("g", await pickWaiting()),
      drop: async () => await bus.groups!.drop("g", await pickWaiting()),
      wait: () => Promise.resolve(aheadMs += HOUR_MS),
      async remove() {
        if (kind !== "mem:") await bus.prune({ rules: [{ filter: `a:${random(500)}`, keep: 0 }], force: true });
      },
      async work() {
        await using jobs = bus.work("g", undefined, { backoffMs: [99 * HOUR_MS, 99 * HOUR_MS] });
        for (const answer of ["ack", "retry", "release", "fail"] as const) await (await takeJob(jobs))[answer]();
      },
      widen: async () => await (await awaitReady(bus.work("g", `b:${random(500)}`))).return(),
    };
    await publish(2200, () => random(1000) ? {} : { ttlMs: 1.5 * HOUR_MS });
    await bus.publish("a:brief", "", { ttlMs: 1.5 * HOUR_MS });
    await publish(900);
    const names = Object.keys(steps);
    // Each step comes at least twice, after a count that it may have to correct.
    for (
      const name of [...names, ...names].map((name) => [random(100), name] as const).sort().map(([, name]) => name)
    ) {
      await bus.groups!.list();
      await steps[name]();
      await compareWithListing(bus, 1 + random(30), name);
    }
  });
}

Deno.test("the polls of a dashboard read little of a backlog that has been counted", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await (await awaitReady(bus.work("g", "a:*"))).return();
  await Promise.all(Array.from({ length: 4200 }, (_, id) => bus.publish(`a:${id}`, "")));
  const groups = bus.groups!;
  const measureRead = async (read: () => Promise<unknown>) => {
    const { mock: queries } = mock.method(Sqlite.prototype, "allArrays");
    await read().finally(() => queries.restore());
    return JSON.stringify(queries.calls.map(({ result }) => result)).length;
  };
  await using hub = await serveHub(bus, { port: 0 });
  const listPage = async () =>
    assert.equal((await (await fetch(`${hub.url}/work/g?limit=20&search=`)).json()).length, 20);
  const first = await measureRead(listPage);
  for (const read of [listPage, () => groups.list(), () => groups.jobs("g", ["expired"])]) {
    assert.ok(await measureRead(read) < first / 10, `${read}`);
  }
});
