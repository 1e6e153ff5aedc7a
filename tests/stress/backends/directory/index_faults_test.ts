/** No fault of the index loses an event, and the user gets a sentence where there is something to do. */
import { DatabaseSync } from "node:sqlite";
import { repairIndex } from "../../../../lib/backends/directory/index/repair.ts";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { INDEX, listNames, make, nameAt, readStored, toEventKey } from "../../../backends/directory/bus_files.ts";
import { AS_OTHERS, OLLIE, ollie, Running, shell, succeed } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import assert from "node:assert/strict";
import { pruneDirectory } from "../../../support/prune.ts";

const UNKNOWN_POSITION = /its index does not know the subscriber's position.*all stored events follow/;

/** Creates events whose payloads are their numbers, each on a line. */
function makeNumbered(bus: string, ...numbers: number[]): void {
  for (const number of numbers) make(bus, [nameAt(number)], `${number}\n`);
}

/** Runs `ollie events` with a cursor. */
async function resume(bus: string, cursor: string, under: readonly string[] = []) {
  const { code, stdout, stderr } = await ollie(["events", "--cursor", cursor, bus], { under });
  return { code, events: stdout.split("\n").slice(0, -1).map(Number), stderr };
}

const DAMAGES = {
  "removed": "rm -r index",
  "without its database": "rm index/events.db",
  "without its log": "rm index/events.db-wal",
  "without its shared memory": "rm index/events.db-shm",
  "truncated": "truncate -s 0 index/events.db*",
  "truncated in its shared memory": "truncate -s 0 index/events.db-shm",
  "overwritten": "for f in index/events.db*; do head -c 100000 /dev/urandom > $f; done",
};

for (const [what, damage] of Object.entries(DAMAGES)) {
  Deno.test(`a subscriber loses no event if the index is ${what} while in use`, async () => {
    using bus = temporaryDirectory();
    makeNumbered(bus.path, 1);
    await using subscriber = await Running.sub("-m", bus.path);
    assert.equal(await subscriber.stdout.next(), "1");
    // A running process could touch the shared memory between its check and the damage.
    subscriber.signal("SIGSTOP");
    assert.equal((await shell(damage, { cwd: bus.path })).code, 0);
    makeNumbered(bus.path, 2);
    subscriber.signal("SIGCONT");
    for (let line; (line = await subscriber.stdout.next()) !== "2";) assert.equal(line, "1");
    makeNumbered(bus.path, 3);
    assert.equal(await subscriber.stdout.next(), "3");
    assert.equal(await succeed("events", bus.path), "1\n2\n3\n");
  });
}

Deno.test("a cursor receives all stored events and a sentence after the index was removed, once", async () => {
  using directory = temporaryDirectory();
  const [bus, cursor] = [`${directory.path}/bus`, `${directory.path}/cursor`];
  makeNumbered(bus, 1, 2);
  await resume(bus, cursor);
  Deno.removeSync(`${bus}/index`, { recursive: true });
  makeNumbered(bus, 3);
  const { code, events, stderr } = await resume(bus, cursor);
  assert.deepEqual([code, events], [1, [1, 2, 3]]);
  assert.match(stderr, UNKNOWN_POSITION);
  assert.deepEqual(await resume(bus, cursor), { code: 0, events: [], stderr: "" });
});

Deno.test("a cursor continues on a copy of its bus", async () => {
  using directory = temporaryDirectory();
  const cursor = `${directory.path}/cursor`;
  makeNumbered(`${directory.path}/bus`, 1, 2);
  await resume(`${directory.path}/bus`, cursor);
  await shell("cp -a bus copy", { cwd: directory.path });
  makeNumbered(`${directory.path}/copy`, 3);
  assert.deepEqual(await resume(`${directory.path}/copy`, cursor), { code: 0, events: [3], stderr: "" });
});

Deno.test("a cursor that is newer than a restored backup skips none of the events that reuse its numbers", async () => {
  using directory = temporaryDirectory();
  const [bus, cursor] = [`${directory.path}/bus`, `${directory.path}/cursor`];
  makeNumbered(bus, 1);
  await using running = new DirectoryBus(bus);
  await running.summary();
  await shell("cp -a bus backup", { cwd: directory.path });
  // The same process numbers these, so the backup knows the cursor's epoch.
  makeNumbered(bus, 2, 3);
  await running.summary();
  await running.close();
  await resume(bus, cursor);
  await shell("rm -r bus && mv backup bus", { cwd: directory.path });
  makeNumbered(bus, 4, 5, 6);
  const { events, stderr } = await resume(bus, cursor);
  assert.deepEqual(events, [4, 5, 6]);
  assert.match(stderr, /its index has lost its last entries/);
});

