/** Keys, producers and schedules mean the same on each embedded store, also as time passes and clocks jump. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { openRawBus, type RawBus, type RawPublishOptions } from "../../../lib/backends/mod.ts";
import type { PruneOptions, Published } from "../../../mod.ts";
import { within } from "../../support/deadline.ts";
import { pruneDatabase, pruneDirectory } from "../../support/prune.ts";
import { take, takeTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { readTexts } from "../sqlite/database.ts";

const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000];
const YEARLY = { cron: "@yearly", timeZone: "UTC" };

const inMs = (milliseconds: number) => new Date(Date.now() + milliseconds).toISOString();

/** Moves the clock of this process during an action. */
async function withClock<Result>(aheadMs: number, action: () => Promise<Result>): Promise<Result> {
  const { now } = Date;
  Date.now = () => now() + aheadMs;
  return await action().finally(() => Date.now = now);
}

/** Stops the clock of this process at a time during an action. */
async function atTime<Result>(time: string | number, action: () => Promise<Result>): Promise<Result> {
  const epochMs = new Date(time).getTime();
  using _stopped = replaceMethod(Date, "now", () => epochMs);
  return await action();
}

async function publishDue(bus: RawBus): Promise<number> {
  return (await bus.later?.publishDue?.() ?? assert.fail("the bus has no scheduler")).length;
}

async function listSchedules(bus: RawBus): Promise<{ id: string; time: string }[]> {
  return (await bus.later?.list() ?? []).map(({ id, time }) => ({ id, time }));
}

interface Store {
  readonly bus: RawBus;
  /** The SQLite file with the keys. */
  readonly ledgerPath: string;
  /** Opens the store again, as another process would. */
  open(): Promise<RawBus>;
  prune(limits: PruneOptions): Promise<{ readonly events: number }>;
}

/** Registers a test for a directory and a SQLite bus, and for `mem:` if it needs no stored events. */
function test(name: string, run: (store: Store) => Promise<void>, schemes = ["dir:", "sqlite:"]): void {
  for (const scheme of schemes) {
    Deno.test(`${scheme} ${name}`, async () => {
      using directory = temporaryDirectory();
      const path = `${directory.path}/bus`;
      const open = () => openRawBus(scheme === "mem:" ? scheme : scheme + path);
      await using bus = await open();
      const ledgerPath = scheme === "dir:" ? `${path}/work/groups.db` : path;
      await run({
        bus,
        ledgerPath,
        open,
        prune: (limits) => (scheme === "dir:" ? pruneDirectory : pruneDatabase)(path, limits),
      });
    });
  }
}

const ALL = ["dir:", "sqlite:", "mem:"];

test("ignores an option that has the name of a part of a schedule", async ({ bus }) => {
  const { id } = await bus.publish("a", "", { ...YEARLY, key: "yearly" });
  await using events = bus.subscribe("b");
  await events.ready;
  for (const [name, value] of Object.entries({ schedule: "@daily", replaces: id, advance: true })) {
    await within(bus.publish("b", name, { key: name, [name]: value }), `the event with ${name}`);
  }
  assert.deepEqual(await takeTexts(events, 3), ["schedule", "replaces", "advance"]);
  assert.deepEqual((await listSchedules(bus)).map(({ id }) => id), [id]);
}, ALL);

// Keys.

test("stores events with keys once and in order, when two processes publish them at once", async ({ bus, open }) => {
  await using other = await open();
  const publishAll = (bus: RawBus) => Promise.all([..."1213"].map((n) => bus.publish("a", n, { key: `k${n}` })));
  const [one, two] = await Promise.all([publishAll(bus), publishAll(other)]);
  assert.deepEqual(one.map(({ id }) => id), two.map(({ id }) => id));
  assert.equal([...one, ...two].filter(({ duplicate }) => !duplicate).length, 3);
  await withClock(121_000, () => publishAll(bus));
  assert.deepEqual(await readTexts(bus), [..."123123"]);
});

const LASTING = { key: "k", keyForMs: 30 * DAY_MS };

test("keeps a key after a prune of its event", async ({ bus, prune }) => {
  const first = await bus.publish("a", "", LASTING);
  assert.equal((await prune({ keep: 0 })).events, 1);
  const repeat = await withClock(29 * DAY_MS, () => bus.publish("a", "", LASTING));
  assert.deepEqual(repeat, { ...first, duplicate: true });
});

