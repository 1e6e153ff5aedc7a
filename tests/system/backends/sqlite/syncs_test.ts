/** The databases that hold the truth, while a sync is slow and after one has failed. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus, SqliteBus } from "../../../../lib/backends/mod.ts";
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
  assert.match(await posting, /^201/);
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
    await evictPages(`${disk.path}/bus.db-wal`);
    await using hub = await startHub(address);
    const numbers = Array.from({ length: 50 }, (_, n) => `${n}`);
    for (const number of numbers) assert.match(await hub.post(number), /^201/);
    await disk.cut(hub.pid, ...subscriber ? [subscriber.pid] : []);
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
      await Promise.race([first.ack().catch(() => {}), hub.stderr.next()]);
    }
    for (let n = 1; n < 5; n++) await (await takeJob(jobs)).ack();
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
    assert.match(await hub.post("synced"), /^201/);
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

Deno.test("the work of a directory opens after a failed sync whose pages have left the cache", async () => {
  using disk = new CuttableDisk({ thin: true });
  const path = `${disk.path}/bus`;
  {
    await succeed("pub", "--in", "1h", "-d", "1", path, "synced");
    using _failure = disk.failSyncs();
    assert.match((await ollie(["pub", "--in", "1h", "-d", LARGE, path])).stderr, /disk I\/O error/);
  }
  await evictPages(`${path}/work/groups.db-wal`);
  assert.match(await succeed("later", path), /synced/);
});

Deno.test("when the disk has lost an event without a sync, the remedy of the error keeps the synced ones", async () => {
  using disk = new CuttableDisk({ thin: true });
  const path = `${disk.path}/bus.db`;
  {
    await using hub = await startHub(`sqlite:${path}`);
    assert.match(await hub.post("synced"), /^201/);
    await using unsynced = new Running([...OLLIE, "pub", "--no-sync", "-l", "-v", `sqlite:${path}`, "b"]);
    await unsynced.write("first\n");
    await unsynced.stdout.next();
    {
      using _failure = disk.failSyncs();
      await unsynced.write(`${LARGE}\n`);
      await unsynced.stdout.next();
      assert.match(await hub.post(LARGE), /^503/);
      // The next writeback fails, too.
      await shell(`sync ${path}-wal`);
      await evictPages(`${path}-wal`);
    }
    const { stderr } = await ollie(["pub", "-d", "refused", `sqlite:${path}`]);
    assert.match(stderr, /stop the bus's programs and mount the disk again/);
  }
  await disk.restart();
  await using bus = new SqliteBus(path);
  await bus.publish("a", "next");
  assert.deepEqual(await readTexts(bus), ["synced", "first", "next"]);
  assert.equal((await ollie(["doctor", `sqlite:${path}`])).code, 0);
});
