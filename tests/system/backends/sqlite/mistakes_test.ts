/** An operator mounts, restores and copies a SQLite bus. Ollie works, or refuses with the remedy and changes nothing. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { publishMany, readTexts, temporaryDatabase, testOnDatabase } from "../../../backends/sqlite/database.ts";
import { within } from "../../../support/deadline.ts";
import { ollie, shell, startListening, succeed } from "../../../support/ollie.ts";

const BACKUPS = {
  cp: "cp bus.db backup.db",
  "vacuum into": `sqlite3 -readonly bus.db "vacuum into 'backup.db'"`,
  ".backup": "sqlite3 -readonly bus.db '.backup backup.db'",
};

async function runScript(cwd: string, script: string): Promise<string> {
  const { code, stdout, stderr } = await shell(`set -e; ${script}`, { cwd });
  assert.equal(code, 0, stderr);
  return stdout;
}

/** Leaves an event in the WAL. */
async function publishAndKillHub(address: string, body: string): Promise<void> {
  const { running, address: url } = await startListening("hub", ["-l", "0", address]);
  await using _hub = running;
  await (await fetch(`${url}/pub/a`, { method: "POST", body })).text();
}

Deno.test("a database that is mounted without its directory is refused", async () => {
  using database = temporaryDatabase();
  await succeed("pub", "-d", "1", database.address, "a");
  const before = Deno.readFileSync(database.path);
  const { stdout, stderr } = await shell(
    `mkdir c; touch c/bus.db; mount --bind bus.db c/bus.db; trap 'umount -l c/bus.db' EXIT
    ollie pub -d 2 sqlite:c/bus.db a || ollie events sqlite:c/bus.db || ollie hub -l 0 sqlite:c/bus.db || ls c`,
    { cwd: database.directory },
  );
  assert.equal(stderr.match(/mount its directory/g)?.length, 3, stderr);
  assert.deepEqual([stdout, Deno.readFileSync(database.path)], ["bus.db\n", before]);
});

Deno.test("a database and its log work in a mounted directory, in an overlay, and as copies", async () => {
  using database = temporaryDatabase();
  Deno.mkdirSync(`${database.directory}/lower`);
  await publishAndKillHub(`sqlite:${database.directory}/lower/bus.db`, "1");
  const output = await runScript(
    database.directory,
    `mkdir top overlay bind; cp -a lower copy; trap 'umount -l overlay top bind' EXIT
    mount --bind lower bind; mount -t tmpfs none top; mkdir top/upper top/work
    mount -t overlay -o lowerdir=lower,upperdir=top/upper,workdir=top/work none overlay
    for place in copy overlay bind; do ollie pub -d $place sqlite:$place/bus.db a; ollie events sqlite:$place/bus.db; done`,
  );
  assert.equal(output, "1\ncopy\n1\noverlay\n1\nbind\n");
});

for (const [method, backUp] of Object.entries(BACKUPS)) {
  for (const restore of ["mv", "cp"]) {
    Deno.test(`a backup by ${method} is refused when ${restore} puts it beside the log of a killed hub`, async () => {
      using database = temporaryDatabase();
      const { directory, address } = database;
      await runScript(directory, `ollie pub -d old ${address} a; ${backUp}`);
      // Otherwise the restore would write the same bytes into the same file.
      if (method === "cp" && restore === "cp") await succeed("pub", "-d", "newer", address, "a");
      await publishAndKillHub(address, "newest");
      const before = await runScript(directory, `${restore} backup.db bus.db; cksum bus.db bus.db-wal`);
      const { code, stderr } = await ollie(["pub", "-d", "refused", address, "a"]);
      assert.match(`${code} ${stderr}`, /^1 .*the file was replaced.*move \S+bus\.db-wal away/);
      assert.equal(await runScript(directory, "cksum bus.db bus.db-wal"), before);
      const remedy = `mv bus.db-wal old-wal; ollie pub -d new ${address} a; ollie events ${address}`;
      assert.equal(await runScript(directory, remedy), "old\nnew\n");
    });
  }

  Deno.test(`a bus stops acknowledging when a backup by ${method} is copied over its file`, async () => {
    using database = temporaryDatabase();
    const { directory, address, path } = database;
    await runScript(directory, `ollie pub -d old ${address} a; ${backUp}; ollie pub -d newer ${address} a`);
    await using bus = new SqliteBus(path);
    await bus.publish("a", "newest");
    await runScript(directory, "cp backup.db bus.db");
    await assert.rejects(bus.publish("a", "refused"), /removed or replaced/);
    await bus.close();
    await runScript(directory, "cmp backup.db bus.db");
  });
}

