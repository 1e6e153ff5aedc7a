/**
 * Many clients with long requests at once: each turn of the event loop has a few of them. In these tests, the clock
 * advances only when a program reads it.
 */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { MemoryBudget } from "../../../../lib/platform/runtime/memory_budget.ts";
import { EventTree } from "../../../../lib/servers/ninep/tree/event_tree.ts";
import type { File, OpenFile, OpenMode } from "../../../../lib/servers/ninep/tree/file.ts";
import { SubscribedCatalog } from "../../../../lib/servers/ninep/tree/subscribed_catalog.ts";
import { ClientRecord, Traffic } from "../../../../lib/servers/shared/clients.ts";
import { BusError } from "../../../../mod.ts";
import { event } from "../../../servers/ninep/scripted.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { steppedClock, TurnCounter, turnsDuring } from "../../../support/turns.ts";

steppedClock(0.5);

const how: OpenMode = {
  read: true,
  write: true,
  dialect: "9P2000",
  client: new ClientRecord(new Traffic("9p")),
  iounit: 1_000_000,
  isCloned: false,
  memory: new MemoryBudget(1_000_000_000),
};

/** Reads the first bytes of a file. */
function read(file: Pick<OpenFile, "read">, count = 1000): Promise<Uint8Array> {
  return new Promise((answer, fail) => file.read({ offset: 0n, count, backpressure: () => undefined, answer, fail }));
}

/** Opens a file, and subscribes to the events that match a filter. */
async function subscribe(file: File, filter: string): Promise<OpenFile> {
  const fid = await file.open(how);
  const data = new TextEncoder().encode(filter);
  await new Promise<void>((done, fail) => fid.write?.({ data, done, fail }));
  await read(fid, 0);
  return fid;
}

/** Waits until the server has asked the bus for the next event of each fid. */
async function asked(): Promise<void> {
  for (let turn = 0; turn < 100; turn++) await new Promise((resolve) => setTimeout(resolve));
}

Deno.test("a client gets a short event before the server has formatted long ones for many others", async () => {
  await using bus = new MemoryBus();
  const file = new EventTree(bus).root.entries.get("event.json") as File;
  const filters = ["short", ...Array.from({ length: 50 }, () => "long")];
  const fids = await Promise.all(filters.map((filter) => subscribe(file, filter)));
  const answered: string[] = [];
  const others = fids.slice(1).map((fid) => read(fid).then(() => answered.push("long")));
  await asked();
  await bus.publish("short", "x");
  const published = bus.publish("long", "x".repeat(200_000));
  // Let the others ask for their turns first.
  for (let turn = 0; turn < 10; turn++) await undefined;
  await Promise.all([published, ...others, read(fids[0]).then(() => answered.push("short"))]);
  assert(answered.indexOf("short") < 10, `${answered.indexOf("short")} long events came first`);
  for (const fid of fids) fid.close("clunk");
});

Deno.test("while many long events wait for their turns, the server keeps few of them in memory", async () => {
  await using bus = new MemoryBus();
  const long = "x".repeat(200_000);
  const again: string[] = [];
  const catalog = new SubscribedCatalog(bus);
  catalog.read = ({ id }) => Promise.resolve(again.push(id) === 1 ? undefined : event(id, long));
  const file = new EventTree(Object.assign(bus, { catalog })).root.entries.get("event") as File;
  const fids = await Promise.all(Array.from({ length: 50 }, (_, i) => subscribe(file, `n.${i}`)));
  const texts = fids.map((fid) =>
    read(fid, 1).then((data) => new TextDecoder().decode(data), ({ message }) => message)
  );
  await asked();
  await Promise.all(fids.map((_, i) => bus.publish(`n.${i}`, long)));
  const [gap, ...others] = (await Promise.all(texts)).sort();
  assert(again.length >= 25, `${again.length} events were read again`);
  assert.match(gap, new RegExp(`^events are gone: {"until":"${again[0]}"`));
  assert.deepEqual(others, Array.from({ length: 49 }, () => "n"));
  for (const fid of fids) fid.close("clunk");
});

Deno.test("a long event that cannot be read again for want of file descriptors reaches its client later", async () => {
  await using bus = new MemoryBus();
  const long = "x".repeat(200_000);
  const tried = new Set<string>();
  const catalog = new SubscribedCatalog(bus);
  catalog.read = ({ id }) => {
    if (tried.has(id)) return Promise.resolve(event(id, long));
    tried.add(id);
    const cause = Object.assign(new Error("Too many open files (os error 24)"), { code: "EMFILE" });
    return Promise.reject(new BusError("failed", `cannot read the event ${id}`, { cause }));
  };
  const file = new EventTree(Object.assign(bus, { catalog })).root.entries.get("event") as File;
  const fids = await Promise.all(Array.from({ length: 50 }, (_, i) => subscribe(file, `n.${i}`)));
  const texts = fids.map((fid) => read(fid, 1).then((data) => new TextDecoder().decode(data)));
  await asked();
  await Promise.all(fids.map((_, i) => bus.publish(`n.${i}`, long)));
  assert.deepEqual(await Promise.all(texts), fids.map(() => "n"));
  assert(tried.size >= 25, `${tried.size} events were read again`);
  for (const fid of fids) fid.close("clunk");
});

for (const kind of ["mem:", "a directory"]) {
  Deno.test(`thousands of subscriptions to ${kind} return an event in several turns`, async () => {
    using directory = temporaryDirectory();
    await using bus = kind === "mem:" ? new MemoryBus() : new DirectoryBus(directory.path);
    const subscriptions = Array.from({ length: 5000 }, () => bus.subscribe("n"));
    await Promise.all(subscriptions.map(({ ready }) => ready));
    const returned = new TurnCounter();
    const events = Promise.all(
      subscriptions.map((subscription) => subscription.next().finally(() => returned.count())),
    );
    const { id } = await bus.publish("n", "x");
    assert((await events).every(({ value }) => value?.id === id));
    await returned.ending;
    assert(returned.turns.length >= 4, `it took ${returned.turns.length} turns`);
    assert(Math.max(...returned.turns) < subscriptions.length / 2, `in each turn: ${returned.turns}`);
  });
}

Deno.test("if many clients list the same day at once, the server answers in several turns", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { time } = await bus.publish("n", "1");
  const listings = Array.from({ length: 100 }, () => {
    return bus.catalog.listEvents(time.slice(0, "2026-12-07".length))[Symbol.asyncIterator]();
  });
  const turns = await turnsDuring(Promise.all(listings.map((listing) => listing.next())));
  assert(turns >= 40, `it took ${turns} turns`);
});
