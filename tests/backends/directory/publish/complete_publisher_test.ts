/** Copies of events in a directory, and events that are published once. */
import assert from "node:assert/strict";
import fs from "node:fs";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { generateIdentity } from "../../../../lib/core/bus/identity.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { RefusedEventError } from "../../../../mod.ts";
import { captureConsole } from "../../../support/console.ts";
import { toCopy } from "../../../support/copies.ts";
import { until, within } from "../../../support/deadline.ts";
import { take, takeTexts } from "../../../support/reading.ts";
import { needsLinux } from "../../../support/linux.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { skipTime, steppedClock } from "../../../support/turns.ts";
import { runSql } from "../../sqlite/database.ts";
import { listNames, readPayloads } from "../bus_files.ts";

const time = "2026-05-03T03:09:37.000000009Z";
const via = [generateIdentity()];
const [copyId, nextId] = ["09Z", "10+0000"].map((end) => `2026-05-03T03:09:37,0000000${end}_n`);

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
  const first = await bus.publish("n", "1", toCopy({ time, via, headers }));
  for (const options of [{ time, via, headers }, { time, headers }]) {
    assert.deepEqual(await bus.publish("n", "1", toCopy(options)), { ...first, duplicate: true });
  }
  await bus.publish("n", "2");
  assert.deepEqual(await takeTexts(events, 2), ["1", "2"]);
  assert.equal(listNames(directory.path).length, 2);
  assert.deepEqual([...Deno.readDirSync(`${directory.path}/tmp`)], []);
});

Deno.test("events with one time and topic but different origins are each kept once", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let round = 0; round < 2; round++) {
    for (const payload of ["a", "b", "", "aa"]) await bus.publish("n", payload, toCopy({ time, via }, `"${payload}"`));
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
  assert.equal((await bus.publish("n", "1", toCopy({ time, via, headers: { a: "1" } }))).id, id);
  await using events = bus.subscribe("n", { from: "start" });
  const [event] = await take(events, 1);
  assert.deepEqual([event.text(), event.via, event.headers], ["1", via, { a: "1" }]);
  assert.deepEqual([...Deno.readDirSync(`${path}/tmp`)], []);
});

Deno.test("a copy waits for another process that writes the same event", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const id = "2026-05-03T03:09:37,000000009Z_n";
  for (const part of ["tmp", "events", "via"]) Deno.mkdirSync(`${path}/${part}`);
  Deno.writeTextFileSync(`${path}/via/${id}`, `${via[0]}\n`);
  Deno.writeTextFileSync(`${path}/tmp/${id}`, "1");
  // The file never gets so old that the publisher regards its process as killed.
  const now = realTime.dateNow;
  realTime.dateNow = () => Deno.lstatSync(path).mtime?.getTime() ?? now();
  try {
    await using bus = new DirectoryBus(path);
    const copying = bus.publish("n", "1", toCopy({ time, via }));
    await new Promise((resolve) => setTimeout(resolve));
    assert.deepEqual(listNames(path), []);
    Deno.renameSync(`${path}/tmp/${id}`, `${path}/events/${id}`);
    assert.deepEqual(await copying, { id, time, duplicate: true });
  } finally {
    realTime.dateNow = now;
  }
  assert.deepEqual(readPayloads(path), ["1"]);
});

/** Creates the file of another process that began to copy an event long ago. */
function startOtherCopy(path: string): Deno.FsFile {
  Deno.mkdirSync(`${path}/tmp`);
  const file = Deno.openSync(`${path}/tmp/${copyId}`, { write: true, create: true });
  file.utimeSync(0, 0);
  return file;
}

function failWithoutDescriptors(): never {
  throw Object.assign(new Error("Too many open files (os error 24)"), { code: "EMFILE" });
}