Deno.test("events wait with a warning while a stopped process holds the lock, and all others go on", async () => {
  using bus = temporaryDirectory();
  makeNumbered(bus.path, 1);
  await using subscriber = await Running.sub("-m", bus.path);
  assert.equal(await subscriber.stdout.next(), "1");
  await using hub = new Running([...OLLIE, "hub", "--listen", "127.0.0.1:0", bus.path]);
  const url = await hub.listening();
  const holder = new DatabaseSync(`${bus.path}/${INDEX}`);
  holder.exec("PRAGMA busy_timeout = 60000; BEGIN IMMEDIATE");
  await succeed("pub", "-d", "2\n", bus.path, "n");
  const published = await fetch(new URL("/pub/n", url), { method: "POST", body: new Blob(["3\n"]) });
  assert(published.ok, await published.text());
  const warning = /new events in .* is paused: another process holds the lock of its index; .*continue or kill it/;
  for (let line; !warning.test(line = await subscriber.stderr.next() ?? "");) assert.notEqual(line, "");
  const stored = await fetch(new URL("/sub/n?replay=all&until=now&format=ndjson", url));
  assert.match(await stored.text(), /"payload":1,.*"payload":2,.*"payload":3,/s);
  assert.equal((await ollie(["events", bus.path])).stdout, "1\n2\n3\n");
  assert.match((await ollie(["doctor", bus.path])).stdout, /problem +index +another process holds its lock/);
  holder.close();
  assert.deepEqual(await subscriber.stdout.take(2), ["2", "3"]);
});

Deno.test("opening the index waits while another process locks out readers", async () => {
  using bus = temporaryDirectory();
  makeNumbered(bus.path, 1);
  await succeed("events", bus.path);
  const holder = new DatabaseSync(`${bus.path}/${INDEX}`);
  // SQLite takes the same lock when the last connection closes.
  holder.exec("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE");
  const repairing = repairIndex(bus.path, {});
  holder.close();
  assert.deepEqual(await repairing, { state: "sound", events: 1 });
});

Deno.test("a subscriber that may only read keeps its position in an index beside its cursor", async () => {
  using directory = temporaryDirectory();
  const [bus, cursor] = [`${directory.path}/bus`, `${directory.path}/cursor`];
  makeNumbered(bus, 5, 6);
  Deno.chmodSync(bus, 0o555);
  try {
    assert.deepEqual(
      (await ollie(["events", "--cursor", "cursor", "bus"], { under: AS_OTHERS, cwd: directory.path })).stdout,
      "5\n6\n",
    );
    makeNumbered(bus, 1, 7);
    assert.deepEqual(await resume(bus, cursor, AS_OTHERS), { code: 0, events: [1, 7], stderr: "" });
    assert.equal((await ollie(["events", bus], { under: AS_OTHERS })).stdout, "1\n5\n6\n7\n");
    assert(!exists(`${bus}/index`));
  } finally {
    Deno.chmodSync(bus, 0o755);
  }
});

for (const planted of ["index", INDEX, `${INDEX}-wal`, `${INDEX}-shm`]) {
  Deno.test(`a link at ${planted.replace(/_+/, "")} is not followed`, async () => {
    using directory = temporaryDirectory();
    const [bus, outside] = [`${directory.path}/bus`, `${directory.path}/outside`];
    makeNumbered(bus, 1);
    await succeed("events", bus);
    Deno.mkdirSync(outside);
    if (exists(`${bus}/${planted}`)) Deno.removeSync(`${bus}/${planted}`, { recursive: true });
    Deno.symlinkSync(planted === "index" ? outside : `${outside}/file`, `${bus}/${planted}`);
    makeNumbered(bus, 2);
    const { stdout, stderr } = await ollie(["events", bus]);
    assert.equal(stdout, "1\n2\n");
    assert.match(stderr, /cannot use the index of .* is a link.*; remove it/);
    assert.match((await ollie(["doctor", bus])).stdout, /problem +index .* is a link.*: remove it/);
    assert.match((await resume(bus, `${directory.path}/cursor`)).stderr, /is a link.*; remove it/);
    await ollie(["prune", "--keep", "1", bus]);
    assert.deepEqual([...Deno.readDirSync(outside)], []);
  });
}

