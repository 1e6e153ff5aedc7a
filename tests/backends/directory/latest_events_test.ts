/** Subscriptions that begin with the last events of their topics. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import type { RawSubscription } from "../../../lib/core/bus/bus.ts";
import { assumeConfinement } from "../../support/confinement.ts";
import { until, within } from "../../support/deadline.ts";
import { needsLinux } from "../../support/linux.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { countListings, make, nameAt } from "./bus_files.ts";
import { gap, resumeAt, told, toldFrom } from "./reported_gaps.ts";

const [red, blue, newRed, newBlue] = ["red", "blue", "red", "blue"].map((topic, i) => nameAt(i * 1000, topic));

/** Creates a bus that has not changed for an hour, and its index. */
async function busWith(events: readonly string[]) {
  const directory = temporaryDirectory();
  const { path } = directory;
  make(path, events);
  const hourAgo = new Date(Date.now() - 3_600_000);
  Deno.utimeSync(`${path}/events`, hourAgo, hourAgo);
  await readLatestFromDisk(path);
  return directory;
}

/** Returns the stored last events of a bus, as a new process reads them. */
async function readLatestFromDisk(path: string, filter = ">"): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  return await findLatest(bus, filter);
}

async function findLatest(bus: DirectoryBus, filter = ">"): Promise<string[]> {
  const events = bus.subscribe(filter, { from: "latest", until: "now" });
  return (await within(Array.fromAsync(events), "the end")).map(({ id }) => id);
}

async function collectIds(events: RawSubscription, count: number): Promise<(string | undefined)[]> {
  const ids = [];
  while (ids.length < count) ids.push((await within(events.next(), "an event")).value?.id);
  return ids;
}

Deno.test("a new process reads the last events without a listing while the directory has not changed", async () => {
  using bus = await busWith([red, blue, newRed]);
  using listings = countListings(`${bus.path}/events`);
  assert.deepEqual(await readLatestFromDisk(bus.path), [blue, newRed]);
  assert.deepEqual(await readLatestFromDisk(bus.path, "red"), [newRed]);
  assert.equal(listings.count, 0);
});

Deno.test("the last events are correct after changes that no process has seen", async () => {
  using bus = await busWith([red, blue, newRed]);
  make(bus.path, [newBlue]);
  assert.deepEqual(await readLatestFromDisk(bus.path), [newRed, newBlue]);
  Deno.removeSync(`${bus.path}/events/${newRed}`);
  assert.deepEqual(await readLatestFromDisk(bus.path), [red, newBlue]);
});

Deno.test("a running bus returns the last events with those that it has published since", async () => {
  using directory = await busWith([red, blue, newRed]);
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await using _open = bus.subscribe("other");
  await _open.ready;
  assert.deepEqual(await findLatest(bus), [blue, newRed]);
  const { id } = await bus.publish("blue", "");
  assert.deepEqual(await findLatest(bus), [newRed, id]);
  assert.deepEqual(await findLatest(bus, "red"), [newRed]);
  assert.deepEqual(await findLatest(bus, "green"), []);
});

Deno.test("when the last event of a topic is removed, a running bus returns the one before it", async () => {
  using directory = await busWith([red, blue, newRed]);
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await using _open = bus.subscribe("other");
  await _open.ready;
  assert.deepEqual(await findLatest(bus), [blue, newRed]);
  Deno.removeSync(`${path}/events/${newRed}`);
  assert.deepEqual(await findLatest(bus), [red, blue]);
  await pruneDirectory(path, { keep: 1 });
  assert.deepEqual(await findLatest(bus), [blue]);
  await using live = bus.subscribe(">", { from: "latest" });
  assert.deepEqual(await collectIds(live, 1), [blue]);
});

/** Opens a bus in a directory of a group, and watches it until the bus closes. */
async function watchSharedBus(path: string): Promise<DirectoryBus> {
  Deno.chmodSync(path, 0o2770);
  const bus = new DirectoryBus(path);
  await bus.publish("other", "");
  await bus.subscribe("other").ready;
  return bus;
}

for (const from of ["latest", "retained", { last: 1 }] as const) {
  Deno.test(`a shared bus returns the event before the removed ones from ${JSON.stringify(from)}`, async () => {
    using _confinement = assumeConfinement();
    using directory = temporaryDirectory();
    await using bus = await watchSharedBus(directory.path);
    const publish = async () => (await bus.publish("color", "red", { headers: { retain: "true" } })).id;
    const kept = await publish();
    for (const resumable of [false, true]) {
      const read = () => Array.fromAsync(bus.subscribe("color", { from, until: "now", resumable }), ({ id }) => id);
      const removed = [await publish(), await publish()];
      assert.deepEqual(await read(), [removed[1]]);
      for (const id of removed) Deno.removeSync(`${directory.path}/events/${id}`);
      assert.deepEqual(await read(), [kept]);
    }
  });
}

Deno.test("a new process does not count an event that was removed while another one watched a shared bus", async () => {
  using _confinement = assumeConfinement();
  using directory = temporaryDirectory();
  const { path } = directory;
  {
    await using bus = await watchSharedBus(path);
    const { id } = await bus.publish("color", "red");
    await bus.summary();
    Deno.removeSync(`${path}/events/${id}`);
    // The index records no timestamp that is too recent to trust.
    const earlier = new Date(Date.now() - 3000);
    Deno.utimeSync(`${path}/events`, earlier, earlier);
    await bus.summary();
  }
  await using bus = new DirectoryBus(path);
  assert.deepEqual((await bus.summary()).map(({ topic }) => topic), ["other"]);
});

Deno.test(
  needsLinux("inotify", "a busy shared bus does not list its directory for each query of the last events"),
  async () => {
    using _confinement = assumeConfinement();
    using directory = temporaryDirectory();
    await using bus = await watchSharedBus(directory.path);
    // A periodic listing may coincide with some of the queries.
    await until("a query without a listing", async () => {
      using listings = countListings(`${directory.path}/events`);
      const { id } = await bus.publish("color", "red");
      assert.deepEqual(await findLatest(bus, "color"), [id]);
      return listings.count === 0;
    });
  },
);

Deno.test("a subscriber that resumes among the latest events gets a gap for one that was removed meanwhile", async () => {
  const green = nameAt(5000, "green");
  using directory = await busWith([red, blue, newRed, newBlue, green]);
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe(">", { from: "latest", resumable: true });
  assert.deepEqual(await told(events, 1), [newRed]);
  const from = resumeAt(events);
  await pruneDirectory(directory.path, { keep: 2 });
  assert.deepEqual(await toldFrom(bus, from, ">"), [newBlue, green]);
  await pruneDirectory(directory.path, { keep: 1 });
  assert.deepEqual(await toldFrom(bus, from, ">"), [gap(undefined, newBlue), green]);
});
