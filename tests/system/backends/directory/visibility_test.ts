/** A reader of a directory delivers an event only after a sync of `events/`. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { SHARED_INDEX_FILE } from "../../../../lib/backends/directory/index/database.ts";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { readPayloads } from "../../../backends/directory/bus_files.ts";
import { AS_OTHERS, OLLIE, ollie, Running, shell, succeed } from "../../../support/ollie.ts";
import { CuttableDisk } from "../../../support/power_cut.ts";
import { awaitReady, takeJob, takeTexts } from "../../../support/reading.ts";
import { SyncGate } from "../../../support/sync_gate.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const FOLLOW = ["-m", "-f", "{payload}"];
const SYNC_FAILURE = /new events cannot be synced: input\/output error; check its disk/;

/** A bus with the event `first`, whose programs run behind a gate for the syncs of `events/`. */
async function createGatedBus(parent: string, pattern = "*/bus/events") {
  const resources = new AsyncDisposableStack();
  const gate = resources.use(new SyncGate(pattern));
  const path = `${parent}/bus`;
  await succeed("pub", "-d", "first", path);
  const start = (args: readonly string[], under: readonly string[] = []) =>
    resources.use(new Running([...under, ...gate.under, ...OLLIE, ...args]));
  return { path, gate, start, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}

type GatedBus = Awaited<ReturnType<typeof createGatedBus>>;

function startReadOnly({ path, start }: GatedBus, ...options: string[]): Running {
  Deno.chmodSync(path, 0o555);
  return start(["sub", ...FOLLOW, ...options, path], AS_OTHERS);
}

/** Readers that print the payload of each event. */
const READERS: Readonly<Record<string, (bus: GatedBus) => Running>> = {
  "a subscriber": ({ path, start }) => start(["sub", ...FOLLOW, path]),
  "a worker": ({ path, start }) => start(["work", "-g", "g", path, "--", "sh", "-c", "cat; echo"]),
  "a read-only subscriber": (bus) => startReadOnly(bus),
  "a cursor with a private index": (bus) => startReadOnly(bus, "--cursor", `${bus.path}.cursor`),
};

for (const [name, startReader] of Object.entries(READERS)) {
  Deno.test(`${name} waits with a warning while it cannot sync an event, and then receives it`, async () => {
    using directory = temporaryDirectory();
    await using bus = await createGatedBus(directory.path);
    const reader = startReader(bus);
    assert.equal(await reader.stdout.next(), "first");
    bus.gate.hold();
    bus.start(["pub", "-d", "second", bus.path]);
    await bus.gate.awaitSync(reader.pid);
    bus.gate.fail();
    const receiving = reader.stdout.next();
    while (!SYNC_FAILURE.test(await reader.stderr.next() ?? assert.fail("the reader has ended")));
    // The reader tries again.
    for (let i = 0; i < 2; i++) await bus.gate.awaitSync(reader.pid);
    assert.equal(await Promise.race([receiving, Promise.resolve("nothing")]), "nothing");
    bus.gate.open();
    assert.equal(await receiving, "second");
  });
}

Deno.test("a delivered event survives a power cut that comes before its publisher's sync", async () => {
  using disk = new CuttableDisk();
  // The sync of any directory would commit the journal. Only the file of an event with the topic `x` passes this gate.
  await using bus = await createGatedBus(disk.path, "*[!x]");
  await using subscriber = await Running.sub(...FOLLOW, bus.path);
  assert.equal(await subscriber.stdout.next(), "first");
  bus.gate.hold();
  const publisher = bus.start(["pub", "-d", "second", bus.path, "x"]);
  assert.equal(await subscriber.stdout.next(), "second");
  await disk.cut(publisher.pid, subscriber.pid);
  await disk.restart();
  assert.deepEqual(readPayloads(bus.path), ["first", "second"]);
});

Deno.test("a listing shows no event that it cannot sync, also while the index is locked", async () => {
  using directory = temporaryDirectory();
  await using bus = await createGatedBus(directory.path);
  bus.gate.fail();
  const checkListings = async () => {
    for (const subcommand of ["events", "topics"]) {
      const { code, stdout, stderr } = await ollie([subcommand, bus.path], { under: bus.gate.under });
      assert.deepEqual({ code, stdout }, { code: 1, stdout: "" });
      assert.match(stderr, SYNC_FAILURE);
    }
  };
  await checkListings();
  using index = new DatabaseSync(`${bus.path}/index/${SHARED_INDEX_FILE}`);
  index.exec("BEGIN IMMEDIATE");
  await checkListings();
});

Deno.test("a delayed event waits while the subscriber cannot sync", async () => {
  using directory = temporaryDirectory();
  await using bus = await createGatedBus(directory.path);
  const subscriber = bus.start(["sub", ...FOLLOW, bus.path]);
  assert.equal(await subscriber.stdout.next(), "first");
  bus.gate.fail();
  await using other = await openRawBus(bus.path);
  await other.publish("n", "delayed", { due: new Date(Date.now() + 100).toISOString() });
  assert.match(await subscriber.stderr.next() ?? "", /delayed events wait: .*input\/output error/);
  assert.deepEqual(readPayloads(bus.path), ["first"]);
  bus.gate.open();
  assert.equal(await subscriber.stdout.next(), "delayed");
});

Deno.test("a retry is not acknowledged while the first attempt is not synced", async () => {
  using directory = temporaryDirectory();
  await using bus = await createGatedBus(directory.path);
  const publish = async () => (await bus.start(["pub", "--key", "key", "-d", "second", bus.path]).status).code;
  bus.gate.fail();
  assert.deepEqual([await publish(), await publish()], [1, 1]);
  bus.gate.open();
  assert.equal(await publish(), 0);
  assert.equal(await succeed("events", bus.path), "first\nsecond\n");
});

Deno.test("the catalog returns no event by its name that it cannot sync", async () => {
  using directory = temporaryDirectory();
  await using bus = await createGatedBus(directory.path);
  const id = (await succeed("pub", "-v", "-d", "second", bus.path)).trim();
  bus.gate.fail();
  const script = `
    import { DirectoryBus } from "${import.meta.resolve("../../../../lib/backends/mod.ts")}";
    const { catalog } = new DirectoryBus("${bus.path}");
    const results = await Promise.allSettled([catalog.find("${id}"), catalog.read({ id: "${id}" })]);
    for (const { reason } of results) console.log(reason?.message);`;
  await using program = new Running([...bus.gate.under, Deno.execPath(), "eval", script]);
  for (const line of await program.stdout.take(2)) assert.match(line ?? "", SYNC_FAILURE);
});

for (const publisher of ["its client", "another process"]) {
  Deno.test(`a hub keeps answering while it withholds the unsynced event of ${publisher}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await createGatedBus(directory.path);
    const hub = bus.start(["hub", "--listen", "127.0.0.1:0", bus.path]);
    const url = (await hub.listening()).replace(/^http/, "ws");
    await using client = await openRawBus(url);
    await using events = client.subscribe(">");
    await events.ready;
    bus.gate.hold();
    bus.start(["pub", "-d", "second", publisher === "its client" ? url : bus.path]);
    const receiving = takeTexts(events, 1);
    await bus.gate.awaitSync(hub.pid);
    assert.equal(await Promise.race([receiving, client.ping()]), undefined);
    bus.gate.open();
    assert.deepEqual(await receiving, ["second"]);
  });
}

Deno.test("a hub fails only the publishers while all its syncs fail", async () => {
  using directory = temporaryDirectory();
  await using bus = await createGatedBus(directory.path, "*");
  const hub = bus.start(["hub", "--listen", "127.0.0.1:0", bus.path]);
  await using client = await openRawBus((await hub.listening()).replace(/^http/, "ws"));
  await using events = await awaitReady(client.subscribe("n"));
  await using jobs = await awaitReady(client.work("g", "n"));
  bus.gate.fail();
  await assert.rejects(client.publish("n", "refused"), /input\/output error/);
  await succeed("pub", "-d", "second", bus.path, "n");
  while (!SYNC_FAILURE.test(await hub.stderr.next() ?? assert.fail("the hub has ended")));
  bus.gate.open();
  assert.deepEqual([await takeTexts(events, 1), (await takeJob(jobs)).text()], [["second"], "second"]);
});

Deno.test("a subscriber reads a bus on a read-only file system", async () => {
  using disk = new CuttableDisk();
  await succeed("pub", "-d", "first", `${disk.path}/bus`);
  assert.equal((await shell(`mount -o remount,ro ${disk.path}`)).code, 0);
  assert.equal(await succeed("events", `${disk.path}/bus`), "first\n");
});