test("removes the keys of a topic at its erasure, also those of pruned events", async ({ bus, prune }) => {
  const publishAll = (topic: string) =>
    Promise.all(Array.from({ length: 300 }, (_, at) => bus.publish(topic, "", { ...LASTING, key: `${at}` })));
  const countRepeats = async (topic: string) => (await publishAll(topic)).filter(({ duplicate }) => duplicate).length;
  for (const topic of ["user:al", "user:ann", "user:bob"]) await publishAll(topic);
  await prune({ keep: 400 });
  await prune({ keep: 0, filter: "user:ann", dryRun: true });
  assert.equal(await countRepeats("user:ann"), 300);
  await prune({ keep: 0, filter: "user:ann" });
  assert.deepEqual(await Array.fromAsync(["user:al", "user:ann", "user:bob"], countRepeats), [300, 0, 300]);
});

/** Adds keys with a NUL to a topic, as an earlier version could store them. Returns a count of the keys. */
function addKeysWithNul(ledgerPath: string, topic: string, count: number, expires: number) {
  const database = new DatabaseSync(ledgerPath);
  const insert = database.prepare(`INSERT INTO keys SELECT topic, name || char(0) || ?, 'gone', added, ? FROM keys
    WHERE topic = ? AND name = 'k'`);
  database.exec("BEGIN");
  for (let at = 0; at < count; at++) insert.run(`${at}`, expires, topic);
  database.exec("COMMIT");
  const countKeys = () => database.prepare("SELECT count(*) AS count FROM keys").get()?.count;
  return { countKeys, [Symbol.dispose]: () => database.close() };
}

test("deletes an expired key with a NUL, and spares the key with which it begins", async ({ bus, ledgerPath }) => {
  await bus.publish("a", "", LASTING);
  using ledger = addKeysWithNul(ledgerPath, "a", 2, 1);
  await bus.publish("a", "", { key: "other" });
  assert.equal(ledger.countKeys(), 2);
  assert((await bus.publish("a", "", LASTING)).duplicate);
});

test("removes the keys with a NUL at the erasure of their topic", async ({ bus, prune, ledgerPath }) => {
  for (const topic of ["user:ann", "user:bob"]) await bus.publish(topic, "", LASTING);
  using ledger = addKeysWithNul(ledgerPath, "user:ann", 2, Date.now() + DAY_MS);
  await prune({ keep: 0, filter: "user:ann" });
  assert.equal(ledger.countKeys(), 1);
});

test("remembers the key of a delayed event from its publication on, for its own time", async ({ bus }) => {
  const due = inMs(HOUR_MS);
  const publishBoth = () =>
    Promise.all([{ key: "short" }, LASTING].map((key) => bus.publish("a", "", { due, ...key })));
  const repeatBoth = (aheadMs: number) =>
    withClock(aheadMs, async () => (await publishBoth()).map((it) => it.duplicate));
  await publishBoth();
  assert.equal(await withClock(DAY_MS, () => publishDue(bus)), 2);
  assert.deepEqual(await repeatBoth(DAY_MS + MINUTE_MS), [true, true]);
  assert.deepEqual(await repeatBoth(30 * DAY_MS), [undefined, true]);
  assert.deepEqual(await repeatBoth(32 * DAY_MS), [undefined, undefined]);
});

test("publishes a delayed event once when its repeat comes before the scheduler", async ({ bus }) => {
  await using events = bus.subscribe("a");
  await events.ready;
  const options = { due: inMs(HOUR_MS), key: "k" };
  await bus.publish("a", "first", options);
  await withClock(HOUR_MS + 1000, async () => {
    for (const payload of ["second", "third"]) await bus.publish("a", payload, options);
    assert.deepEqual(await listSchedules(bus), []);
    await bus.publish("a", "last");
  });
  assert.equal((await takeTexts(events, 2))[1], "last");
}, ALL);

