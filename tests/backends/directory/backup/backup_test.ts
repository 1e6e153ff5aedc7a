/** `backup` of a directory. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { isUnusedBackup } from "../../../../lib/backends/directory/backup/mark.ts";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { erasePage, listPages } from "../../../support/damage.ts";
import { assertOrder, recordSteps, replaceSyncs } from "../../../support/disk_steps.ts";
import { shell } from "../../../support/ollie.ts";
import { takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { changeUmask } from "../../../support/umask.ts";
import { readTexts } from "../../sqlite/database.ts";

const FAR = "2200-01-01T00:00:00Z";

function test(name: string, run: (bus: DirectoryBus, copy: string, directory: string) => Promise<void>): void {
  Deno.test(name, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(`${directory.path}/bus`, { sync: false });
    await run(bus, `${directory.path}/copy`, directory.path);
  });
}

/** Returns the events of a bus, each with its header `n`, and then its schedules. */
async function describe(path: string): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  const events = await Array.fromAsync(bus.subscribe(">", { from: "start", until: "now" }));
  const schedules = (await bus.later.list()).map(({ topic }) => topic);
  return [...events.map((event) => event.text() + (event.headers?.n ?? "")), ...schedules];
}

test("a backup restores events, jobs, schedules, keys and the position of a cursor", async (bus, copy, cwd) => {
  const cursor = `${cwd}/cursor`;
  await bus.publish("mail", "done", { key: "k", headers: { n: "1" } });
  assert.deepEqual(await readTexts(bus, { cursor }), ["done"]);
  await bus.publish("mail", "running", { via: ["0".repeat(32)], time: "2020-01-01T00:00:00.000000000Z" });
  await bus.publish("report", "", { due: FAR });
  await using jobs = bus.work("send", "mail", { backoffMs: [1, 1] });
  await (await takeJob(jobs)).ack();
  await takeJob(jobs);
  await bus.backup(copy);

  assert.equal((await shell("cp -a copy restored", { cwd })).code, 0);
  assert.deepEqual(await describe(`${cwd}/restored`), ["running", "done1", "report"]);
  await using restored = new DirectoryBus(`${cwd}/restored`);
  assert.deepEqual([await readTexts(restored, { cursor }), await restored.identity()], [
    ["running"],
    await bus.identity(),
  ]);
  assert.equal((await restored.publish("mail", "done", { key: "k" })).duplicate, true);
  await using resumed = restored.work("send", "mail", { backoffMs: [1, 1] });
  const job = await takeJob(resumed);
  assert.deepEqual([job.text(), job.via], ["running", ["0".repeat(32)]]);
});

test(
  "a later backup copies only the new and the changed files, and removes the pruned ones",
  async (bus, copy, cwd) => {
    const names = [];
    for (const n of "1234") names.push((await bus.publish("a", "x", { headers: { n } })).id);
    await bus.backup(copy);
    const { ino } = Deno.statSync(`${copy}/events/${names[1]}`);
    await bus.prune({ keep: 3 });
    await bus.publish("a", "y");
    // A power cut after a copy by another program leaves an empty file.
    Deno.truncateSync(`${copy}/events/${names[2]}`);
    Deno.chmodSync(`${cwd}/bus/events/${names[3]}`, 0o400);
    await bus.backup(copy);
    assert.deepEqual(await describe(copy), ["x2", "x3", "x4", "y"]);
    assert.equal(Deno.statSync(`${copy}/events/${names[1]}`).ino, ino);
    assert.equal(Deno.statSync(`${copy}/events/${names[3]}`).mode, 0o100400);
    assert.deepEqual(globSync("*", { cwd: `${copy}/headers` }).sort(), names.slice(1));
    assert.equal(Deno.readTextFileSync(`${copy}/pruned`), Deno.readTextFileSync(`${cwd}/bus/pruned`));
  },
);

test("a backup has the modes and the times of its bus, whatever the umask", async (bus, copy, cwd) => {
  Deno.mkdirSync(`${cwd}/bus`);
  Deno.chmodSync(`${cwd}/bus`, 0o2750);
  const { id } = await bus.publish("a", "x", { key: "k", headers: { n: "1" } });
  await readTexts(bus);
  for (const [umask, mode] of [[0o077, 0o2750], [0, 0o700]]) {
    using _umask = changeUmask(umask);
    Deno.chmodSync(`${cwd}/bus`, mode);
    await bus.backup(copy);
    const files = [`events/${id}`, `headers/${id}`, "work/groups.db", "index/events.db", "index/lock", "id"];
    for (const path of [".", "events", "tmp", "headers", "work", "index", ...files]) {
      assert.equal(Deno.statSync(`${copy}/${path}`).mode, Deno.statSync(`${cwd}/bus/${path}`).mode, path);
    }
    assert.deepEqual(Deno.statSync(`${copy}/events/${id}`).mtime, Deno.statSync(`${cwd}/bus/events/${id}`).mtime);
  }
});

