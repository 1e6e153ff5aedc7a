/** Headers of events in a directory: the files in `headers/`. */
import assert from "node:assert/strict";
import { DirectoryBus, type RawEvent } from "../../../../lib/backends/mod.ts";
import { generateIdentity } from "../../../../lib/core/bus/identity.ts";
import { RefusedEventError } from "../../../../mod.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { REJECT_ON_LOSS, take } from "../../../support/reading.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { listNames } from "../bus_files.ts";

const headers = { "content-type": "text/plain; charset=utf-8", traceparent: "00-ä" };

/** Reads all stored events with a bus of its own, which has cached none. */
async function storedEvents(path: string, count: number): Promise<RawEvent[]> {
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

Deno.test("headers are not read through a link in the place of headers/", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  await bus.publish("n", "1", { headers });
  Deno.renameSync(`${path}/headers`, `${directory.path}/elsewhere`);
  Deno.symlinkSync(`${directory.path}/elsewhere`, `${path}/headers`);
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await assert.rejects(events.next(), /headers is a symbolic link, which is not followed/);
});

Deno.test("prune removes the headers of the events that it removes", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  for (const via of [undefined, [generateIdentity()], undefined]) await bus.publish("n", "1", { headers, via });
  assert.equal((await pruneDirectory(path, { keep: 1 })).events, 2);
  assert.deepEqual(headerFiles(path), listNames(path));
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
