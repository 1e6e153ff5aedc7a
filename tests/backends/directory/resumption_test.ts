/** Subscriptions that resume at an earlier position, as clients of servers do, while events arrive with old names. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { within } from "../../support/deadline.ts";
import { needsLinux } from "../../support/linux.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { Arriving, Client } from "./arrivals.ts";
import { readStored } from "./bus_files.ts";
import { resumeAt } from "./reported_gaps.ts";
import { replace } from "./scripted_watch.ts";

/** Returns the present position in a directory, as a new process finds it. */
async function readPosition(path: string): Promise<{ after: string }> {
  await using bus = new DirectoryBus(path);
  await using subscription = bus.subscribe(">", { resumable: true });
  await subscription.ready;
  return resumeAt(subscription);
}

Deno.test("a subscription that resumes within one process delivers each event once, however old its name is", async () => {
  using directory = temporaryDirectory();
  const arriving = new Arriving(directory.path);
  await using bus = new DirectoryBus(directory.path);
  await using standing = bus.subscribe([]);
  await standing.ready;
  const client = new Client();
  for (let round = 0; round < 20; round++) {
    // Events arrive while the client is away, and while it is connected.
    for (const age of [0, 20, 100_000 * round, 0]) arriving.arrive(age);
    const reading = client.read(bus, `end.${round}`);
    for (const age of [30, 0, 50_000_000, 0]) arriving.arrive(age);
    arriving.arrive(0, `end.${round}`);
    await reading;
  }
  assert.deepEqual(client.received.toSorted(), arriving.names.toSorted());
});

Deno.test("a subscription that resumes in another process delivers what arrived since, and no older event", async () => {
  using directory = temporaryDirectory();
  const arriving = new Arriving(directory.path);
  arriving.arrive(0);
  const before = await readPosition(directory.path);
  for (let age = 1000; age > 0; age--) arriving.arrive(age * 10_000);
  const after = await readPosition(directory.path);
  const name = arriving.arrive(5_000_000);
  assert.deepEqual(await readStored(directory.path, { from: before }), arriving.names.slice(1));
  assert.deepEqual(await readStored(directory.path, { from: after }), [name]);
});

Deno.test("a client that left in the middle of a replay receives the rest and the late events after a restart", async () => {
  using directory = temporaryDirectory();
  const arriving = new Arriving(directory.path);
  for (const age of [3000, 2000, 1000]) arriving.arrive(age);
  const client = new Client();
  for (const count of [2, 2, 1]) {
    await using bus = new DirectoryBus(directory.path);
    await client.read(bus, count);
    arriving.arrive(3_600_000);
  }
  assert.deepEqual(client.received, arriving.names.slice(0, 5));
});

Deno.test("a client gets a gap for an old event that arrived and was pruned while no server ran", async () => {
  using directory = temporaryDirectory();
  const arriving = new Arriving(directory.path);
  arriving.arrive(1000);
  const from = await readPosition(directory.path);
  const old = arriving.arrive(3_600_000);
  await pruneDirectory(directory.path, { keep: 1 });
  assert.deepEqual(await readStored(directory.path, { from }), [`gap ${old}`]);
});

Deno.test("a subscription that resumes after an event delivers older ones that arrived after it", async () => {
  using directory = temporaryDirectory();
  const arriving = new Arriving(directory.path);
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe(">");
  await events.ready;
  const names: string[] = [];
  for (const age of [0, 60_000, 0, 3600_000]) {
    const name = arriving.arrive(age);
    assert.equal((await within(events.next(), "the event")).value?.id, name);
    names.push(name);
  }
  await using resumed = bus.subscribe(">", { from: { after: names[2] } });
  arriving.arrive(0, "end");
  const received: string[] = [];
  for await (const { id, topic } of resumed) {
    if (topic === "end") break;
    received.push(id);
  }
  assert.deepEqual(received, [names[3]]);
});

Deno.test(
  needsLinux("inotify", "a client that polls waits for no listing while the directory is followed"),
  async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await bus.publish("n", "");
    await using following = bus.subscribe(">");
    await following.ready;
    const client = new Client();
    await client.read(bus, 1);
    const published = await bus.publish("n", "");
    // The bus may begin a listing by itself meanwhile.
    const { promise: isRead, resolve: allowListings } = Promise.withResolvers<void>();
    const { readDir } = Deno;
    using _waiting = replace("readDir", async function* (path) {
      await isRead;
      yield* readDir(path);
    });
    await client.read(bus, 1);
    allowListings();
    assert.equal(client.received.at(-1), published.id);
  },
);

Deno.test("a text that is neither an id nor a position is refused", () => {
  using directory = temporaryDirectory();
  const bus = new DirectoryBus(directory.path);
  assert.throws(() => bus.subscribe(">", { from: { after: "a.1.yesterday" } }), /"a.1.yesterday" is not the id of/);
});
