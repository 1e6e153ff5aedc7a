/** On a bus with thousands of topics, the cost of a request follows its answer. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { openRawBus, type RawBus, type RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { replaceMethod } from "../../support/replace.ts";
import { callOllie } from "../../support/shared_process.ts";
import { chooseCases } from "../../support/slow_cases.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { steppedClock, TurnCounter } from "../../support/turns.ts";

const IDS = 1500;

/** Checks the result of a request, and that its statements and their rows are far fewer than the topics. */
async function assertCheap(request: () => Promise<unknown> | undefined, expected: unknown): Promise<void> {
  let cost = 0;
  const { all, get } = Sqlite.prototype;
  using _all = replaceMethod(Sqlite.prototype, "all", function <Row>(this: Sqlite, ...query: Parameters<typeof all>) {
    const rows = (all<Row>).apply(this, query);
    cost += 1 + rows.length;
    return rows;
  });
  using _get = replaceMethod(Sqlite.prototype, "get", function <Row>(this: Sqlite, ...query: Parameters<typeof get>) {
    cost++;
    return (get<Row>).apply(this, query);
  });
  assert.deepEqual(await request(), expected);
  assert(cost < IDS / 2, `${cost} statements and rows`);
}

function publishMany(bus: RawBus, length: number, toTopic: (n: number) => string) {
  return bus.publishBatch(Array.from({ length }, (_, n) => ({ topic: toTopic(n), payload: "x" })));
}

