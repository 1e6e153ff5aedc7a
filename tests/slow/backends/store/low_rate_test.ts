/** What retention costs while events arrive one by one: the numbers of removals and of listings. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import type { PruneRule } from "../../../../lib/core/bus/upkeep.ts";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { until } from "../../../support/deadline.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { skipTime } from "../../../support/turns.ts";

/** The events that fill each rule, and the bytes that each counts. */
const LIMIT = 1000;
const EVENT_BYTES = 256 + "sensor.a".length;

/** Time between two events, in milliseconds. It is the workload: retention could run after each of them. */
const EVENT_INTERVAL_MS = 120;

const RULES: Record<string, PruneRule[]> = {
  "the guide's rules": [{ filter: "sensor.>", keep: LIMIT }, { olderThanMs: 365 * 86_400_000 }],
  "a smaller rule for other topics": [{ filter: "alert", keep: 1 }, { keep: LIMIT }],
  "max-bytes": [{ maxBytes: LIMIT * EVENT_BYTES }],
  "keep-per-topic": [{ keepPerTopic: LIMIT }],
  "max-bytes-per-topic": [{ maxBytesPerTopic: LIMIT * EVENT_BYTES }],
};

/** Opens a bus whose rule is full, after the first run of its retention. */
async function openFullBus(address: string, rules: PruneRule[], { isServed = true } = {}) {
  {
    await using filler = await openRawBus(address, { sync: false });
    await Promise.all(Array.from({ length: LIMIT + 1 }, () => filler.publish("sensor.a", "")));
  }
  const bus = await openRawBus(address, { retention: { rules }, sync: false, log: assert.fail });
  if (isServed) bus.upkeep?.addServer();
  const count = async () => (await bus.summary?.())?.[0].events ?? 0;
  await until("the first run", async () => await count() === LIMIT);
  return { bus, count, [Symbol.asyncDispose]: () => bus.close() };
}

type FullBus = Awaited<ReturnType<typeof openFullBus>>;

/** Publishes 100 events one by one, and checks that they cause few removals, which keep the limit. */
async function checkBatches({ bus, count }: FullBus, label: string): Promise<void> {
  const startedAt = performance.now();
  let removals = 0;
  for (let published = 0, before = LIMIT; published < 100; published++) {
    await bus.publish("sensor.a", "");
    await sleep(EVENT_INTERVAL_MS);
    await until(`at most 5 % above the limit of ${label}`, async () => await count() <= LIMIT * 1.05);
    const after = await count();
    if (after <= before) removals++;
    before = after;
  }
  // Four batches, two runs at the start, and one each minute.
  assert(removals <= 6 + (performance.now() - startedAt) / 60_000, `${removals} removals with ${label}`);
}

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`retention on ${store} removes 100 slow events in batches under each kind of rule`, async () => {
    using directory = temporaryDirectory();
    await using stack = new AsyncDisposableStack();
    const buses = new Map<string, FullBus>();
    for (const [label, rules] of Object.entries(RULES)) {
      buses.set(label, stack.use(await openFullBus(`${scheme}${directory.path}/${buses.size}`, rules)));
    }
    const address = `${scheme}${directory.path}/embedded`;
    buses.set("no server", stack.use(await openFullBus(address, [{ keep: LIMIT }], { isServed: false })));
    await Promise.all(buses.entries().map(([label, bus]) => checkBatches(bus, label)));
  });

  Deno.test(`retention on ${store} removes an incomplete batch after a minute`, async () => {
    using directory = temporaryDirectory();
    await using full = await openFullBus(`${scheme}${directory.path}/bus`, [{ keep: LIMIT }]);
    await until("events that wait", async () => {
      await full.bus.publish("sensor.a", "");
      await sleep(EVENT_INTERVAL_MS);
      return await full.count() > LIMIT + 3;
    });
    skipTime(60_000);
    await until("the limit", async () => await full.count() === LIMIT);
  });
}

Deno.test("a served directory with retention has one watch, and is seldom listed for 100 slow events", async () => {
  using directory = temporaryDirectory();
  const { readDir, watchFs } = Deno;
  let [listings, watches] = [0, 0];
  using _readDir = replaceMethod(Deno, "readDir", (path) => (listings++, readDir(path)));
  using _watchFs = replaceMethod(Deno, "watchFs", (...args) => {
    const watch = watchFs(...args);
    const close = watch.close.bind(watch);
    watches++;
    return Object.assign(watch, { close: () => (watches--, close()) });
  });
  await using full = await openFullBus(directory.path, RULES["the guide's rules"]);
  await using events = full.bus.subscribe(">");
  await events.ready;
  // A busy machine delays watch events, and each late one causes a listing. A fault would show in every round.
  let excess = Infinity;
  for (let round = 0; round < 3 && excess > 0; round++) {
    const [startedAt, listingsBefore] = [performance.now(), listings];
    await checkBatches(full, "a subscriber");
    // One each ten seconds. A heartbeat that comes between a change and its watch event causes one more.
    excess = listings - listingsBefore - Math.floor(10 + (performance.now() - startedAt) / 10_000);
  }
  assert(excess <= 0, `${excess} listings too many`);
  assert(watches <= 1, `${watches} watches`);
});
