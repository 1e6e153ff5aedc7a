/** Events that are published at the same time. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { publishInOrder } from "../../../../lib/core/bus/publish/batch.ts";
import { toCopy } from "../../../support/copies.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { listNames, make, nameAt, readPayloads, readStored } from "../bus_files.ts";

const numbers = (count: number) => Array.from({ length: count }, (_, i) => `${i}`);

Deno.test("events keep the order of the calls, with and without sync and headers", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using live = bus.subscribe("n");
  await live.ready;
  const createHeaders = (i: number) => i % 3 === 0 ? undefined : { a: `${i % 2}` };
  await Promise.all(
    numbers(250).map((text, i) => bus.publish("n", text, { sync: i % 5 > 0, headers: createHeaders(i) })),
  );
  await using other = new DirectoryBus(directory.path);
  for (const events of [live, other.subscribe("n", { from: "start" })]) {
    const found = (await take(events, 250)).map((event) => [event.text(), event.headers]);
    assert.deepEqual(found, numbers(250).map((text, i) => [text, createHeaders(i)]));
  }
});

Deno.test("events with the same headers share one file", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const published = await Promise.all(["1", "1", "2"].map((a) => bus.publish("n", "", { headers: { a } })));
  assert.deepEqual(published.map(({ id }) => Deno.statSync(`${directory.path}/headers/${id}`).nlink), [2, 2, 1]);
});

Deno.test("copies of one event that are published at once are stored once", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const time = "2026-05-03T03:09:37.000000009Z";
  const copies = [toCopy({ time }), toCopy({ time }), toCopy({ time, via: ["0".repeat(32)] })];
  const published = await Promise.all(copies.map((options) => bus.publish("n", "1", options)));
  assert.deepEqual([...new Set(published.map(({ id }) => id))], listNames(directory.path));
  assert.equal(listNames(directory.path).length, 1);
});

Deno.test("a caller may change its payload once it has called publish", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const payload = new TextEncoder().encode("red");
  const publishing = bus.publish("n", payload);
  payload.fill(0);
  await publishing;
  assert.deepEqual(readPayloads(directory.path), ["red"]);
});

Deno.test("close waits for the events that are being written", async () => {
  using directory = temporaryDirectory();
  const bus = new DirectoryBus(directory.path);
  for (const text of numbers(150)) bus.publish("n", text);
  bus.publish("n", "150", { key: "last" });
  await bus.close();
  assert.deepEqual(readPayloads(directory.path), numbers(151));
});

for (const [failure, wrong] of [["is refused", { topic: "two words" }], ["fails", { headers: { a: "b" } }]] as const) {
  Deno.test(`a series publishes no event after one that ${failure}`, async () => {
    using directory = temporaryDirectory();
    Deno.writeTextFileSync(`${directory.path}/headers`, "");
    await using bus = new DirectoryBus(directory.path);
    const events = numbers(600).map((payload, i) => ({ topic: "n", payload, ...i === 130 ? wrong : {} }));
    let count = 0;
    await assert.rejects(async () => {
      for await (const _ of publishInOrder(bus, events)) count++;
    });
    await bus.publish("n", "later");
    assert.deepEqual([count, readPayloads(directory.path)], [130, [...numbers(130), "later"]]);
    assert.deepEqual([...Deno.readDirSync(`${directory.path}/tmp`)], []);
  });
}

Deno.test("a listing keeps the order of events that are renamed while it runs, though dated before", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const [first, second] = [nameAt(1), nameAt(2)];
  make(path, []);
  const { readDir } = Deno;
  // The listing has passed the place of the first event when both arrive.
  Deno.readDir = async function* (listed) {
    Deno.readDir = readDir;
    make(path, [first, second]);
    for await (const entry of readDir(listed)) if (entry.name !== first) yield entry;
  };
  try {
    assert.deepEqual(await readStored(path, { from: "start", resumable: true }), [first, second]);
  } finally {
    Deno.readDir = readDir;
  }
});

Deno.test("a listing has a stored event of a wrong date when it outlasts the second of its arrival", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const name = "2999-01-01T00:00:00,000000000+00:00_n";
  make(path, [name]);
  const { readDir } = Deno;
  Deno.readDir = async function* (listed) {
    Deno.readDir = readDir;
    Deno.writeTextFileSync(`${path}/events/README`, "");
    await new Promise((resolve) => setTimeout(resolve, 1001 - Date.now() % 1000));
    yield* readDir(listed);
  };
  try {
    assert.deepEqual(await readStored(path, { from: "start" }), [name]);
  } finally {
    Deno.readDir = readDir;
  }
});

Deno.test("an event that cannot be written does not fail those of other callers", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/headers`, "");
  await using bus = new DirectoryBus(directory.path);
  const results = await Promise.allSettled([bus.publish("n", "1", { headers: { a: "b" } }), bus.publish("n", "2")]);
  assert.deepEqual([results.map(({ status }) => status), readPayloads(directory.path)], [["rejected", "fulfilled"], [
    "2",
  ]]);
});

Deno.test("a series that fails does not fail the event of another caller that waits behind it", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/headers`, "");
  await using bus = new DirectoryBus(directory.path);
  const results = await Promise.allSettled([
    bus.enqueue("n", "1", { headers: { a: "b" } }),
    bus.publish("n", "other"),
    bus.enqueue("n", "2"),
  ]);
  assert.deepEqual(results.map(({ status }) => status), ["rejected", "fulfilled", "rejected"]);
  assert.deepEqual(readPayloads(directory.path), ["other"]);
});
