/** `backup` of a SQLite bus. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { setImmediate } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";
import { openBus } from "../../../mod.ts";
import { takeJob } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import { changeUmask } from "../../support/umask.ts";
import { publishMany, readTexts, testOnDatabase as test } from "./database.ts";

test("a backup that was taken under load restores its events, jobs and schedules", async (bus, path) => {
  for (const text of ["done", "running", "waiting"]) await bus.publish("mail", text);
  await using jobs = bus.work("send", "mail", { backoffMs: [1, 1] });
  await (await takeJob(jobs)).ack();
  await takeJob(jobs);
  await bus.publish("report", "", { due: new Date(Date.now() + 3_600_000).toISOString() });
  await publishMany(bus, 200, 10_000);

  const acknowledged: string[] = [];
  const publishNext = async () => {
    await bus.publish("load", `${acknowledged.length}`);
    acknowledged.push(`${acknowledged.length}`);
  };
  await publishNext();
  let isCopying = true;
  const backup = bus.backup(`${path}.copy`).finally(() => isCopying = false);
  while (isCopying) await publishNext();
  await backup;

  await using restored = new SqliteBus(`${path}.copy`);
  const texts = await readTexts(restored, {}, "load");
  assert.deepEqual(texts, acknowledged.slice(0, Math.max(1, texts.length)));
  assert.deepEqual(await restored.later.list(), await bus.later.list());
  await using resumed = restored.work("send", "mail", { backoffMs: [1, 1] });
  const left = new Set(["running", "waiting"]);
  while (left.size > 0) {
    const job = await takeJob(resumed);
    assert(left.delete(job.text()));
    await job.ack();
  }
});

test("a backup replaces an earlier one by a single private file", async (bus) => {
  using _umask = changeUmask(0);
  using directory = temporaryDirectory();
  const copy = `${directory.path}/it's a copy`;
  Deno.writeTextFileSync(copy, "earlier", { mode: 0o644 });
  await bus.publish("a", "1");
  await bus.backup(copy);
  assert.equal(Deno.statSync(copy).mode, 0o100600);
  assert.deepEqual(Array.from(Deno.readDirSync(directory.path), ({ name }) => name), ["it's a copy"]);
});

test("a backup syncs the copy before it has its name, and then the name", async (bus, path) => {
  await bus.publish("a", "1");
  const copy = `${path}.copy`;
  const { setTimeout } = realTime;
  // The scheduler's own timer has no delay, and must still fire.
  using _noSyncWhileCopying = replaceMethod(realTime, "setTimeout", (run, ms) => setTimeout(run, ms ? 3_600_000 : 0));
  const syncs: { ino: number | null; hasName: boolean }[] = [];
  using _sync = replaceMethod(Deno.FsFile.prototype, "sync", async function (this: Deno.FsFile) {
    await setImmediate();
    syncs.push({ ino: this.statSync().ino, hasName: exists(copy) });
  });
  await bus.backup(copy);
  assert.deepEqual(syncs, [
    { ino: Deno.statSync(copy).ino, hasName: false },
    { ino: Deno.statSync(dirname(copy)).ino, hasName: true },
  ]);
});

for (
  const [change, suffix, error] of [
    ["the bus is replaced", "", /removed or replaced/],
    ["the target gets a log", ".copy-wal", /changes are in .*copy-wal/],
  ] as const
) {
  test(`a backup fails when ${change} meanwhile`, async (bus, path) => {
    await bus.publish("a", "1");
    const { terminate } = Worker.prototype;
    using _afterCopying = replaceMethod(Worker.prototype, "terminate", function (this: Worker) {
      Deno.writeTextFileSync(`${path}.other`, "other");
      Deno.renameSync(`${path}.other`, path + suffix);
      return terminate.call(this);
    });
    await assert.rejects(bus.backup(`${path}.copy`), error);
    assert(!exists(`${path}.copy`));
  });
}

test("closing a bus waits for its backup", async (bus, path) => {
  await bus.publish("a", "1");
  const backup = bus.backup(`${path}.copy`);
  await bus[Symbol.asyncDispose]();
  assert(Deno.statSync(`${path}.copy`).isFile);
  await backup;
});

test("a backup refuses to replace a file of the bus, a link, or a database with a log", async (bus, path) => {
  await bus.publish("a", "1");
  for (const suffix of ["", "-wal", "-shm", "-journal", "-run", "-run/lock", "-run/../bus.db-wal"]) {
    await assert.rejects(bus.backup(path + suffix), { code: "invalid", message: /belongs to the bus/ });
  }
  Deno.symlinkSync(path, `${path}.link`);
  await assert.rejects(bus.backup(`${path}.link`), /that is a link/);
  for (const log of ["journal", "wal"]) {
    Deno.writeTextFileSync(`${path}.copy-${log}`, "stale");
    await assert.rejects(bus.backup(`${path}.copy`), new RegExp(`changes are in .*copy-${log}; name another file`));
  }
  await bus.ping();
});

Deno.test("other stores reject a backup, and name the guide", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus("mem:");
  await assert.rejects(bus.backup(`${directory.path}/copy`), {
    code: "unsupported",
    message: /backup-and-upgrade\.md/,
  });
});

Deno.test("the backup of a missing bus does not replace an earlier one", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/backup.db`;
  Deno.writeTextFileSync(path, "earlier");
  await using bus = await openBus(`sqlite:${directory.path}/bus.db`);
  await assert.rejects(bus.backup(path), /the bus does not exist/);
  assert.equal(Deno.readTextFileSync(path), "earlier");
});

test("a backup replaces one that was opened as a bus, but not while that is open", async (bus, path) => {
  const copy = `${path}.copy`;
  await bus.publish("a", "1");
  await bus.backup(copy);
  await bus.publish("a", "2");
  {
    await using earlier = new SqliteBus(copy);
    assert.deepEqual(await readTexts(earlier), ["1"]);
    await assert.rejects(bus.backup(copy), /a program has that database open/);
    await earlier.publish("later", "still usable", { due: "2200-01-01T00:00:00Z" });
  }
  await bus.backup(copy);
  await using later = new SqliteBus(copy);
  assert.deepEqual(await readTexts(later), ["1", "2"]);
});

test("a backup replaces a damaged or removed one that has left an empty log", async (bus, path) => {
  const copy = `${path}.copy`;
  await bus.publish("a", "1");
  for (const spoil of [() => Deno.writeTextFileSync(copy, "damaged".repeat(1000)), () => Deno.removeSync(copy)]) {
    spoil();
    Deno.writeTextFileSync(`${copy}-wal`, "");
    await bus.backup(copy);
    await using restored = new SqliteBus(copy);
    assert.deepEqual(await readTexts(restored), ["1"]);
  }
});

test("the backup of a new bus does not replace that of a lost one", async (bus, path) => {
  await bus.publish("a", "1");
  await bus.backup(`${path}.copy`);
  const earlier = Deno.readFileSync(`${path}.copy`);
  await using empty = new SqliteBus(`${path}.new`);
  await empty.identity();
  await assert.rejects(empty.backup(`${path}.copy`), { code: "invalid", message: /that is another bus/ });
  assert.deepEqual(Deno.readFileSync(`${path}.copy`), earlier);
});

Deno.test("a backup does not replace the bus that has gone on since", async () => {
  using directory = temporaryDirectory();
  const [path, copy] = [`${directory.path}/bus.db`, `${directory.path}/copy.db`];
  await using bus = new SqliteBus(path);
  await bus.publish("a", "1");
  await bus.backup(copy);
  await bus.publish("later", "", { due: "2200-01-01T00:00:00Z" });
  await bus.close();
  await using swapped = new SqliteBus(copy);
  await assert.rejects(swapped.backup(path), { code: "invalid", message: /that the bus lacks/ });
  // This ends the mark of the backup, which a copy by another program never has.
  await swapped.later.publishDue?.();
  for (const text of "abc") await swapped.publish("a", text);
  await bus.publish("a", "2");
  await bus.close();
  await assert.rejects(swapped.backup(path), { code: "invalid", message: /that the bus lacks/ });
  assert.deepEqual([await readTexts(bus), (await bus.later.list()).length], [["1", "2"], 1]);
});

Deno.test("the backup of a damaged bus does not replace a good one", async () => {
  using directory = temporaryDirectory();
  const [path, copy] = [`${directory.path}/bus.db`, `${directory.path}/copy.db`];
  {
    await using bus = new SqliteBus(path);
    await bus.publish("a", "an early event");
    await publishMany(bus, 200, 100);
    await bus.backup(copy);
  }
  const [earlier, bytes] = [Deno.readFileSync(copy), Deno.readFileSync(path)];
  const pageBytes = 4096;
  const page = Math.floor(new TextDecoder("latin1").decode(bytes).lastIndexOf("an early event") / pageBytes);
  Deno.writeFileSync(path, bytes.fill(0xff, page * pageBytes, (page + 1) * pageBytes));
  await using damaged = new SqliteBus(path);
  await assert.rejects(damaged.backup(copy), /cannot back up .*: it is damaged/);
  assert.deepEqual(Deno.readFileSync(copy), earlier);
});
