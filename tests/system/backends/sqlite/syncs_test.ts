/** The databases that hold the truth, while a sync is slow and after one has failed. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus, SqliteBus } from "../../../../lib/backends/mod.ts";
import { tryOrUndefined } from "../../../../lib/platform/runtime/errors.ts";
import { publishMany, readTexts, temporaryDatabase } from "../../../backends/sqlite/database.ts";
import { within } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running, shell, succeed } from "../../../support/ollie.ts";
import { CuttableDisk } from "../../../support/power_cut.ts";
import { takeJob } from "../../../support/reading.ts";
import { SyncGate } from "../../../support/sync_gate.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Needs new blocks, which a thin disk then lacks. */
const LARGE = "x".repeat(100_000);

async function startHub(address: string, under: readonly string[] = []) {
  const hub = new Running([...under, ...OLLIE, "hub", "-l", "0", address]);
  const url = await hub.listening();
  const request = async (path: string, init?: RequestInit) => {
    const response = await within(fetch(url + path, init), `the response to ${path}`);
    return `${response.status} ${await response.text()}`;
  };
  return Object.assign(hub, { url, request, post: (body: string) => request("/pub/a", { method: "POST", body }) });
}

/** Drops the clean pages of a file from the cache, as Linux does when it needs memory. */
async function evictPages(path: string): Promise<void> {
  assert.equal((await shell(`dd if=${path} iflag=nocache count=0`)).code, 0);
}