for (const scheme of chooseCases({ quick: ["sqlite"], slow: ["dir"] })) {
  Deno.test(`requests to a ${scheme}: bus with many topics read few rows`, async (t) => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${scheme}:${directory.path}/bus`, { sync: false });
    const read = (filter: string | string[], from: RawSubscribeOptions["from"]) =>
      Array.fromAsync(bus.subscribe(filter, { from, until: "now" }), ({ topic }) => topic);
    const first = await bus.publish("import:first", "kept", { headers: { retain: "true" } });
    await publishMany(bus, IDS, (n) => `import:${n}`);
    const middle = await bus.publish("door.1.status", "x");
    await publishMany(bus, 2 * IDS, (n) => `metrics.${n % 5}`);
    const last = await bus.publish("door.2.status", "x");
    await bus.summary?.();

    await t.step(
      "the last events of a quiet type",
      () => assertCheap(() => read("import:*", { last: 2 }), [`import:${IDS - 2}`, `import:${IDS - 1}`]),
    );
    await t.step("a resume of a quiet type", () => assertCheap(() => read("import:*", { after: middle.id }), []));
    await t.step(
      "a filter without a prefix",
      () => assertCheap(() => read("*.*.status", "start"), ["door.1.status", "door.2.status"]),
    );
    await t.step("a thousand filters", () => {
      const filters = Array.from({ length: 1000 }, (_, n) => `door.*.status${n || ""}`);
      return assertCheap(() => read(filters, "start"), ["door.1.status", "door.2.status"]);
    });
    await t.step("retained events", () => assertCheap(() => read("import:*", "retained"), ["import:first"]));
    await t.step(
      "the counts of one topic",
      () =>
        assertCheap(() => bus.summary?.(["door.1.>"]), [{
          topic: "door.1.status",
          events: 1,
          bytes: 1,
          first: middle.time,
          last: middle.time,
        }]),
    );
    await t.step(
      "the totals",
      () =>
        assertCheap(() => bus.totals?.(), {
          events: 3 * IDS + 3,
          topics: IDS + 8,
          bytes: 3 * IDS + 6,
          first: first.time,
          last: last.time,
          pruned: undefined,
        }),
    );
    await t.step("a file in topics/", async () => {
      await using served = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
      const cat = async (name: string) =>
        (await callOllie(["9p", "-a", served.addresses[0], "read", `topics/${name}`])).stdout;
      await assertCheap(() => Promise.all(["import:first", "import:*", ".git"].map(cat)), ["kept", "", ""]);
    });
    await t.step("two rules by topic with nothing to remove", async () => {
      for (const limit of [{ keep: 100_000 }, { olderThanMs: 86_400_000, keepLatest: true }]) {
        const rules = [{ filter: "door.>", ...limit }, limit];
        await assertCheap(async () => (await bus.prune?.({ rules }))?.events, 0);
      }
    });
    await t.step("keep-latest with nothing to remove", async () => {
      const prune = async (olderThanMs: number) => (await bus.prune?.({ olderThanMs, keepLatest: true }))?.events;
      await assertCheap(() => prune(86_400_000), 0);
      assert.equal(await prune(0), 2 * IDS - 5);
      await assertCheap(() => prune(0), 0);
    });
    await t.step("the latest events among emptied topics", async () => {
      await bus.prune?.({ keep: 1 });
      await assertCheap(() => read("import:*", "latest"), ["import:first"]);
    });
  });
}

Deno.test("a wildcard reads no events of the topics below its segment", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await publishMany(bus, IDS, (n) => n === 0 ? "session.count" : `session.${n}.state`);
  const events = () => bus.subscribe("session.*", { from: { last: 2 }, until: "now" });
  await assertCheap(() => Array.fromAsync(events(), ({ topic }) => topic), ["session.count"]);
});

/** Records the length of the texts that SQLite returns in each turn of the event loop, while a request runs. */
async function measureTurns(request: () => Promise<unknown>): Promise<number[]> {
  const counter = new TurnCounter();
  const lengths: number[] = [];
  const { all } = Sqlite.prototype;
  using _clock = steppedClock(0.1);
  using _all = replaceMethod(Sqlite.prototype, "all", function <Row>(this: Sqlite, ...query: Parameters<typeof all>) {
    const rows = (all<Row>).apply(this, query);
    counter.count();
    const turn = counter.turns.length - 1;
    lengths[turn] = (lengths[turn] ?? 0) + rows.flat().filter((value) => typeof value === "string").join().length;
    return rows;
  });
  await request();
  return lengths;
}

const sum = (lengths: number[]) => lengths.reduce((a, b) => a + b);

/** Returns the length of the texts that SQLite returns for a replay. */
async function measureReplay(bus: RawBus, filter: string): Promise<number> {
  return sum(await measureTurns(() => Array.fromAsync(bus.subscribe(filter, { from: "start", until: "now" }))));
}

Deno.test("a search with 100 wildcards pauses, and reads no more than one with 20", async (t) => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  const options = { headers: { retain: "true" } };
  await bus.publishBatch(
    Array.from({ length: 10_000 }, (_, n) => ({ topic: `a.${n}.message`, payload: "x", options })),
  );
  for (const from of ["start", "latest", "retained", { last: 10 }] as const) {
    await t.step(JSON.stringify(from), async () => {
      const search = (length: number) => {
        const filters = Array.from({ length }, (_, n) => `a.*.state${n}`);
        return measureTurns(() => Array.fromAsync(bus.subscribe(filters, { from, until: "now" })));
      };
      const [few, many] = [await search(20), await search(100)];
      assert(sum(many) < 1.1 * sum(few));
      assert(Math.max(...many) < sum(many) / 4, `one turn has read ${Math.max(...many)} of ${sum(many)} characters`);
    });
  }
});

Deno.test("a search ends with its subscription", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await publishMany(bus, 10_000, (n) => `a.${n}.message`);
  const alone = await measureReplay(bus, "a.*");
  const cancelled = bus.subscribe("a.*", { from: "start", until: "now" });
  await cancelled.ready;
  await setImmediate();
  await cancelled.return();
  const after = await measureReplay(bus, "a.*");
  assert(after < 1.1 * alone, `${after} characters instead of ${alone}`);
});

Deno.test("a replay does not wait behind the searches for the latest events", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  await publishMany(bus, 3000, (n) => `a.${n}.message`);
  using _clock = steppedClock(0.1);
  let ended = 0;
  const searches = Array.from({ length: 24 }, () => bus.subscribe(">", { from: "latest", until: "now" }).ready);
  for (const search of searches) search.then(() => ended++, () => {});
  // By then, eight searches run, and eight more wait for their slots.
  await Promise.all(searches.slice(0, 8));
  await Array.fromAsync(bus.subscribe("a.*", { from: "start", until: "now" }));
  assert.equal(ended, 8);
});

Deno.test("a wildcard for a busy type does not look its topics up", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await publishMany(bus, 10_000, (n) => `a.${n}.${n % 2 ? "message" : "state"}`);
  const [busy, all] = [await measureReplay(bus, "a.*.message"), await measureReplay(bus, ">")];
  assert(busy < 1.15 * all, `${busy} characters, and ${all} for all events`);
});

Deno.test("a wildcard for a quiet type with 1,800 topics does not scan the other events", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await publishMany(bus, 10_000, () => "other");
  await publishMany(bus, 1800, (n) => `a.${n}.message`);
  const length = await measureReplay(bus, "a.*");
  // The id and the name of a topic have about 22 characters.
  assert(length < 25 * 1800, `${length} characters`);
});