Deno.test("a row whose name leads out of the bus is neither read nor removed", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  makeNumbered(bus, 1, 2, 3);
  await succeed("events", bus);
  for (const name of ["secret", nameAt(0)]) Deno.writeTextFileSync(`${directory.path}/${name}`, "secret\n");
  const index = new DatabaseSync(`${bus}/${INDEX}`);
  index.exec(`UPDATE log SET key = '../../secret' WHERE seq = 1;
    UPDATE log SET key = '2020/../../../${nameAt(0)}' WHERE seq = 2`);
  index.close();
  assert.equal((await ollie(["events", bus])).stdout, "1\n2\n3\n");
  await pruneDirectory(bus, { keep: 0 });
  assert(exists(`${directory.path}/secret`) && exists(`${directory.path}/${nameAt(0)}`));
});

Deno.test("ollie doctor keeps the positions in a sound index, and rebuilds a damaged one", async () => {
  using directory = temporaryDirectory();
  const [bus, cursor] = [`${directory.path}/bus`, `${directory.path}/cursor`];
  makeNumbered(bus, 1, 2);
  await resume(bus, cursor);
  assert.match((await ollie(["doctor", bus])).stdout, /ok +index +it is sound, and has all 2 events/);
  assert.deepEqual((await resume(bus, cursor)).events, []);
  await shell(`dd if=/dev/urandom of=${INDEX} bs=2048 seek=8 count=3 conv=notrunc`, { cwd: bus });
  assert.match(
    (await ollie(["doctor", bus])).stdout,
    /note +index +it was damaged, and has been built anew with 2 events/,
  );
});

Deno.test("--after ID returns an event that arrived later under an older name", async () => {
  using bus = temporaryDirectory();
  makeNumbered(bus.path, 5);
  await succeed("events", bus.path);
  makeNumbered(bus.path, 1);
  assert.equal(await succeed("events", "--after", nameAt(5), bus.path), "1\n");
  assert.equal(await succeed("events", bus.path), "1\n5\n");
});

Deno.test("a cursor loses no event while its subscriber and prune are killed at any moment", async () => {
  using directory = temporaryDirectory();
  const [bus, cursor] = [`${directory.path}/bus`, `${directory.path}/cursor`];
  make(bus, []);
  await resume(bus, cursor);
  const received = new Set<string>();
  let count = 0;
  for (let round = 0; round < 6; round++) {
    makeNumbered(bus, ...Array.from({ length: 300 }, () => count++));
    const changed = Deno.watchFs(`${bus}/index`);
    await using subscriber = new Running([...OLLIE, "sub", "-m", "--cursor", cursor, bus]);
    await using other = new Running([...OLLIE, "prune", "--keep", "100000", bus]);
    // The kills come while the index is opened, while it is written, or while events are printed.
    if (round % 2 === 0) await changed[Symbol.asyncIterator]().next();
    else received.add(await subscriber.stdout.next() ?? "");
    for (const process of [subscriber, other]) process.signal("SIGKILL");
    changed.close();
    for (const line of await subscriber.stdout.rest()) received.add(line);
    assert.deepEqual(await subscriber.stderr.rest(), []);
  }
  const { events, stderr } = await resume(bus, cursor);
  assert.equal(stderr, "");
  assert.equal(new Set([...received, ...events.map(String)]).size, count);
  assert.deepEqual(await readStored(bus, { from: "start", resumable: true }), listNames(bus));
});

Deno.test("a cursor with --until leaves a later event for the next run, also if it arrived first", async () => {
  using directory = temporaryDirectory();
  const [bus, cursor] = [`${directory.path}/bus`, `${directory.path}/cursor`];
  makeNumbered(bus, 900);
  await succeed("events", bus);
  makeNumbered(bus, 1);
  assert.equal(await succeed("events", "--cursor", cursor, "--until", toEventKey(nameAt(500)).time, bus), "1\n");
  assert.deepEqual((await resume(bus, cursor)).events, [900]);
});

Deno.test("a replay of the stored events omits none if the index is removed meanwhile", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 700 }, (_, number) => nameAt(number));
  make(directory.path, names);
  await using bus = new DirectoryBus(directory.path);
  const received = new Set<string>();
  const gaps: string[] = [];
  for await (
    const { id } of bus.subscribe(">", {
      from: "start",
      until: "now",
      onGap: (gap) => gaps.push(gap.message),
    })
  ) {
    if (received.size === 0) Deno.removeSync(`${directory.path}/index`, { recursive: true });
    received.add(id);
  }
  assert.deepEqual([...received], names);
  assert.match(gaps.join(), UNKNOWN_POSITION);
});