test("counts the lasting key of a delayed event towards its quota", async ({ bus }) => {
  const options = { due: inMs(HOUR_MS), keyForMs: DAY_MS, keyQuota: { user: "ann", limit: 1 } };
  for (const key of ["a", "b"]) await bus.publish("a", "", { ...options, key });
  await withClock(2 * HOUR_MS, async () => {
    assert.equal(await publishDue(bus), 2);
    await assert.rejects(bus.publish("a", "", { ...options, due: inMs(HOUR_MS), key: "c" }), { code: "overloaded" });
  });
});

test("keeps a lasting key while the clock is set back", async ({ bus, prune }) => {
  await bus.publish("a", "", LASTING);
  await withClock(-HOUR_MS, async () => {
    await prune({});
    assert((await bus.publish("a", "", LASTING)).duplicate);
  });
});

test("deletes expired keys at a prune, and as new keys arrive", async ({ bus, prune, ledgerPath }) => {
  for (const key of "abcde") await bus.publish("a", "", { key, keyForMs: DAY_MS });
  using sql = new DatabaseSync(ledgerPath, { readOnly: true });
  const countKeys = () => sql.prepare("SELECT count(*) AS count FROM keys").get()?.count;
  await withClock(2 * DAY_MS, async () => {
    await bus.publish("a", "", LASTING);
    assert.equal(countKeys(), 4);
    await prune({});
    assert.equal(countKeys(), 1);
  });
});

test("stores new keys in the pages of expired ones", async ({ bus, ledgerPath }) => {
  const publishKeys = (prefix: string) =>
    bus.publishBatch(Array.from({ length: 200 }, (_, n) => {
      return { topic: "a", payload: "", options: { key: `${prefix}${n}`.padEnd(100), keyForMs: DAY_MS } };
    }));
  await publishKeys("old");
  using sql = new DatabaseSync(ledgerPath, { readOnly: true });
  const countPages = () => Number(sql.prepare("SELECT count(*) AS n FROM dbstat WHERE name GLOB 'keys*'").get()?.n);
  const before = countPages();
  for (const days of [2, 4, 6]) await withClock(days * DAY_MS, () => publishKeys(`day${days}-`));
  assert(countPages() < 1.5 * before, `${before} pages have become ${countPages()}`);
});

const WINDOWS_MS = { minutes: 2 * MINUTE_MS, days: 30 * DAY_MS };
const OTHER_WINDOW = { minutes: "days", days: "minutes" } as const;

/** Each key shares its topic with a key of the other window, and its name with another one. */
const KEYS = [["a", "k", "minutes"], ["a", "l", "days"], ["b", "k", "days"], ["b", "l", "minutes"]] as const;

/** Times on both sides of the end of each window, and of a renewed one. The second is from a clock that lags. */
const KEY_TIMES_MS = [0, -50_000, 119_000, 121_000, 240_000, 242_000, 30 * DAY_MS - 1000, 30 * DAY_MS + 1000];

for (const prunes of [false, true]) {
  test(`keeps each key for the window of its event, ${prunes ? "with" : "without"} prune`, async ({ bus, prune }) => {
    const start = Date.now();
    const stored = new Map<string, { readonly first: Published; readonly endMs: number }>();
    for (const ms of KEY_TIMES_MS) {
      await atTime(start + ms, async () => {
        if (prunes && stored.size > 0) await prune({});
        for (const [topic, key, window] of KEYS) {
          const { first, endMs = -Infinity } = stored.get(topic + key) ?? {};
          const isRepeat = ms < endMs;
          // A repeat cannot change the window.
          const keyForMs = WINDOWS_MS[isRepeat ? OTHER_WINDOW[window] : window];
          const result = await bus.publish(topic, "", { key, keyForMs, sync: false });
          const expected = isRepeat ? { ...first, duplicate: true } : { id: result.id, time: result.time };
          assert.deepEqual(result, expected, `the key ${key} of ${topic} after ${ms} ms`);
          if (!isRepeat) stored.set(topic + key, { first: result, endMs: ms + WINDOWS_MS[window] });
        }
      });
    }
  });
}

test("forgets a key that a wrong clock has dated in the future", async ({ bus }) => {
  await withClock(365 * DAY_MS, () => bus.publish("a", "1", { key: "k" }));
  assert.equal((await bus.publish("a", "2", { key: "k" })).duplicate, undefined);
});

// Producers.

