/** Subscriptions that begin with the last events of their topics, from memory, from `DIR/latest`, and after a listing. */
import assert from "node:assert/strict";
import { DirectoryBus, prune } from "../../../../lib/backends/directory/mod.ts";
import { readLatest, writeLatest } from "../../../../lib/backends/directory/subscribe/latest_file.ts";
import type { Subscription } from "../../../../lib/bus/bus.ts";
import { within } from "../../../support/deadline.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { countListings, make, nameAt } from "../bus_files.ts";

const [red, blue, newRed, newBlue] = ["red", "blue", "red", "blue"].map((topic, i) => nameAt(i * 1000, topic));

/** Creates a bus that has not changed for an hour, and its file `latest`, if it has one. */
async function busWith(events: readonly string[], latest?: readonly string[]) {
  const directory = temporaryDirectory();
  const { path } = directory;
  make(path, events);
  const hourAgo = new Date(Date.now() - 3_600_000);
  Deno.utimeSync(`${path}/events`, hourAgo, hourAgo);
  if (latest !== undefined) await writeLatest(path, new Date().toISOString(), latest);
  return directory;
}

/** Returns the stored last events of a bus, as a new process reads them. */
async function latestIn(path: string, filter = ">"): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  return await latestOf(bus, filter);
}

async function latestOf(bus: DirectoryBus, filter = ">"): Promise<string[]> {
  const events = bus.subscribe(filter, { from: "latest", until: "now" });
  return (await within(Array.fromAsync(events), "the end")).map(({ id }) => id);
}

async function idsOf(events: Subscription, count: number): Promise<(string | undefined)[]> {
  const ids = [];
  while (ids.length < count) ids.push((await within(events.next(), "an event")).value?.id);
  return ids;
}

Deno.test("a new process reads the last events from the file while the directory has not changed", async () => {
  using bus = await busWith([red, blue, newRed], [blue, newRed]);
  using listings = countListings(`${bus.path}/events`);
  assert.deepEqual(await latestIn(bus.path), [blue, newRed]);
  assert.deepEqual(await latestIn(bus.path, "red"), [newRed]);
  assert.equal(listings.count, 0);
});

Deno.test("the last events are correct if the file `latest` lacks a change", async () => {
  using bus = await busWith([red, blue, newRed], [blue, newRed]);
  make(bus.path, [newBlue]);
  assert.deepEqual(await latestIn(bus.path), [newRed, newBlue]);
  Deno.removeSync(`${bus.path}/events/${newRed}`);
  assert.deepEqual(await latestIn(bus.path), [red, newBlue]);
});

Deno.test("a damaged file is not used", async () => {
  using bus = await busWith([red, blue], [red]);
  assert.deepEqual(await latestIn(bus.path), [red]);
  const text = Deno.readTextFileSync(`${bus.path}/latest`);
  for (const damaged of ["", text.slice(0, -10), text.replace("red", "tan"), "\n", "\n{}"]) {
    Deno.writeTextFileSync(`${bus.path}/latest`, damaged);
    assert.deepEqual(await latestIn(bus.path), [red, blue]);
  }
});

Deno.test("a live subscription begins with the file, and events that it lacks follow", async () => {
  using directory = await busWith([red, blue], [red]);
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await using events = bus.subscribe(">", { from: "latest" });
  assert.deepEqual(await idsOf(events, 2), [red, blue]);
  const { id } = await bus.publish("red", "");
  assert.deepEqual(await idsOf(events, 1), [id]);
});

Deno.test("the recent names add to the file what Ollie has published since", async () => {
  using directory = await busWith([red, blue], [red, blue]);
  const { path } = directory;
  await using publisher = new DirectoryBus(path);
  const { id } = await publisher.publish("red", "");
  const stored = await readLatest(path);
  assert.deepEqual([...stored?.latest.names ?? []], [blue, id]);
  assert.equal(stored?.isExact(), false);
  // Names from before the oldest file in recent/ may have been removed.
  await writeLatest(path, new Date(Date.now() - 3_600_000).toISOString(), [red, blue]);
  assert.equal(await readLatest(path), undefined);
});

Deno.test("a running bus lists the directory once for all that ask for the last events", async () => {
  using directory = await busWith([red, blue, newRed]);
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await using _open = bus.subscribe("other");
  await _open.ready;
  using listings = countListings(`${path}/events`);
  assert.deepEqual(await latestOf(bus), [blue, newRed]);
  assert.equal(listings.count, 1);
  const { id } = await bus.publish("blue", "");
  assert.deepEqual(await latestOf(bus), [newRed, id]);
  assert.deepEqual(await latestOf(bus, "red"), [newRed]);
  assert.deepEqual(await latestOf(bus, "green"), []);
});

Deno.test("a running bus reads an exact file once", async () => {
  using directory = await busWith([red, blue], [red, blue]);
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await using _open = bus.subscribe("other");
  await _open.ready;
  using listings = countListings(`${path}/events`);
  assert.deepEqual(await latestOf(bus), [red, blue]);
  Deno.removeSync(`${path}/latest`);
  assert.deepEqual(await latestOf(bus), [red, blue]);
  assert.equal(listings.count, 0);
});

Deno.test("when the last event of a topic is removed, a running bus returns the one before it", async () => {
  using directory = await busWith([red, blue, newRed]);
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await using _open = bus.subscribe("other");
  await _open.ready;
  assert.deepEqual(await latestOf(bus), [blue, newRed]);
  Deno.removeSync(`${path}/events/${newRed}`);
  assert.deepEqual(await latestOf(bus), [red, blue]);
  await prune(path, { keep: 1 });
  assert.deepEqual(await latestOf(bus), [blue]);
  await using live = bus.subscribe(">", { from: "latest" });
  assert.deepEqual(await idsOf(live, 1), [blue]);
});

Deno.test("the file replaces a link, and has the permissions of events/", async () => {
  using directory = await busWith([red]);
  const { path } = directory;
  Deno.writeTextFileSync(`${path}/secret`, "secret");
  Deno.symlinkSync(`${path}/secret`, `${path}/latest`);
  Deno.chmodSync(`${path}/events`, 0o750);
  assert.deepEqual(await latestIn(path), [red]);
  await writeLatest(path, new Date().toISOString(), [red]);
  assert.equal(Deno.readTextFileSync(`${path}/secret`), "secret");
  const { isFile, mode } = Deno.lstatSync(`${path}/latest`);
  assert.deepEqual([isFile, (mode ?? 0) & 0o777], [true, 0o640]);
  assert.deepEqual(Array.from(Deno.readDirSync(`${path}/tmp`)), []);
});

Deno.test("a small directory gets no file", async () => {
  using directory = temporaryDirectory();
  make(directory.path, [red]);
  assert.deepEqual(await latestIn(directory.path), [red]);
  assert(!exists(`${directory.path}/latest`));
});
