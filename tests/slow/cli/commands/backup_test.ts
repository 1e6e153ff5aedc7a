/** `ollie backup`. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { FIRST_FORMAT } from "../../../../lib/backends/store/format.ts";
import { readTexts, temporaryDatabase } from "../../../backends/sqlite/database.ts";
import { MAILS, readTables, unpackSample } from "../../../backends/store/formats/sample.ts";
import { ollie, startListening, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("ollie backup beside a busy hub copies each event that was acknowledged before", async () => {
  using database = temporaryDatabase();
  const { running, address } = await startListening("hub", ["--listen", "0", database.address]);
  await using _hub = running;
  await using client = await openRawBus(address.replace("http", "ws"));
  const acknowledged: string[] = [];
  const publishNext = async () => {
    await client.publish("n", `${acknowledged.length}`);
    acknowledged.push(`${acknowledged.length}`);
  };
  while (acknowledged.length < 20) await publishNext();
  const copy = `${database.directory}/backup.db`;
  let isCopying = true;
  const backup = succeed("backup", database.address, copy).finally(() => isCopying = false);
  while (isCopying) await publishNext();
  assert.equal(await backup, "");
  await using restored = await openRawBus(`sqlite:${copy}`);
  const texts = await readTexts(restored);
  assert.deepEqual(texts, acknowledged.slice(0, Math.max(20, texts.length)));
});

Deno.test("ollie backup replaces a backup that a command has checked", async () => {
  using database = temporaryDatabase();
  const copy = `${database.directory}/backup.db`;
  for (const check of ["doctor", "jobs", "stat"]) {
    await succeed("pub", "-d", check, database.address, "a");
    await succeed("backup", database.address, copy);
    await ollie([check, `sqlite:${copy}`]);
  }
  assert.equal(await succeed("events", `sqlite:${copy}`), "doctor\njobs\nstat\n");
});

Deno.test("ollie backup of a damaged bus leaves the earlier backup as it was", async () => {
  using database = temporaryDatabase();
  const copy = `${database.directory}/backup.db`;
  await succeed("pub", "-d", "red", database.address, "color");
  await succeed("backup", database.address, copy);
  const earlier = Deno.readFileSync(copy);
  const sound = Deno.readFileSync(database.path);
  // The header, and the last page
  for (const offset of [0, sound.length - 4096]) {
    Deno.writeFileSync(database.path, sound.slice().fill(0x55, offset, offset + 4096));
    const { code, stderr } = await ollie(["backup", database.address, copy]);
    assert.match(stderr, /^ollie backup: cannot back up .*: it is damaged/);
    assert.deepEqual([code, Deno.readFileSync(copy)], [1, earlier]);
  }
});

Deno.test("ollie backup leaves an older format as it is, in the bus and in the copy", async () => {
  using directory = temporaryDirectory();
  const { address, file } = unpackSample(FIRST_FORMAT, "database", directory.path);
  const tables = readTables(file);
  const copy = `${directory.path}/backup.db`;
  await succeed("backup", address, copy);
  assert.deepEqual([readTables(file), readTables(copy)], [tables, tables]);
  await using restored = await openRawBus(`sqlite:${copy}`, { log() {} });
  assert.deepEqual(await readTexts(restored), ["red", ...MAILS]);
});

Deno.test("ollie backup refuses a wrong command line, and writes nothing", async () => {
  using database = temporaryDatabase();
  using directory = temporaryDirectory();
  await succeed("pub", "-d", "red", database.address, "color");
  const refusals: readonly (readonly [args: string[], message: RegExp])[] = [
    [["mem:", "copy"], /it is not a directory or a SQLite bus; for other stores/],
    [["./missing", "copy"], /there is no such bus/],
    [[database.address, "ws://127.0.0.1:1"], /name a file/],
    [["nats://ann:secret@127.0.0.1:1/app", "copy"], /^(?!.*secret).*docs\/operations\/backup-and-upgrade\.md/],
    [["sqlite:missing.db", "copy"], /there is no such bus/],
    [[database.address], /name the bus and its backup/],
    [[database.address, "sqlite:copy"], /name a file, such as backup\.db/],
    [[database.address, "no/copy"], /its directory is missing; create no/],
    [[database.address, database.path], /that path belongs to the bus/],
  ];
  for (const [args, message] of refusals) {
    const { code, stderr } = await ollie(["backup", ...args], { cwd: directory.path });
    assert.match(stderr, message);
    assert.notEqual(code, 0);
  }
  assert.deepEqual([...Deno.readDirSync(directory.path)], []);
});