test(
  "a backup syncs each file before its name, headers before events, and those before databases",
  async (bus, copy) => {
    await bus.publish("old", "", { headers: { n: "1" }, key: "k" });
    await bus.backup(copy);
    await bus.prune({ keep: 0, filter: "old" });
    await bus.publish("new", "", { headers: { n: "1" } });
    const steps = (await recordSteps(copy, () => bus.backup(copy))).map((step) =>
      step.replace(/unfinished-.*\/\d+/, "FILE")
    );
    const afterLastFile = steps.slice(steps.lastIndexOf("sync FILE"));
    assertOrder(
      afterLastFile,
      ...["sync FILE", "rename to headers/new", "sync headers", "rename to events/new", "sync events"],
      ...["rename to index/events.db", "sync index", "rename to work/groups.db", "sync work"],
    );
  },
);

test(
  "a backup that fails at any sync leaves all that the last one had, and the next one ends",
  async (bus, copy, cwd) => {
    await bus.publish("old", "old", { headers: { n: "1" } });
    await bus.publish("first", "", { due: FAR });
    await bus.backup(copy);
    await bus.prune({ filter: "old", maxBytes: 1 });
    await bus.publish("new", "new", { headers: { n: "2" } });
    await bus.publish("second", "", { due: FAR });
    const states = new Set<string>();
    // The snapshots sync as often as their threads take time, and change nothing in the backup.
    for (const failing of ["headers", "events", "index", "work", "tmp"]) {
      {
        using _failure = replaceSyncs(copy, (path) => assert.notEqual(path, failing));
        await assert.rejects(bus.backup(copy), /cannot back up/);
      }
      assert(isUnusedBackup(copy));
      states.add((await describe(copy)).join());
    }
    assert.deepEqual([...states], ["old1,first", "old1,new2,first", "new2,first,second"]);
    Deno.mkdirSync(`${copy}/unfinished-backup-of-a-killed-run`);
    await bus.backup(copy);
    assert.deepEqual([await describe(copy), globSync("unfinished*", { cwd: copy })], [
      await describe(`${cwd}/bus`),
      [],
    ]);
  },
);

test("a backup has the headers of an event that arrives while it runs", async (bus, copy, cwd) => {
  await bus.publish("a", "x");
  const { readDir } = Deno;
  using _ = replaceMethod(Deno, "readDir", async function* (path) {
    if (path === `${cwd}/bus/tmp`) await bus.publish("a", "late", { headers: { n: "1" } });
    yield* readDir(path);
  });
  await bus.backup(copy);
  assert.deepEqual(await describe(copy), ["x", "late1"]);
});

test("a backup has the event that the ledger of a killed publisher has accepted", async (bus, copy, cwd) => {
  const { id } = await bus.publish("a", "x", { key: "k", headers: { n: "1" } });
  await bus.close();
  Deno.renameSync(`${cwd}/bus/events/${id}`, `${cwd}/bus/tmp/${id}`);
  await bus.backup(copy);
  await using restored = new DirectoryBus(copy);
  assert.equal((await restored.publish("a", "x", { key: "k" })).duplicate, true);
  assert.deepEqual(await describe(copy), ["x1"]);
});

test("a backup keeps the marker that declares its bus local", async (bus, copy, cwd) => {
  await bus.publish("a", "x");
  Deno.writeTextFileSync(`${cwd}/bus/.ollie-local`, "");
  await bus.backup(copy);
  assert(exists(`${copy}/.ollie-local`));
});

test("a backup brings a copy by cp -a up to date, which has the logs of its databases", async (bus, copy, cwd) => {
  await bus.publish("a", "1", { key: "k" });
  await readTexts(bus);
  await bus.identity();
  await shell("cp -a bus copy", { cwd });
  await bus.publish("a", "2");
  await bus.publish("later", "", { due: FAR });
  await bus.backup(copy);
  assert.deepEqual(await describe(copy), ["1", "2", "later"]);
});

