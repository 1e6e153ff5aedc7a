/** `ollie doctor` names the causes that lie outside of Ollie: a sync tool, a proxy, and the length of a token. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { LocalHub } from "../../servers/hub/local_hub.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Creates a bus with all its databases. Its topic and its group have a name that looks like a conflict. */
async function createBus(address: string): Promise<void> {
  await using bus = await openRawBus(address);
  await using jobs = bus.work("conflict");
  await bus.publish("conflict", "x");
  await (await jobs.next()).value?.ack();
}

/** Returns the lines in which doctor reports a sync tool. */
async function reportSyncTool(bus: string): Promise<string> {
  return (await callOllie(["doctor", bus])).stdout.match(/^problem +sync .*/gm)?.join("\n") ?? "";
}

Deno.test("doctor reports a sync tool's conflict copy of a database, with the patterns that the docs give", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await createBus(path);
  assert.equal(await reportSyncTool(path), "");
  const entries = Deno.readTextFileSync("docs/stores/directory.md").match(/(?<=^\/bus\/)\w+$/gm) ?? [];
  const patterns = entries.map((entry) => `${path.split("/").at(-1)}/${entry}`);
  for (
    const copy of [
      "index/events.sync-conflict-20260101-120000-ABCDEFG.db-shm",
      "work/groups.sync-conflict-20260101-120000-ABCDEFG.db-wal",
      "work/groups (Ann's conflicted copy 2026-01-01 (1)).db",
      "index/events (conflicted copy 2026-01-01 120000).db",
    ]
  ) {
    Deno.writeTextFileSync(`${path}/${copy}`, "work");
    const report = await reportSyncTool(path);
    assert(report.includes(`has left ${path}/${copy}:`), report);
    assert.deepEqual(/ignore (.*) on each machine/.exec(report)?.[1].split(", "), patterns);
    assert.equal(Deno.readTextFileSync(`${path}/${copy}`), "work");
    Deno.removeSync(`${path}/${copy}`);
  }
});

Deno.test("doctor reports a sync tool's conflict copy of a SQLite bus, also if the bus is damaged", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/bus.db`;
  await createBus(`sqlite:${file}`);
  Deno.writeTextFileSync(`${directory.path}/bus.sync-conflict-20260101-120000-ABCDEFG.db-wal`, "");
  assert.match(await reportSyncTool(`sqlite:${file}`), /ignore bus\.db\* on each machine/);
  Deno.writeTextFileSync(file, "damaged");
  assert.match(await reportSyncTool(`sqlite:${file}`), /ignore bus\.db\* on each machine/);
});

Deno.test("doctor reports no sync tool in a synced folder where only other files have conflicts", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.mkdirSync(`${path}/.stfolder`);
  for (const name of ["bus.sync-conflict-20260101-120000-ABCDEFG.txt", "old (conflicted copy).db", "bus-conflict.db"]) {
    Deno.writeTextFileSync(`${path}/${name}`, "");
  }
  for (const bus of [`${path}/bus`, `sqlite:${path}/bus.db`, `sqlite:${path}/bus (conflicted copy) 2.db`]) {
    await createBus(bus);
    assert.equal(await reportSyncTool(bus), "");
  }
});

Deno.test("doctor blames a stopped hub, and not its address, when a proxy answers 502", async () => {
  await using proxy = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => {
    return new Response("<html>", { status: 502 });
  });
  const { stdout } = await callOllie(["doctor", `ws://127.0.0.1:${proxy.addr.port}/ollie/`]);
  assert.match(stdout, /^problem +server +the proxy there gets no answer from the hub: start the hub/);
});

Deno.test("doctor blames a token that is too long for the hub's headers", async () => {
  await using hub = await LocalHub.start("mem:", { transport: "ws", log() {} });
  const { stdout } = await callOllie(["doctor", `ws://:${"t".repeat(40_000)}@127.0.0.1:${hub.port}/`]);
  assert.match(stdout, /^problem +token +the token is too long for an HTTP header \(431\): issue one of at most 8000/m);
});
