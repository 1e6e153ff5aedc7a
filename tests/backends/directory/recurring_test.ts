/** The recurring events of a directory, with processes that race, stop and are killed. */
import assert from "node:assert/strict";
import { DuePublisher } from "../../../lib/backends/directory/delayed/due_publisher.ts";
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import type { Published, PublishOptions } from "../../../mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { listNames, readEvents, readPayloads } from "./bus_files.ts";

const DAILY = { cron: "0 3 * * *", timeZone: "UTC" };

/** Returns a clock that stands at a time of January 2020, such as `02T03:00`. */
function clockAt(time: string): () => bigint {
  return () => BigInt(Date.parse(`2020-01-${time}Z`)) * 1_000_000n;
}

async function add(path: string, time: string, payload = "1", options: PublishOptions = {}): Promise<Published> {
  await using bus = new DirectoryBus(path, { clock: clockAt(time) });
  return await bus.publish("n", payload, { ...DAILY, ...options });
}

/** Publishes the events that are due at a time. Returns the errors. */
async function tick(path: string, time: string): Promise<unknown[]> {
  const errors: unknown[] = [];
  const onFailure = (error: unknown) => void errors.push(error);
  await using publisher = new DuePublisher(path, { onFailure }, clockAt(time));
  await publisher.publishDue(await publisher.delayed.list(onFailure));
  return errors;
}

function listFiles(path: string): string[] {
  return Array.from(Deno.readDirSync(path), ({ name }) => name);
}

/**
 * Runs an action, and interrupts it before one of its changes of files.
 *
 * @param step the number of changes before the interruption
 * @param interrupt returns whether the process is killed there. Then all its further changes fail
 * @returns whether the action had so many changes
 */
async function interrupted(step: number, interrupt: () => boolean, action: () => Promise<unknown>): Promise<boolean> {
  const { openSync, renameSync, removeSync, mkdirSync } = Deno;
  const originals = { openSync, renameSync, removeSync, mkdirSync };
  let changes = 0;
  let isKilled = false;
  for (const [name, original] of Object.entries(originals)) {
    Reflect.set(Deno, name, (...args: unknown[]) => {
      if (changes++ === step) isKilled = interrupt();
      if (isKilled) throw new Error("killed");
      return Reflect.apply(original, Deno, args);
    });
  }
  try {
    await action();
  } finally {
    Object.assign(Deno, originals);
  }
  return changes > step;
}

Deno.test("a recurring event is published at each of its times, and keeps its id", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const { id, time } = await add(path, "01T12:00", "1", { timeZone: "Europe/Berlin", headers: { a: "b" } });
  assert.equal(time, "2020-01-02T02:00:00.000000000Z");
  for (const [now, count] of [["02T01:59", 0], ["02T02:00", 1], ["02T02:00", 1], ["03T02:00", 2]] as const) {
    assert.deepEqual([await tick(path, now), listNames(path).length], [[], count]);
  }
  await using bus = new DirectoryBus(path);
  assert.deepEqual(await bus.later.list(), [
    { id, time: "2020-01-04T02:00:00.000000000Z", topic: "n", cron: "0 3 * * *", timeZone: "Europe/Berlin" },
  ]);
  assert.deepEqual([await bus.later.cancel(id), await bus.later.cancel(id)], [true, false]);
  assert.deepEqual(listFiles(`${path}/later/recurring`), []);
  const events = await Array.fromAsync(bus.subscribe("n", { from: "start", until: "now" }));
  assert.deepEqual(events.map((event) => [event.text(), event.headers]), [["1", { a: "b" }], ["1", { a: "b" }]]);
});

Deno.test("a subscriber publishes one occurrence after a downtime of years", async () => {
  using directory = temporaryDirectory();
  await add(directory.path, "01T12:00", "1", { cron: "@yearly" });
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe("n", { from: "start" });
  assert.equal((await events.next()).value?.text(), "1");
  assert(Date.parse((await bus.later.list())[0].time) > Date.now());
  assert.equal(listNames(directory.path).length, 1);
});

Deno.test("an occurrence is published once wherever a process is killed, even if its event is removed", async () => {
  for (const restart of ["02T03:01", "09T12:00"]) {
    for (let step = 0;; step++) {
      using directory = temporaryDirectory();
      const { path } = directory;
      const { id } = await add(path, "01T12:00", "1", { headers: { a: "b" } });
      if (!await interrupted(step, () => true, () => tick(path, "02T03:00"))) break;
      const before = listNames(path);
      for (const name of before) Deno.removeSync(`${path}/events/${name}`);
      assert.deepEqual(await tick(path, restart), []);
      assert.deepEqual(readPayloads(path), before.length === 1 && restart === "02T03:01" ? [] : ["1"], `step ${step}`);
      await tick(path, "20T03:00");
      assert.equal(listFiles(`${path}/later/recurring/${id}`).length, 3);
    }
  }
});