test("answers a retry after 23 hours with the first result, whatever the event's options", async (store) => {
  const { bus, open, prune } = store;
  const kinds: RawPublishOptions[] = [
    {},
    { key: "k" },
    { key: "k" },
    { due: inMs(HOUR_MS) },
    { due: inMs(2 * DAY_MS), key: "moved" },
    { ...YEARLY, key: "cancelled" },
    { time: "2020-05-08T12:34:56Z" },
  ];
  const publishAll = async (bus: RawBus) => {
    const results = [];
    for (const [sequence, options] of kinds.entries()) {
      results.push(await bus.publish("a", `${sequence}`, { ...options, producer: { id: "p", sequence, oldest: 0 } }));
    }
    return results;
  };
  const first = await publishAll(bus);
  const moved = await bus.publish("a", "moved", { due: inMs(3 * DAY_MS), key: "moved" });
  await bus.later?.cancel(first[5].id);
  await withClock(23 * HOUR_MS, async () => {
    assert.equal(await publishDue(bus), 1);
    // Another producer's progress makes the store look for expired ones.
    await bus.publish("a", "", { producer: { id: "other", sequence: 0, oldest: 0 } });
    await prune({ keep: 0 });
    await using restarted = await open();
    assert.deepEqual(await publishAll(restarted), first);
    assert.deepEqual([await readTexts(restarted), await listSchedules(restarted)], [[], [moved]]);
  });
});

test("knows the schedule that a producer has added through another process", async ({ bus, open }) => {
  await using other = await open();
  const schedule = (bus: RawBus, sequence: number) =>
    bus.publish("a", "", { due: inMs(HOUR_MS), producer: { id: "p", sequence, oldest: 0 } });
  await schedule(bus, 0);
  // This process now has the producer in memory, and has not saved it.
  await bus.publish("a", "", { producer: { id: "p", sequence: 2, oldest: 0 } });
  const first = await schedule(other, 1);
  assert.deepEqual(await schedule(bus, 1), first);
});

test("forgets a producer after a day", async ({ bus, prune }) => {
  const publish = (id: string) => bus.publish("a", id, { producer: { id, sequence: 0, oldest: 0 } });
  const first = await publish("p");
  await prune({ keep: 0 });
  await withClock(25 * HOUR_MS, async () => {
    await publish("other");
    await prune({ keep: 0 });
    assert.notEqual((await publish("p")).id, first.id);
  });
});

// Schedules.

test("lets the last of the calls with one key win, although none was awaited", async ({ bus }) => {
  const dues = [inMs(HOUR_MS), inMs(-HOUR_MS), inMs(3 * HOUR_MS), inMs(2 * HOUR_MS)];
  const results = await Promise.all(dues.map((due) => bus.publish("a", due, { due, key: "k" })));
  assert.deepEqual(await listSchedules(bus), [{ id: results[3].id, time: dues[3].replace("Z", "000000Z") }]);
}, ALL);

test("lets a delayed event replace a recurring one whose call has just begun", async ({ bus }) => {
  const publish = (options: RawPublishOptions) => bus.publish("a", "", { ...options, key: "k" });
  const [, last] = await Promise.all([publish(YEARLY), publish({ due: inMs(HOUR_MS) })]);
  assert.deepEqual(await listSchedules(bus), [last]);
}, ALL);

test("publishes at once an overdue event that replaces a schedule, for each due time", async ({ bus }) => {
  await using events = bus.subscribe("a");
  await events.ready;
  await bus.publish("a", "waits", { ...YEARLY, key: "k" });
  for (const text of "12") await bus.publish("a", text, { due: inMs(-1000 * Number(text)), key: "k" });
  assert.deepEqual([await takeTexts(events, 2), await listSchedules(bus)], [["1", "2"], []]);
}, ALL);

