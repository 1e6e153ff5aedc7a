/** Headers of events in a directory: the files in `headers/`. */
import assert from "node:assert/strict";
import { DirectoryBus, prune } from "../../../../lib/backends/directory/mod.ts";
import { generateIdentity } from "../../../../lib/core/bus/identity.ts";
import { type BusEvent, RefusedEventError } from "../../../../mod.ts";
import { take } from "../../../support/reading.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { listNames, nameAt } from "../bus_files.ts";

const headers = { "content-type": "text/plain; charset=utf-8", traceparent: "00-ä" };

/** Reads all stored events with a bus of its own, which has cached none. */
async function storedEvents(path: string, count: number): Promise<BusEvent[]> {
  await using bus = new DirectoryBus(path);
  await using events = bus.subscribe(">", { from: "start" });
  return await take(events, count);
}

/** Returns the names of the files in `headers/`. */
function headerFiles(path: string): string[] {
  return Array.from(Deno.readDirSync(`${path}/headers`), ({ name }) => name).sort();
}

Deno.test("an event keeps its headers, and its file holds the payload alone", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const { id } = await bus.publish("n", "1", { headers: { ...headers, "Content-Type": "text/plain" } });
  await bus.publish("n", "2", { headers: {} });
  await bus.publish("n", "3", { headers, via: [generateIdentity()] });
  assert.deepEqual((await storedEvents(path, 3)).map((event) => event.headers), [
    { ...headers, "content-type": "text/plain" },
    undefined,
    headers,
  ]);
  assert.match(id, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d,\d{9}\+0000_n$/);
  assert.equal(Deno.readTextFileSync(`${path}/events/${id}`), "1");
});

Deno.test("an event without headers costs no search for them", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "1");
  const { lstatSync } = Deno;
  const looked: string[] = [];
  Deno.lstatSync = (path) => {
    looked.push(String(path));
    return lstatSync(path);
  };
  try {
    await storedEvents(directory.path, 1);
  } finally {
    Deno.lstatSync = lstatSync;
  }
  assert.deepEqual(looked.filter((path) => path.includes("/headers")), []);
  assert(!exists(`${directory.path}/headers`));
});

Deno.test("headers that cannot be sent are refused, and nothing is published", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const [name, value] of [["a b", "1"], ["a", "1\n2"], ["a", "x".repeat(9000)]]) {
    await assert.rejects(bus.publish("n", "1", { headers: { [name]: value } }), RefusedEventError);
  }
  assert(!exists(`${directory.path}/events`));
});

Deno.test("an event whose headers are missing or damaged is delivered without them", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const secret = `${path}/secret`;
  Deno.writeTextFileSync(secret, JSON.stringify(headers));
  const damages: ((file: string) => void)[] = [
    (file) => Deno.removeSync(file),
    (file) => Deno.writeTextFileSync(file, '{"content-type":"te'),
    (file) => Deno.writeTextFileSync(file, '{"content-type":1}'),
    (file) => Deno.writeTextFileSync(file, ""),
    (file) => Deno.writeTextFileSync(file, JSON.stringify({ a: "x".repeat(100_000) })),
    (file) => (Deno.removeSync(file), Deno.mkdirSync(file)),
    (file) => (Deno.removeSync(file), Deno.symlinkSync(secret, file)),
  ];
  for (const [i, damage] of damages.entries()) {
    const { id } = await bus.publish("n", `${i}`, { headers });
    damage(`${path}/headers/${id}`);
  }
  const events = await storedEvents(path, damages.length);
  assert.deepEqual(events.map((event) => [event.text(), event.headers]), damages.map((_, i) => [`${i}`, undefined]));
});

Deno.test("headers are not read through a link in the place of headers/", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  await bus.publish("n", "1", { headers });
  Deno.renameSync(`${path}/headers`, `${directory.path}/elsewhere`);
  Deno.symlinkSync(`${directory.path}/elsewhere`, `${path}/headers`);
  assert.equal((await storedEvents(path, 1))[0].headers, undefined);
});

Deno.test("an event without headers has none, even if its name looks like that of an event with headers", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  const name = nameAt(0).replace("+00:00", "+0000");
  Deno.writeTextFileSync(`${directory.path}/events/${name}`, "1");
  const [event] = await storedEvents(directory.path, 1);
  assert.deepEqual([event.id, event.text(), "headers" in event], [name, "1", false]);
});

Deno.test("prune removes the headers of the events that it removes", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  for (const via of [undefined, [generateIdentity()], undefined]) await bus.publish("n", "1", { headers, via });
  assert.equal((await prune(path, { keep: 1 })).events, 2);
  assert.deepEqual(headerFiles(path), listNames(path));
});

Deno.test("prune removes old headers whose event was removed by hand", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const ids = [];
  for (let i = 0; i < 3; i++) ids.push((await bus.publish("n", "1", { headers })).id);
  for (const id of ids.slice(0, 2)) Deno.removeSync(`${path}/events/${id}`);
  // The second one may belong to an event that is being published.
  for (const id of [ids[0], ids[2]]) Deno.utimeSync(`${path}/headers/${id}`, 0, 0);
  await prune(path, {});
  assert.deepEqual(headerFiles(path), ids.slice(1));
});

Deno.test("an event that cannot be published leaves none of its headers", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  Deno.mkdirSync(`${path}/tmp`);
  Deno.writeTextFileSync(`${path}/events`, "");
  await assert.rejects(bus.publish("n", "1", { headers }));
  assert.deepEqual([...Deno.readDirSync(`${path}/tmp`)], []);
  assert(!exists(`${path}/headers`) || headerFiles(path).length === 0);
});
