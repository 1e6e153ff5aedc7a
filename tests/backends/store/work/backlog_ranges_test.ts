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
        const waiting = await bus.groups!.jobs("g", ["waiting"]);
        if (kind !== "mem:") await bus.prune({ rules: [{ filter: waiting[1200].topic, keep: 1 }], force: true });
      },
      async work() {
        await using jobs = bus.work("g", undefined, { backoffMs: [99 * HOUR_MS, 99 * HOUR_MS] });
        for (const answer of ["ack", "retry", "release", "fail"] as const) await (await takeJob(jobs))[answer]();
      },
      widen: async () => await (await awaitReady(bus.work("g", `b:${random(500)}`))).return(),
    };
    await publish(2200);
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
  await using publisher = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await publisher.publish("a:new", "");
  for (const read of [listPage, () => groups.list(), () => groups.jobs("g", ["expired"])]) {
    assert.ok(await measureRead(read) < first / 10, `${read}`);
  }
});

Deno.test("the first jobs of a group are not those of its deleted namesake in another process", async () => {
  using directory = temporaryDirectory();
  const open = () => openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await using bus = await open();
  await using other = await open();
  const events = await Promise.all(Array.from({ length: 1500 }, () => bus.publish("a", "")));
  for (const { id: cancelled } of events.slice(300, 302)) {
    await (await awaitReady(other.work("g"))).return();
    await other.groups!.cancel("g", [cancelled]);
    const listed = await bus.groups!.firstJobs("g", { order: "oldest", limit: 400 });
    assert.deepEqual(
      listed.map(({ id }) => id),
      events.map(({ id }) => id).filter((id) => id !== cancelled).slice(0, 400),
    );
    await other.groups!.delete("g");
  }
});

Deno.test("a count leaves out the events that a forced prune has removed since the last one", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await (await awaitReady(bus.work("g"))).return();
  await Promise.all(Array.from({ length: 2500 }, (_, at) => bus.publish(at % 1000 === 500 ? "rare" : "a", "")));
  const count = async () => (await bus.groups!.list())[0].jobs.waiting;
  assert.equal(await count(), 2500);
  await bus.prune({ rules: [{ filter: "rare", keep: 1 }], force: true });
  assert.equal(await count(), 2499);
});

Deno.test("a backlog in a directory is counted once if several processes have numbered its events", async () => {
  using directory = temporaryDirectory();
  for (const count of [1100, 50]) {
    await using bus = await openRawBus(directory.path, { sync: false });
    await Promise.all(Array.from({ length: count }, () => bus.publish("a", "")));
    await Array.fromAsync(bus.subscribe("a", { from: { last: 1 }, until: "now" }));
  }
  await using bus = await openRawBus(directory.path);
  await (await awaitReady(bus.work("g"))).return();
  assert.equal((await bus.groups!.list())[0].jobs.waiting, 1150);
});