test("a backup refuses each directory that is not an earlier backup of its bus", async (bus, copy, cwd) => {
  await bus.publish("a", "1");
  await using other = new DirectoryBus(`${cwd}/other`);
  await other.publish("a", "other");
  Deno.writeTextFileSync(`${cwd}/file`, "");
  const refuse = (path: string, message: RegExp) => assert.rejects(bus.backup(path), { code: "invalid", message });
  for (const path of ["bus", "bus/events", "bus/new", "."]) await refuse(`${cwd}/${path}`, /is the bus, lies in it/);
  await refuse(`${cwd}/file`, /not a directory/);
  await refuse(`${cwd}/other`, /it has other files/);
  await other.backup(copy);
  await refuse(copy, /that is another bus, or its backup/);
  await bus.identity();
  await refuse(copy, /that is another bus, or its backup/);
  assert.deepEqual([await describe(copy), await describe(`${cwd}/other`), exists(`${cwd}/bus/new`)], [["other"], [
    "other",
  ], false]);
});

test("a backup does not replace the bus that has gone on since", async (bus, copy, cwd) => {
  await bus.publish("a", "1");
  await bus.backup(copy);
  await bus.publish("later", "", { due: FAR });
  await bus.close();
  await using swapped = new DirectoryBus(copy);
  await assert.rejects(swapped.backup(`${cwd}/bus`), /that the bus lacks/);
  await bus.publish("a", "2");
  await bus.close();
  await swapped.publish("a", "later than all events of the bus", { key: "k" });
  await assert.rejects(swapped.backup(`${cwd}/bus`), /that the bus lacks/);
  assert.deepEqual(await describe(`${cwd}/bus`), ["1", "2", "later"]);
});

test("a backup refuses a copy that is open, and one that another backup writes", async (bus, copy, cwd) => {
  await bus.publish("a", "1", { key: "k" });
  await using second = new DirectoryBus(`${cwd}/bus`);
  const results = await Promise.allSettled([bus.backup(copy), second.backup(copy)]);
  assert.deepEqual(results.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
  await using reader = new DirectoryBus(copy);
  await reader.later.list();
  await assert.rejects(bus.backup(copy), /has it open/);
});

test(
  "a damaged or lost work/ fails a backup, which keeps its own, and a damaged index does not",
  async (bus, copy, cwd) => {
    await bus.publish("a", "1");
    await bus.publish("later", "", { due: FAR });
    await readTexts(bus);
    await bus.backup(copy);
    const damage = async (file: string, table: string) => {
      await bus.publish("a", table);
      await bus.close();
      const path = `${cwd}/bus/${file}`;
      erasePage(path, listPages(path).find(({ name }) => name === table)!.page);
    };
    await damage("index/events.db", "log");
    await bus.backup(copy);
    assert(!exists(`${copy}/index/events.db`));
    await damage("work/groups.db", "schedules");
    await assert.rejects(bus.backup(copy), /its work\/ is damaged/);
    Deno.removeSync(`${cwd}/bus/work`, { recursive: true });
    await assert.rejects(bus.backup(copy), /has lost its work/);
    assert.deepEqual(await describe(copy), ["1", "log", "schedules", "later"]);
  },
);

test(
  "a backup that finds old files unchanged still copies a missing one, and removes a pruned one",
  async (bus, copy) => {
    const names = [];
    for (const n of "123") names.push((await bus.publish("a", "x", { headers: { n } })).id);
    const { dateNow } = realTime;
    using _later = replaceMethod(realTime, "dateNow", () => dateNow() + 10_000);
    await bus.backup(copy);
    Deno.removeSync(`${copy}/headers/${names[1]}`);
    await bus.prune({ keep: 2 });
    await bus.publish("a", "y");
    await bus.backup(copy);
    assert.deepEqual(await describe(copy), ["x2", "x3", "y"]);
  },
);

for (const removal of ["a prune", "their expiry", "a removal by age"]) {
  test(
    `a backup replaces a copy by another program whose events the bus has lost by ${removal}`,
    async (bus, copy, cwd) => {
      const first = await bus.publish("a", "first");
      const second = await bus.publish("b", "second", removal === "their expiry" ? { ttlMs: 1 } : {});
      await bus.identity();
      await shell("cp -a bus copy", { cwd });
      await bus.publish("a", "new");
      if (removal === "a removal by age") {
        for (const { id } of [first, second]) Deno.removeSync(`${cwd}/bus/events/${id}`);
      } else await bus.prune(removal === "a prune" ? { filter: "b", maxBytes: 1 } : {});
      await bus.backup(copy);
      assert.deepEqual(await describe(copy), removal === "a removal by age" ? ["new"] : ["first", "new"]);
    },
  );
}