Deno.test("a cancel ends the series at each step of an occurrence", async () => {
  for (let step = 0;; step++) {
    using directory = temporaryDirectory();
    const { path } = directory;
    const { id } = await add(path, "01T12:00");
    await using other = new DuePublisher(path);
    let published: string[] = [];
    let cancelling: Promise<boolean> | undefined;
    const cancel = () => {
      cancelling = other.delayed.recurring.cancel(id);
      published = listNames(path);
      return false;
    };
    if (!await interrupted(step, cancel, async () => assert.deepEqual(await tick(path, "02T03:00"), []))) break;
    assert(await cancelling);
    await tick(path, "09T03:00");
    assert.deepEqual([listNames(path), listFiles(`${path}/later/recurring`)], [published, []], `step ${step}`);
  }
});

Deno.test("publishers that have read the same state publish one occurrence", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await add(path, "01T12:00");
  const publishers = Array.from({ length: 5 }, () => new DuePublisher(path, {}, clockAt("02T03:00")));
  const lists = await Promise.all(publishers.map(({ delayed }) => delayed.list()));
  const results = await Promise.all(publishers.map((publisher, at) => publisher.publishDue(lists[at])));
  assert.deepEqual([results.every(Boolean), readPayloads(path)], [true, ["1"]]);
  assert.deepEqual(lists.map(([{ time }]) => time), lists.map(() => "2020-01-03T03:00:00.000000000Z"));
});

Deno.test("adding an event again neither doubles it nor drops an occurrence that was missed", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const first = await add(path, "01T12:00");
  assert.deepEqual(await add(path, "02T03:05"), first);
  await tick(path, "02T03:06");
  await add(path, "02T03:07");
  await tick(path, "02T03:08");
  assert.deepEqual(readPayloads(path), ["1"]);
  assert.notEqual((await add(path, "02T03:09", "2")).id, first.id);
});

Deno.test("an event replaces the one with its topic and deduplication id, and counts from then on", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const { id } = await add(path, "01T12:00", "old", { cron: "@yearly", deduplicationId: "k" });
  const replaced = await add(path, "05T12:00", "new", { deduplicationId: "k" });
  assert.deepEqual(replaced, { id, time: "2020-01-06T03:00:00.000000000Z" });
  await tick(path, "05T12:01");
  await tick(path, "06T03:00");
  assert.deepEqual(readEvents(path), [{ topic: "n", payload: "new" }]);
  await using bus = new DirectoryBus(path);
  assert.notEqual((await bus.publish("other", "", { ...DAILY, deduplicationId: "k" })).id, id);
});

Deno.test("prune removes what a publisher leaves that is killed while it adds an event", async () => {
  for (let step = 0;; step++) {
    using directory = temporaryDirectory();
    const { path } = directory;
    if (!await interrupted(step, () => true, () => add(path, "01T12:00").catch(() => {}))) break;
    const { id } = await add(path, "01T12:00");
    const recurring = `${path}/later/recurring`;
    for (const name of listFiles(recurring)) Deno.utimeSync(`${recurring}/${name}`, 0, 0);
    await prune(path, { keep: 1 });
    assert.deepEqual(listFiles(recurring), [id]);
  }
});

Deno.test("a damaged or linked recurring event is reported, and the others are published", async () => {
  using directory = temporaryDirectory();
  const [path, other] = [`${directory.path}/bus`, `${directory.path}/other`];
  await add(path, "01T12:00");
  const damaged = await add(path, "01T12:00", "damaged");
  Deno.writeTextFileSync(`${path}/later/recurring/${damaged.id}/event.json`, "");
  const linked = await add(other, "01T12:00", "secret");
  Deno.symlinkSync(`${other}/later/recurring/${linked.id}`, `${path}/later/recurring/${linked.id}`);
  assert.deepEqual([(await tick(path, "02T03:00")).length, readPayloads(path)], [2, ["1"]]);
  await using bus = new DirectoryBus(path);
  for (const { id } of [damaged, linked]) assert(await bus.later.cancel(id));
  assert.deepEqual([await tick(path, "02T03:00"), await tick(other, "02T03:00")], [[], []]);
  assert.deepEqual(readPayloads(other), ["secret"]);
});