/** Opens a bus, and follows the remedy of the error. Some kernels cannot read a lost page before the next mount. */
async function recover(disk: CuttableDisk, address: string): Promise<void> {
  const { code, stderr } = await ollie(["later", address]);
  if (code === 0) return;
  assert.match(stderr, /stop the bus's programs and mount the disk again/);
  await disk.restart();
}

Deno.test("the failing disk of these tests keeps each write whose sync has succeeded", async () => {
  using disk = new CuttableDisk({ thin: true });
  const append = (path: string, bytes: number) => {
    using file = Deno.openSync(path, { create: true, append: true });
    file.writeSync(new Uint8Array(bytes).fill(1));
    file.syncDataSync();
    return true;
  };
  const paths = Array.from({ length: 10 }, (_, n) => `${disk.path}/${n}`);
  paths.forEach((path, n) => append(path, 100_000 + 20_000 * n));
  using failure = disk.failSyncs();
  const synced = paths.filter((path) => tryOrUndefined(() => append(path, 20_000)));
  failure[Symbol.dispose]();
  await disk.restart();
  assert(synced.length < paths.length);
  assert.deepEqual(synced.filter((path) => Deno.readFileSync(path).includes(0)), []);
});

Deno.test("a failed checkpoint keeps the log, also while the recovery fails, and loses nothing in a power cut", async () => {
  using disk = new CuttableDisk({ thin: true });
  const path = `${disk.path}/bus.db`;
  await using bus = new SqliteBus(path);
  await bus.publish("a", LARGE);
  const wal = Deno.readFileSync(`${path}-wal`);
  {
    using _failure = disk.failSyncs();
    await bus.close();
    await assert.rejects(bus.publish("a", "refused"), { code: "unavailable", message: /make room for a copy/ });
  }
  assert.deepEqual(Deno.readFileSync(`${path}-wal`), wal);
  await succeed("pub", "-d", "next", `sqlite:${path}`, "a");
  await disk.cut();
  await disk.restart();
  assert.deepEqual(await readTexts(bus), [LARGE, "next"]);
  await succeed("doctor", `sqlite:${path}`);
});

Deno.test("a failed checkpoint of a directory's work/ is not repeated in the same file", async () => {
  using directory = temporaryDirectory();
  using gate = new SyncGate("*/groups.db");
  const args = ["pub", "--in", "1h", directory.path];
  await succeed(...args, "-d", "1", "first");
  using original = Deno.openSync(`${directory.path}/work/groups.db`);
  gate.fail();
  assert.equal((await ollie([...args, "second"], { under: gate.under, stdin: LARGE.repeat(20) })).code, 0);
  assert.match(await succeed("later", directory.path), /first.*second/s);
  assert.equal(original.statSync().nlink, 0);
});

Deno.test("a recovery that is killed loses nothing, and the next one removes its copy", async () => {
  using database = temporaryDatabase();
  using gate = new SyncGate("*.db");
  gate.fail();
  await ollie(["pub", "-d", "1", database.address, "a"], { under: gate.under });
  const listNames = () => Array.from(Deno.readDirSync(database.directory), ({ name }) => name).sort();
  const names = listNames();
  {
    using copyGate = new SyncGate("*.db-unfinished-*");
    copyGate.hold();
    await using recovering = new Running([...copyGate.under, ...OLLIE, "events", database.address]);
    await copyGate.awaitSync(recovering.pid);
  }
  assert.equal(await succeed("events", "-f", "text", database.address), "a 1\n");
  assert.deepEqual(listNames(), names);
});

Deno.test("no reader sees an event before the end of its sync", async () => {
  using database = temporaryDatabase();
  using gate = new SyncGate("*-wal");
  await using hub = await startHub(database.address, gate.under);
  await using bus = new SqliteBus(database.path);
  await bus.work("g").return();
  gate.hold();
  const posting = hub.post("held");
  await gate.awaitSync(hub.pid);
  assert.deepEqual([await readTexts(bus), await bus.groups.jobs("g")], [[], []]);
  gate.open();
  assert.match(await posting, /^200/);
  assert.match(await hub.request("/sub/a?replay=all&until=now"), /held/);
});

Deno.test("no reader of a directory sees the end of a job before the end of its sync", async () => {
  using directory = temporaryDirectory();
  using gate = new SyncGate("*/work/*-wal");
  await using hub = await startHub(directory.path, gate.under);
  await using client = await openRawBus(hub.url.replace("http", "ws"));
  const { id } = await client.publish("a", "");
  const job = await takeJob(client.work("g"));
  gate.hold();
  const acknowledging = job.ack();
  await gate.awaitSync(hub.pid);
  await using bus = new DirectoryBus(directory.path);
  const state = (await bus.groups.job("g", id))?.state;
  gate.open();
  await acknowledging;
  assert.deepEqual([state, (await client.groups?.job("g", id))?.state], ["running", "done"]);
});

Deno.test("the commit of a killed process is synced before the next one delivers it", async () => {
  using disk = new CuttableDisk();
  using gate = new SyncGate("*-wal");
  const address = `sqlite:${disk.path}/bus.db`;
  {
    await using hub = await startHub(address, gate.under);
    gate.hold();
    hub.post("unsynced").catch(() => {});
    await gate.awaitSync(hub.pid);
  }
  await using subscriber = await Running.sub("-m", "-f", "text", address);
  assert.equal(await subscriber.stdout.next(), "a unsynced");
  await disk.cut(subscriber.pid);
  await disk.restart();
  assert.equal(await succeed("events", "-f", "text", address), "a unsynced\n");
});

for (const situation of ["beside a subscriber", "after an event without a sync", "in the only process"] as const) {
  Deno.test(`a restarted hub loses nothing in a power cut when a sync has failed ${situation}`, async () => {
    using disk = new CuttableDisk({ thin: true });
    const address = `sqlite:${disk.path}/bus.db`;
    await using subscriber = situation === "in the only process" ? undefined : await Running.sub("-m", address);
    {
      await using hub = await startHub(address);
      await using unsynced = new Running([...OLLIE, "pub", "--no-sync", "-l", "-v", address, "b"]);
      const publishUnsynced = async (line: string) => {
        if (situation !== "after an event without a sync") return;
        await unsynced.write(`${line}\n`);
        await unsynced.stdout.next();
      };
      await publishUnsynced("the first commit of a process is always synced");
      using _failure = disk.failSyncs();
      await publishUnsynced(LARGE);
      assert.match(await hub.post(LARGE), /^503 .*may or may not be stored/);
    }
    if (subscriber) assert.match((await subscriber.stderr.rest()).join(), /the disk has failed to sync/);
    await using hub = await startHub(address);
    const numbers = Array.from({ length: 50 }, (_, n) => `${n}`);
    for (const number of numbers) assert.match(await hub.post(number), /^200/);
    await disk.cut(hub.pid);
    await disk.restart();
    await using bus = new SqliteBus(`${disk.path}/bus.db`);
    assert.deepEqual((await readTexts(bus)).slice(-50), numbers);
    assert.equal((await ollie(["doctor", address])).code, 0);
  });
}

Deno.test("the jobs of a directory stay done in a power cut after a failed sync", async () => {
  using disk = new CuttableDisk({ thin: true });
  const path = `${disk.path}/bus`;
  {
    await using hub = await startHub(path);
    await using client = await openRawBus(hub.url.replace("http", "ws"));
    await publishMany(client, 5, 1);
    const jobs = client.work("g");
    const first = await takeJob(jobs);
    {
      using _failure = disk.failSyncs();
      first.log(LARGE);
      await assert.rejects(first.ack());
    }
    await jobs.return();
    // The hub recovers work/ without a restart.
    const { code, stderr } = await ollie(["work", "--drain", "-g", "g", hub.url.replace("http", "ws"), "--", "true"]);
    assert.equal(code, 0, stderr);
    await client.close();
    await disk.cut(hub.pid);
  }
  await disk.restart();
  await using bus = new DirectoryBus(path);
  assert.equal((await bus.groups.list())[0].done, 5);
});

Deno.test("synced events survive a power cut right after the failed sync of an event without a sync", async () => {
  using disk = new CuttableDisk({ thin: true });
  const address = `sqlite:${disk.path}/bus.db`;
  {
    await using hub = await startHub(address);
    assert.match(await hub.post("synced"), /^200/);
    await using unsynced = new Running([...OLLIE, "pub", "--no-sync", "-l", "-v", address, "b"]);
    await unsynced.write("the first commit of a process is always synced\n");
    await unsynced.stdout.next();
    using _failure = disk.failSyncs();
    await unsynced.write(`${LARGE}\n`);
    await unsynced.stdout.next();
    assert.match(await hub.post(LARGE), /^503/);
  }
  await disk.cut();
  await disk.restart();
  await using bus = new SqliteBus(`${disk.path}/bus.db`);
  assert.equal((await readTexts(bus))[0], "synced");
  assert.equal((await ollie(["doctor", address])).code, 0);
});

Deno.test("the work of a directory keeps its schedules after a failed sync whose pages have left the cache", async () => {
  using disk = new CuttableDisk({ thin: true });
  const path = `${disk.path}/bus`;
  {
    await succeed("pub", "--in", "1h", "-d", "1", path, "synced");
    using _failure = disk.failSyncs();
    assert.match((await ollie(["pub", "--in", "1h", "-d", LARGE, path])).stderr, /the disk has failed to sync/);
  }
  await evictPages(`${path}/work/groups.db-wal`);
  await recover(disk, path);
  assert.match(await succeed("later", path), /synced/);
});

Deno.test("when the disk has lost an event without a sync, the remedy of the error keeps the synced ones", async () => {
  using disk = new CuttableDisk({ thin: true });
  const path = `${disk.path}/bus.db`;
  {
    await using hub = await startHub(`sqlite:${path}`);
    assert.match(await hub.post("synced"), /^200/);
    await using unsynced = new Running([...OLLIE, "pub", "--no-sync", "-l", "-v", `sqlite:${path}`, "b"]);
    await unsynced.write("first\n");
    await unsynced.stdout.next();
    {
      using _failure = disk.failSyncs();
      await unsynced.write(`${LARGE}\n`);
      await unsynced.stdout.next();
      assert.match(await hub.post(LARGE), /^503/);
      await evictPages(`${path}-wal`);
    }
  }
  await recover(disk, `sqlite:${path}`);
  await using bus = new SqliteBus(path);
  await bus.publish("a", "next");
  assert.deepEqual(await readTexts(bus), ["synced", "first", "next"]);
  assert.equal((await ollie(["doctor", `sqlite:${path}`])).code, 0);
});