test("keeps the due time of a recurring event only if its key, expression and zone stay the same", async ({ bus }) => {
  const noon = { cron: "0 12 * * *", timeZone: "UTC" };
  const changes: [key: string, at: string, timing: RawPublishOptions, due: string][] = [
    ["same", "2030-01-05T00:00Z", noon, "2030-01-02T12:00"],
    ["lagging clock", "2030-01-01T12:00:01Z", noon, "2030-01-02T12:00"],
    ["clock set back", "2029-01-01T00:00Z", noon, "2029-01-01T12:00"],
    ["other zone", "2030-01-05T00:00Z", { ...noon, timeZone: "Asia/Tokyo" }, "2030-01-05T03:00"],
    ["other expression", "2030-01-05T00:00Z", { ...noon, cron: "0 13 * * *" }, "2030-01-05T13:00"],
  ];
  for (const [key, at, timing, due] of changes) {
    await atTime("2030-01-01T12:00:30Z", () => bus.publish("a", "old", { ...noon, key }));
    const { id, time } = await atTime(at, () => bus.publish("a", key, { ...timing, key }));
    const payload = new TextDecoder().decode((await bus.later?.read(id))?.payload);
    assert.deepEqual([time.slice(0, 16), payload], [due, key]);
  }
  const { time } = await atTime("2031-01-01T00:00Z", () => bus.publish("a", "", { ...noon, key: "new" }));
  assert.equal(time.slice(0, 16), "2031-01-01T12:00");
});

test("publishes schedules in the order of their due times, and leaves the others as they are", async ({ bus }) => {
  const timings: Record<string, RawPublishOptions> = {
    later: { due: "2031-01-01T00:00Z" },
    daily: { cron: "0 12 * * *", timeZone: "UTC" },
    monthly: { cron: "@monthly", timeZone: "UTC" },
    yearly: YEARLY,
    cancelled: { due: "2030-01-01T01:00Z" },
    delayed: { due: "2030-01-01T02:00Z", via: ["0".repeat(32)] },
  };
  await atTime("2030-01-01T00:30Z", async () => {
    for (const [key, timing] of Object.entries(timings)) await bus.publish("a", key, { ...timing, key });
    assert(await bus.later?.cancelKey?.("a", "cancelled"));
  });
  await atTime("2030-02-02T00:00Z", async () => {
    await publishDue(bus);
    const [first] = await take(bus.subscribe("a", { from: "start", until: "now" }), Infinity);
    assert.deepEqual([await readTexts(bus), first.via], [["delayed", "daily", "monthly"], timings.delayed.via]);
    const listed = await bus.later?.list() ?? [];
    assert.deepEqual(listed.map(({ key, time }) => `${key} ${time.slice(0, 13)}`), [
      "daily 2030-02-02T12",
      "monthly 2030-03-01T00",
      "later 2031-01-01T00",
      "yearly 2031-01-01T00",
    ]);
  });
});

test("publishes the events that are due at the same time in the order of their calls", async ({ bus }) => {
  const due = inMs(HOUR_MS);
  const texts = Array.from({ length: 300 }, (_, i) => `${i}`);
  await Promise.all(texts.map((text, i) => bus.publish("a", text, { due, key: i % 2 ? text : undefined })));
  await withClock(2 * HOUR_MS, () => publishDue(bus));
  assert.deepEqual(await readTexts(bus), texts);
});

test("publishes a delayed event and a missed occurrence once when two processes race", async ({ bus, open }) => {
  await using other = await open();
  await bus.publish("a", "", { due: inMs(DAY_MS) });
  const add = () => bus.publish("a", "yearly", YEARLY);
  const { id } = await add();
  await withClock(1000 * DAY_MS, async () => {
    await add();
    await Promise.all([bus, other].map(publishDue));
    assert.deepEqual((await readTexts(bus)).sort(), ["", "yearly"]);
  });
  assert.deepEqual((await listSchedules(bus)).map(({ id }) => id), [id]);
});

test("goes on with a recurring event after a clock that was ahead", async ({ bus }) => {
  await bus.publish("a", "", { cron: "* * * * * *", timeZone: "UTC" });
  await withClock(365 * DAY_MS, () => publishDue(bus));
  assert.equal(await publishDue(bus), 1);
});

test("publishes only the events that were due at the call, however long that takes", async ({ bus }) => {
  await bus.publish("a", "", { cron: "* * * * *", timeZone: "UTC" });
  await withClock(HOUR_MS, async () => {
    // As on a slow disk, minutes pass during each step.
    const { now } = Date;
    let readings = 0;
    Date.now = () => now() + Math.min(readings++, 100) * MINUTE_MS;
    assert.equal(await publishDue(bus), 1);
  });
});