/** Publishes twice from each of some threads, which open the database at once. Returns their errors. */
async function publishInThreads(path: string, count: number, whileOpen = async () => {}): Promise<string[]> {
  const source = `import { parentPort } from "node:worker_threads";
    import { SqliteBus } from "${import.meta.resolve("../../../../lib/backends/mod.ts")}";
    const bus = new SqliteBus("${path}");
    parentPort.on("message", async (action) => {
      const done = action === "publish" ? bus.publish("a", "") : bus.close();
      parentPort.postMessage(await done.then(() => "", (error) => error.message));
    });
    parentPort.postMessage("");`;
  const url = new URL(`data:text/javascript,${encodeURIComponent(source)}`);
  const threads = Array.from({ length: count }, () => new Worker(url));
  const receiveAll = async (): Promise<string[]> =>
    (await Promise.all(threads.map((it) => once(it, "message")))).flat();
  const perform = (action: "publish" | "close") => {
    for (const thread of threads) thread.postMessage(action);
    return receiveAll();
  };
  await receiveAll();
  const errors = await perform("publish");
  await whileOpen();
  errors.push(...await perform("publish"), ...await perform("close"));
  await Promise.all(threads.map((thread) => thread.terminate()));
  return errors.filter(Boolean);
}

Deno.test("threads that open a database at once keep its locks", async () => {
  using database = temporaryDatabase();
  const query = async () => void await runScript(database.directory, "sqlite3 bus.db 'select * from events'");
  // The rounds begin without a file, without side files, and with a log that a killed hub has left.
  for (const prepare of [async () => {}, query, () => publishAndKillHub(database.address, "")]) {
    await prepare();
    assert.deepEqual(await publishInThreads(database.path, 4, query), []);
  }
  assert.equal(await succeed("events", database.address), "\n".repeat(25));
});

Deno.test("a thread refuses a backup beside the log of a killed hub", async () => {
  using database = temporaryDatabase();
  const { directory, address, path } = database;
  await runScript(directory, `ollie pub -d old ${address} a; ${BACKUPS["vacuum into"]}`);
  await publishAndKillHub(address, "newest");
  const before = await runScript(directory, "cp backup.db bus.db; cksum bus.db bus.db-wal");
  assert.match((await publishInThreads(path, 1))[0], /the file was replaced/);
  assert.equal(await runScript(directory, "cksum bus.db bus.db-wal"), before);
});

Deno.test("a log that was moved away still has its events beside a copy of its file", async () => {
  using database = temporaryDatabase();
  await publishAndKillHub(database.address, "last");
  const script = "mkdir old; cp bus.db old; mv bus.db-wal old; ollie events sqlite:old/bus.db";
  assert.equal(await runScript(database.directory, script), "last\n");
});

Deno.test("a hard link to the file alone is refused, and the bus goes on", async () => {
  using database = temporaryDatabase();
  const { stdout, stderr } = await shell(
    "ollie pub -d 1 sqlite:bus.db a; ln bus.db link.db; ollie pub -d 2 sqlite:link.db a; ollie events sqlite:bus.db",
    { cwd: database.directory },
  );
  assert.match(stderr, /another hard link.*replace one link by a copy/);
  assert.equal(stdout, "1\n");
});

testOnDatabase("a bus goes on when sqlite3 adds a view, checkpoints or vacuums", async (bus, path) => {
  const statements = [
    "create view one as select 1",
    "pragma wal_checkpoint(passive)",
    "pragma wal_checkpoint(truncate); begin; create view two as select 2; create view three as select 3; commit",
    "vacuum; pragma wal_checkpoint(restart)",
    "pragma wal_checkpoint(truncate); vacuum",
  ];
  for (const sql of statements) {
    await publishMany(bus, 10, 1000);
    await runScript(".", `sqlite3 ${path} '${sql}'; touch ${path}; ollie pub -d x sqlite:${path} a`);
  }
  assert.equal((await readTexts(bus)).length, 11 * statements.length);
});

testOnDatabase("a bus keeps its locks when another one is closed, or its thread ends", async (bus, path) => {
  await bus.publish("a", "1");
  const other = new SqliteBus(path);
  await other.publish("a", "2");
  await other.close();
  const source = `import { SqliteBus } from "${import.meta.resolve("../../../../lib/backends/mod.ts")}";
    const bus = new SqliteBus("${path}"); await bus.identity(); await bus.close();`;
  await once(new Worker(new URL(`data:text/javascript,${encodeURIComponent(source)}`)), "exit");
  // Without those locks, sqlite3 would remove the WAL at its exit.
  await runScript(".", `sqlite3 ${path} 'select * from events'`);
  await bus.publish("a", "3");
});

for (
  const [subcommand, mistake] of [
    ["hub", "cp backup.db bus.db"],
    ["serve9p", "mv backup.db bus.db"],
    ["hub", "rm bus.db-wal"],
  ] as const
) {
  Deno.test(`ollie ${subcommand} exits with an error after ${mistake}`, async () => {
    using database = temporaryDatabase();
    const listener = subcommand === "serve9p" ? "tcp:127.0.0.1:0" : "0";
    await using server = (await startListening(subcommand, ["-l", listener, database.address])).running;
    await runScript(database.directory, `${BACKUPS["vacuum into"]}; ${mistake}`);
    assert.equal((await within(server.status, "the exit", 30_000)).code, 1);
    assert.match((await server.stderr.rest()).at(-1) ?? "", /removed or replaced.*start this program again/);
  });
}
