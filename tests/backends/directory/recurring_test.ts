/** The recurring events of a directory, at chosen times. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { listNames, readEvents, readPayloads } from "./bus_files.ts";
import { add, DAILY, listFiles, tick } from "./recurring_events.ts";

Deno.test("a recurring event is published at each of its times, and keeps its id", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const { id, time } = await add(path, "01T12:00", "1", { timeZone: "Europe/Berlin", headers: { a: "b" } });
  assert.equal(time, "2020-01-02T02:00:00.000000000Z");
  for (const [now, count] of [["02T01:59", 0], ["02T02:00", 1], ["02T02:00", 1], ["03T02:00", 2]] as const) {
    await tick(path, now);
    assert.equal(listNames(path).length, count);
  }
  await using bus = new DirectoryBus(path);
  assert.deepEqual(await bus.later.list(), [
    { id, time: "2020-01-04T02:00:00.000000000Z", topic: "n", size: 1, cron: "0 3 * * *", timeZone: "Europe/Berlin" },
  ]);
  assert.deepEqual([await bus.later.cancel(id), await bus.later.cancel(id)], [true, false]);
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

Deno.test("publishers that have read the same state publish one occurrence", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await add(path, "01T12:00");
  await Promise.all(Array.from({ length: 5 }, () => tick(path, "02T03:00")));
  assert.deepEqual([readPayloads(path), listFiles(`${path}/tmp`)], [["1"], []]);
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

Deno.test("an event replaces the one with its topic and idempotency key, and counts from then on", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const { id } = await add(path, "01T12:00", "old", { cron: "@yearly", key: "k" });
  const replaced = await add(path, "05T12:00", "new", { key: "k" });
  assert.deepEqual(replaced, { id, time: "2020-01-06T03:00:00.000000000Z" });
  await tick(path, "05T12:01");
  await tick(path, "06T03:00");
  assert.deepEqual(readEvents(path), [{ topic: "n", payload: "new" }]);
  await using bus = new DirectoryBus(path);
  assert.notEqual((await bus.publish("other", "", { ...DAILY, key: "k" })).id, id);
});