test("publishes no event early when a clock that was ahead is corrected during the call", async ({ bus }) => {
  await bus.publish("a", "", { due: inMs(HOUR_MS) });
  const { now } = Date;
  let readings = 0;
  using _corrected = replaceMethod(Date, "now", () => now() + (readings++ === 0 ? DAY_MS : 0));
  assert.equal(await publishDue(bus), 0);
});

test("follows a clock that is set back, and repeats no occurrence once that clock is corrected", async ({ bus }) => {
  const add = () => bus.publish("a", "", { cron: "0 * * * *", timeZone: "UTC" });
  await atTime("2030-01-01T12:00:30Z", add);
  const steps: [at: string, events: number, due: string][] = [
    // A difference of less than a minute is not a wrong clock.
    ["2030-01-01T11:59:50Z", 0, "2030-01-01T13"],
    ["2020-01-01T00:30:00Z", 0, "2020-01-01T01"],
    ["2030-01-01T12:00:20Z", 0, "2030-01-01T13"],
    // The occurrence at the full hour has passed before this process notices the change.
    ["2020-01-01T00:00:30Z", 1, "2020-01-01T01"],
    ["2020-01-01T01:00:30Z", 1, "2020-01-01T02"],
  ];
  for (const [at, ...expected] of steps) {
    const events = await atTime(at, () => publishDue(bus));
    // A deployment may publish the schedule again at any time.
    const { time } = await atTime(at, add);
    assert.deepEqual([events, time.slice(0, 13)], expected, at);
  }
});

// A time to live counts from when the event is due.

test("gives an event that is published late only the time that it has left", async ({ bus }) => {
  await using events = bus.subscribe("a");
  await events.ready;
  const due = inMs(HOUR_MS);
  await bus.publish("a", "expired", { due, ttlMs: 10 * MINUTE_MS });
  await bus.publish("a", "late", { due, ttlMs: 60 * MINUTE_MS });
  await withClock(HOUR_MS + 20 * MINUTE_MS, async () => {
    await publishDue(bus);
    for (const key of [undefined, "k"]) {
      await bus.publish("a", "expired", { due, ttlMs: 10 * MINUTE_MS, key });
      await bus.publish("a", "overdue", { due, ttlMs: 60 * MINUTE_MS, key: key && "other" });
    }
    const received = await take(events, 3);
    assert.deepEqual(received.map((event) => event.text()), ["late", "overdue", "overdue"]);
    for (const { headers } of received) assert(Number(headers?.["ttl-ms"]) <= 40 * MINUTE_MS + 5);
  });
}, ALL);

test("counts the time to live of missed occurrences from the last one", async ({ bus }) => {
  for (const minutes of [10, 50]) {
    await bus.publish("a", `${minutes}`, { cron: "0 * * * *", timeZone: "UTC", ttlMs: minutes * MINUTE_MS });
  }
  const untilFullHour = HOUR_MS - Date.now() % HOUR_MS;
  await withClock(untilFullHour + 100 * DAY_MS + 20 * MINUTE_MS, async () => {
    await publishDue(bus);
    assert.deepEqual(await readTexts(bus), ["50"]);
  });
});

// Expired events and the limits.

test("removes the expired events of a group without a worker, and lists their jobs", async ({ bus, prune }) => {
  for (const group of ["idle", "ahead"]) await bus.work(group, "job").return();
  await bus.publish("other", "live");
  const { id } = await bus.publish("job", "x".repeat(1000), { ttlMs: 0 });
  await bus.publish("job", "x".repeat(1000), { ttlMs: 0 });
  await bus.groups?.cancel("ahead", [id]);
  assert.equal((await prune({ maxBytes: 300 })).events, 2);
  assert.deepEqual(await readTexts(bus), ["live"]);
  assert.deepEqual((await bus.groups?.list())?.map(({ expired }) => expired), [2, 2]);
  assert.equal((await bus.groups?.job("idle", id))?.state, "expired");
});

test("counts the bytes of an expired event that replaces another", async ({ bus, prune }) => {
  await bus.publish("valve", "open");
  await bus.publish("valve", "x".repeat(1000), { ttlMs: 0 });
  await bus.publish("other", "newest");
  assert.equal((await prune({ keep: 2 })).events, 0);
  assert.equal((await prune({ maxBytes: 1000 })).events, 2);
  assert.deepEqual(await readTexts(bus), ["newest"]);
});
