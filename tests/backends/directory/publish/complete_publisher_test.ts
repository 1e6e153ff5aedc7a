/** Copies of events in a directory, and events that are published once. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { generateIdentity } from "../../../../lib/core/bus/identity.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { RefusedEventError } from "../../../../mod.ts";
import { within } from "../../../support/deadline.ts";
import { take, takeTexts } from "../../../support/reading.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { listNames, readPayloads } from "../bus_files.ts";

const time = "2026-05-03T03:09:37.000000009Z";
const via = [generateIdentity()];

Deno.test("a copy has the time of the event that it is a copy of", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const copied = [
    await bus.publish("n", "1", { time }),
    await bus.publish("n", "2", { time: "2026-05-03T05:09:38,5+02:00", via }),
  ];
  assert.deepEqual(copied, [
    { id: "2026-05-03T03:09:37,000000009+00:00_n", time },
    { id: "2026-05-03T03:09:38,500000000Z_n", time: "2026-05-03T03:09:38.500000000Z" },
  ]);
  assert.deepEqual(listNames(directory.path), copied.map(({ id }) => id));
});

Deno.test("an event that is copied again is not written, also if a link copied it before", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe(">");
  await events.ready;
  const headers = { a: "1" };
  const first = await bus.publish("n", "1", { time, via, headers });
  for (const options of [{ time, via, headers }, { time, headers }, { time }]) {
    assert.deepEqual(await bus.publish("n", "1", options), first);
  }
  await bus.publish("n", "2");
  assert.deepEqual(await takeTexts(events, 2), ["1", "2"]);
  assert.equal(listNames(directory.path).length, 2);
  assert.deepEqual([...Deno.readDirSync(`${directory.path}/tmp`)], []);
});

Deno.test("events with one time and topic but different payloads are each kept once", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let round = 0; round < 2; round++) {
    for (const payload of ["a", "b", "", "aa"]) await bus.publish("n", payload, { time, via });
  }
  assert.deepEqual(readPayloads(directory.path), ["a", "b", "", "aa"]);
  assert.equal(listNames(directory.path).at(-1), "2026-05-03T03:09:37,000000012Z_n");
});

Deno.test("a copy with an invalid time is refused", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const wrong of ["", "yesterday", "1", "2026-13-01T00:00:00Z", "0001-01-01T00:00:00Z", "../../2026-05-03"]) {
    await assert.rejects(
      bus.publish("n", "1", { time: wrong }),
      new RefusedEventError(
        `cannot publish "n": ${JSON.stringify(wrong)} is not a time such as 2026-05-08T12:34:56.123456789Z`,
        { code: "invalid" },
      ),
    );
  }
  assert(!exists(`${directory.path}/events`));
});

Deno.test("a copy replaces the partial file of a killed process", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const id = "2026-05-03T03:09:37,000000009Z_n";
  for (const part of ["tmp", "via", "headers"]) {
    Deno.mkdirSync(`${path}/${part}`);
    Deno.writeTextFileSync(`${path}/${part}/${id}`, "{");
  }
  Deno.utimeSync(`${path}/tmp/${id}`, 0, 0);
  await using bus = new DirectoryBus(path);
  assert.equal((await bus.publish("n", "1", { time, via, headers: { a: "1" } })).id, id);
  await using events = bus.subscribe("n", { from: "start" });
  const [event] = await take(events, 1);
  assert.deepEqual([event.text(), event.via, event.headers], ["1", via, { a: "1" }]);
  assert.deepEqual([...Deno.readDirSync(`${path}/tmp`)], []);
});

Deno.test("a copy waits for another process that writes the same event", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const id = "2026-05-03T03:09:37,000000009Z_n";
  for (const part of ["tmp", "events"]) Deno.mkdirSync(`${path}/${part}`);
  Deno.writeTextFileSync(`${path}/tmp/${id}`, "1");
  // The file never gets so old that the publisher regards its process as killed.
  const now = realTime.dateNow;
  realTime.dateNow = () => Deno.lstatSync(path).mtime?.getTime() ?? now();
  try {
    await using bus = new DirectoryBus(path);
    const copying = bus.publish("n", "1", { time, via });
    await new Promise((resolve) => setTimeout(resolve));
    assert.deepEqual(listNames(path), []);
    Deno.renameSync(`${path}/tmp/${id}`, `${path}/events/${id}`);
    assert.deepEqual(await copying, { id, time });
  } finally {
    realTime.dateNow = now;
  }
  assert.deepEqual(readPayloads(path), ["1"]);
});

Deno.test("a copy does not wait for ever for a temporary file that another user changes again and again", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.publish("n", "1");
  const temporary = `${path}/tmp/2026-05-03T03:09:37,000000009+00:00_n`;
  const change = () => Deno.writeTextFileSync(temporary, "x");
  change();
  const changing = setInterval(change, 100);
  try {
    const { id } = await within(bus.publish("n", "2", { time }), "the copy");
    assert.equal(id, "2026-05-03T03:09:37,000000010+00:00_n");
  } finally {
    clearInterval(changing);
  }
});

Deno.test("an event with an idempotency key is published once in two minutes", async () => {
  using directory = temporaryDirectory();
  let now = 1_777_777_777_000_000_000n;
  await using bus = new DirectoryBus(directory.path, { clock: () => now });
  const publish = (payload: string, key: string) => bus.publish("n", payload, { key });
  const first = await publish("1", "a/2026_\n\ud800é");
  now += 119_000_000_000n;
  assert.deepEqual(await publish("2", "a/2026_\n\ud800é"), { ...first, duplicate: true });
  await publish("3", "b");
  now += 1_001_000_000n;
  assert.notDeepEqual(await publish("4", "a/2026_\n\ud800é"), first);
  assert.deepEqual(readPayloads(directory.path), ["1", "3", "4"]);
});

Deno.test("concurrent calls with one idempotency key publish one event", async () => {
  using directory = temporaryDirectory();
  const buses = Array.from({ length: 4 }, () => new DirectoryBus(directory.path));
  const calls = Array.from({ length: 40 }, (_, i) => {
    return buses[i % 4].publish("n", `${i}`, { key: `${i % 2}` });
  });
  const ids = new Set((await Promise.all(calls)).map(({ id }) => id));
  assert.deepEqual([...ids].sort(), listNames(directory.path));
  assert.equal(ids.size, 2);
  await Promise.all(buses.map((bus) => bus.close()));
});