const OTHER_COPIES: Record<string, [id: string, disturb: (file: Deno.FsFile) => Disposable | void]> = {
  "takes the next name when a stopped process holds its file": [nextId, (file) => file.lockSync(true)],
  "takes the next name when another user keeps its file new": [
    nextId,
    () => replaceMethod(realTime, "dateNow", () => 0),
  ],
  "replaces an abandoned file of the far future": [copyId, (file) => file.utimeSync(4e9, 4e9)],
  "leaves an abandoned file that another process takes while the ledger is read": [nextId, (file) => {
    const { lstatSync } = Deno;
    return replaceMethod(Deno, "lstatSync", (path) => {
      if (String(path).includes("/work/")) file.tryLockSync(true);
      return lstatSync(path);
    });
  }],
};

for (const [behaviour, [id, disturb]] of Object.entries(OTHER_COPIES)) {
  Deno.test(`a copy ${behaviour}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    using file = startOtherCopy(path);
    using _fault = disturb(file) ?? undefined;
    using _clock = steppedClock(200);
    await using bus = new DirectoryBus(path);
    assert.equal((await within(bus.publish("n", "1", toCopy({ time })), "the copy")).id, id);
    assert.equal(exists(`${path}/tmp/${copyId}`), id === nextId);
  });
}

Deno.test("a copy waits for a process that holds the lock of its file, however old that is", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  using file = startOtherCopy(path);
  file.lockSync(true);
  const { tryLockSync } = Deno.FsFile.prototype;
  using _clock = steppedClock(0);
  let checks = 0;
  using _locks = replaceMethod(Deno.FsFile.prototype, "tryLockSync", function (this: Deno.FsFile, exclusive) {
    if (++checks === 3) Deno.renameSync(`${path}/tmp/${copyId}`, `${path}/events/${copyId}`);
    return tryLockSync.call(this, exclusive);
  });
  await using bus = new DirectoryBus(path);
  assert.deepEqual([(await bus.publish("n", "", toCopy({ time }))).id, listNames(path)], [copyId, [copyId]]);
});

Deno.test("a copy fails when it has no descriptor to check the lock of another process's file", async () => {
  using directory = temporaryDirectory();
  using _file = startOtherCopy(directory.path);
  await using bus = new DirectoryBus(directory.path);
  const { openSync } = Deno;
  using _ = replaceMethod(Deno, "openSync", (path, options) => {
    return String(path).endsWith(copyId) && !options?.createNew ? failWithoutDescriptors() : openSync(path, options);
  });
  await assert.rejects(bus.publish("n", "1", toCopy({ time })), /too many open files/);
  assert(exists(`${directory.path}/tmp/${copyId}`));
});

Deno.test("a copy fails when it has no descriptor to read the origin of the stored one", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "1", toCopy({ time }));
  const { openSync } = Deno;
  using _ = replaceMethod(Deno, "openSync", (path, options) => {
    return String(path).includes("/via/") ? failWithoutDescriptors() : openSync(path, options);
  });
  await assert.rejects(bus.publish("n", "1", toCopy({ time })), /too many open files/);
  assert.deepEqual(listNames(directory.path), [copyId]);
});

Deno.test("a backdated event with a new key is published although an equal event is stored", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const key of [undefined, "k", "k"]) await bus.publish("n", "1", { time, key });
  assert.equal(listNames(directory.path).length, 2);
});

for (const [key, renewal] of [[undefined, "renews the time of a file"], ["k", "keeps the time that the ledger has"]]) {
  Deno.test(`a publisher ${renewal} when its sync has been slow`, async () => {
    using directory = temporaryDirectory();
    const { sync } = Deno.FsFile.prototype;
    using _ = replaceMethod(Deno.FsFile.prototype, "sync", function (this: Deno.FsFile) {
      if (this.statSync().isFile) {
        this.utimeSync(0, 0);
        skipTime(1001);
      }
      return sync.call(this);
    });
    await using bus = new DirectoryBus(directory.path);
    const { id } = await bus.publish("n", "1", { key });
    // Without its lock, an old file in `tmp/` counts as abandoned.
    assert.equal(Number(Deno.statSync(`${directory.path}/events/${id}`).mtime) > 0, key === undefined);
  });
}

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

const UNUSABLE_LEDGERS: Record<string, [damage: (file: string) => void, reason: RegExp]> = {
  "is corrupt": [(file) => Deno.writeTextFileSync(file, "x".repeat(4096)), /not a database/],
  "has a newer format": [
    (file) => runSql(file, "CREATE TABLE t (a); PRAGMA user_version = 999")[Symbol.dispose](),
    /999/,
  ],
};

for (const [fault, [damage, reason]] of Object.entries(UNUSABLE_LEDGERS)) {
  Deno.test(`a subscriber warns that delayed events wait when the ledger ${fault}`, async () => {
    using directory = temporaryDirectory();
    using warnings = captureConsole("warn");
    Deno.mkdirSync(`${directory.path}/work`);
    damage(`${directory.path}/work/groups.db`);
    await using bus = new DirectoryBus(directory.path);
    await using _events = bus.subscribe("n");
    await until("the warning", () => warnings.messages.length > 0);
    assert.match(warnings.messages[0], /^delayed events wait: /);
    assert.match(warnings.messages[0], reason);
  });
}

Deno.test("a ping fails for an unusable work/ only if the process may publish", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  Deno.writeTextFileSync(`${directory.path}/work`, "");
  await using bus = new DirectoryBus(directory.path);
  await assert.rejects(bus.ping(), /cannot use .*work/);
  const { openSync } = Deno;
  using _ = replaceMethod(Deno, "openSync", (path, options) => {
    if (options?.write) throw new Deno.errors.PermissionDenied("Permission denied (os error 13)");
    return openSync(path, options);
  });
  await bus.ping();
});

Deno.test(
  needsLinux("statfs", "a bus on a network file system refuses only the events that need the ledger"),
  async () => {
    using directory = temporaryDirectory();
    {
      await using local = new DirectoryBus(directory.path);
      await local.publish("n", "local", { key: "local" });
    }
    const { statSync } = Deno;
    using _device = replaceMethod(Deno, "statSync", (path) => ({ ...statSync(path), dev: 1 }));
    using _nfs = replaceMethod(fs, "statfsSync", () => Object({ type: 0x6969 }));
    await using bus = new DirectoryBus(directory.path);
    await assert.rejects(bus.publish("n", "keyed", { key: "k" }), { name: "RefusedEventError", code: "unsupported" });
    await bus.publish("n", "plain");
    for (const id of ["1", "1", "2"]) await bus.publish("n", id, toCopy({ time }, id));
    await bus.ping();
    assert.deepEqual(readPayloads(directory.path), ["1", "2", "local", "plain"]);
  },
);

Deno.test("events with one time take the next nanoseconds, with a few lookups for each", async () => {
  using directory = temporaryDirectory();
  const texts = Array.from({ length: 600 }, (_, at) => `${at}`);
  const { lstatSync } = Deno;
  let lookups = 0;
  using _ = replaceMethod(Deno, "lstatSync", (path) => (lookups++, lstatSync(path)));
  for (const half of [texts.slice(0, 300), texts.slice(300)]) {
    await using bus = new DirectoryBus(directory.path);
    await bus.publishBatch(half.map((payload) => ({ topic: "n", payload, options: { time } })));
  }
  assert(lookups < 20 * texts.length, `${lookups} lookups`);
  assert.deepEqual(readPayloads(directory.path), texts);
  assert.equal(listNames(directory.path).at(-1), "2026-05-03T03:09:37,000000608+00:00_n");
});

Deno.test("copies with one time are stored once, with a few lookups for each", async () => {
  using directory = temporaryDirectory();
  const texts = Array.from({ length: 200 }, (_, at) => `${at}`);
  const { lstatSync } = Deno;
  let lookups = 0;
  using _ = replaceMethod(Deno, "lstatSync", (path) => (lookups++, lstatSync(path)));
  for (const payloads of [texts, texts.toReversed()]) {
    await using bus = new DirectoryBus(directory.path);
    await bus.publishBatch(payloads.map((payload) => ({ topic: "n", payload, options: toCopy({ time }, payload) })));
  }
  assert(lookups < 80 * texts.length, `${lookups} lookups`);
  assert.deepEqual(readPayloads(directory.path), texts);
});
