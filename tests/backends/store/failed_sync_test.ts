/** A database after another process has recorded a failed sync. `tests/system` lets real syncs fail. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { openRawBus, type RawBus } from "../../../lib/backends/mod.ts";
import { formatPublicError } from "../../../lib/platform/errors/public_error.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { within } from "../../support/deadline.ts";
import { succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { WatchedDisk } from "./watched_disk.ts";

const STORES = {
  "a SQLite bus": { scheme: "sqlite", file: "bus", marker: "bus-run/failed" },
  "a directory's work/": { scheme: "dir", file: "bus/work/groups.db", marker: "bus/work/failed" },
};

const ENDINGS = { ends: "", rejects: "throw 1", "throws in a timer": "setTimeout(() => { throw 1; })" };

const STOPPED = { code: "unavailable", message: /the disk has failed to sync/ };

function schedule(bus: RawBus, topic: string): Promise<unknown> {
  return bus.publish(topic, "", { due: new Date(Date.now() + 3_600_000).toISOString() });
}

/** Checks the error for a new schedule, and the text that the client of a server would receive for it. */
async function assertRefused(bus: RawBus, expected: RegExp | typeof STOPPED): Promise<void> {
  const refused = schedule(bus, "refused");
  await assert.rejects(refused, expected);
  const text = await refused.catch((error) => formatPublicError(error, () => {}));
  assert.equal(text, "the bus is unavailable: the disk has failed to sync");
}

async function listSchedules(bus: RawBus): Promise<string[] | undefined> {
  return (await bus.later?.list())?.map(({ topic }) => topic).sort();
}

for (const [name, { scheme, file, marker }] of Object.entries(STORES)) {
  /** Opens a bus whose schedule `before` is only in the WAL. */
  const openStore = async () => {
    const resources = new AsyncDisposableStack();
    const { path } = resources.use(temporaryDirectory());
    const address = `${scheme}:${path}/bus`;
    const bus = resources.use(await openRawBus(address));
    await schedule(bus, "before");
    const recordFailure = () => Deno.writeTextFileSync(`${path}/${marker}`, "x");
    return Object.assign(resources, {
      address,
      bus,
      path,
      recordFailure,
      files: [`${path}/${file}`, `${path}/${file}-wal`],
    });
  };

  Deno.test(`after a failed sync, ${name} stays unchanged while another program has it open`, async () => {
    await using store = await openStore();
    const { bus, files } = store;
    const other = store.adopt(new DatabaseSync(files[0], { readOnly: true }), (sql) => sql.close());
    other.exec("PRAGMA schema_version");
    const statFiles = () => files.map((path) => Deno.statSync(path)).map(({ ino, size }) => ({ ino, size }));
    const before = statFiles();
    store.recordFailure();
    await assertRefused(bus, STOPPED);
    await bus.close();
    await assertRefused(bus, /cannot be recovered while a program has it open; stop/);
    assert.deepEqual(statFiles(), before);
  });

  Deno.test(`a hub tells its clients of a failed sync of ${name}, and names no path`, async () => {
    await using store = await openStore();
    await using hub = await serveHub(store.bus, { port: 0, log: () => {} });
    using disk = new WatchedDisk();
    disk.plan("lost sync", [true]);
    const response = await fetch(`${hub.url}/pub/later?due=1h`, { method: "POST" });
    assert.match(await response.text(), /^the bus [\w ,]+ may or may not be stored: the disk has failed to sync\n$/);
  });

  Deno.test(`after a failed sync, ${name} refuses events while its files cannot be copied`, async () => {
    await using store = await openStore();
    store.recordFailure();
    await store.bus.close();
    Deno.mkdirSync(`${store.files[1]}-unfinished-recovery/obstacle`, { recursive: true });
    await assertRefused(store.bus, /cannot be recovered \(directory not empty\); check the disk/);
  });

  Deno.test(`after a failed sync, ${name} goes on in new files with the same content and mode`, async () => {
    await using store = await openStore();
    const { bus, files } = store;
    store.recordFailure();
    await bus.close();
    for (const path of files) Deno.chmodSync(path, 0o640);
    const originals = files.map((path) => store.use(Deno.openSync(path)));
    await schedule(bus, "later");
    assert.deepEqual(await listSchedules(bus), ["before", "later"]);
    assert.deepEqual(originals.map((file) => file.statSync().nlink), [0, 0]);
    assert.deepEqual(files.map((path) => Deno.statSync(path).mode), [0o100640, 0o100640]);
  });

  Deno.test(`commands that start together recover ${name}, and lose nothing`, async () => {
    await using store = await openStore();
    store.recordFailure();
    await store.bus.close();
    await Promise.all([..."wxyz"].map((topic) => succeed("pub", "--in", "1h", "-d", "", store.address, topic)));
    assert.deepEqual(await listSchedules(store.bus), ["before", ..."wxyz"]);
  });

  for (const [how, code] of Object.entries(ENDINGS)) {
    Deno.test(`after a failed sync, ${name} keeps its log when a program ${how} with an open bus`, async () => {
      await using store = await openStore();
      await store.bus.close();
      const source = `import { openRawBus } from "@ollie/ollie/unstable/backend";
        const bus = await openRawBus(Deno.args[0]);
        await bus.publish("later", "", { due: new Date(Date.now() + 3_600_000).toISOString() });
        Deno.writeTextFileSync(Deno.args[1], "x");
        ${code}`;
      const args = ["eval", source, store.address, `${store.path}/${marker}`];
      await new Deno.Command(Deno.execPath(), { args }).output();
      assert(Deno.statSync(store.files[1]).size > 0);
      assert.deepEqual(await listSchedules(store.bus), ["before", "later"]);
    });
  }

  Deno.test(`an idle worker of ${name} reports a failed sync`, async () => {
    await using store = await openStore();
    const jobs = store.bus.work("g");
    await jobs.ready;
    store.recordFailure();
    await assert.rejects(within(jobs.next(), "the error"), STOPPED);
  });
}
