/** A bus that this version cannot use is refused, and stays as it is. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { FIRST_FORMAT, FORMAT } from "../../../../lib/backends/store/format.ts";
import { DISK_ERROR_REMEDY } from "../../../../lib/platform/sqlite/sqlite.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { readTexts, runSql } from "../../sqlite/database.ts";
import { MAILS, readTables, STORES, unpackSample } from "./sample.ts";

const REFUSED = [
  ["a newer format", "PRAGMA user_version = 99", /has format 99.*; upgrade Ollie/],
  ["a format before the first", "PRAGMA user_version = 4", /has format 4, which is too old: .* from 7 on; copy/],
  ["tables that the steps do not mend", "DROP INDEX by_due", /has other tables than format 7/],
] as const;

for (const store of STORES) {
  for (const [what, change, message] of REFUSED) {
    Deno.test(`a ${store} with ${what} is refused, and stays as it is`, async () => {
      using directory = temporaryDirectory();
      const { address, file } = unpackSample(FIRST_FORMAT, store, directory.path);
      runSql(file, change).close();
      const tables = readTables(file);
      await using bus = await openRawBus(address);
      const publish = () => bus.publish("a", "", { key: "a" });
      const prune = () => bus.prune({ keep: 100 });
      for (const use of [() => bus.ping(), publish, prune, () => bus.work("send").ready]) {
        await assert.rejects(use, { code: "unsupported", message });
      }
      assert.equal(readTables(file), tables);
    });
  }
}

Deno.test("the refusal of a work/ without a number says that it may be too old", async () => {
  using directory = temporaryDirectory();
  const { address, file } = unpackSample(FIRST_FORMAT, "directory", directory.path);
  runSql(file, "DROP INDEX by_due").close();
  await using bus = await openRawBus(address);
  await assert.rejects(bus.ping(), /if it has an earlier format, it is too old to migrate/);
});

Deno.test("no bus is migrated, and no index replaced, until its other connection has closed", async () => {
  // The refusals wait together.
  await Promise.all([...STORES, "index" as const].map(async (part) => {
    using directory = temporaryDirectory();
    const isIndex = part === "index";
    const sample = unpackSample(isIndex ? FORMAT : FIRST_FORMAT, isIndex ? "directory" : part, directory.path);
    const file = isIndex ? `${sample.address}/index/events.db` : sample.file;
    const other = runSql(file, isIndex ? "DROP INDEX late; PRAGMA user_version = 0" : "SELECT * FROM jobs");
    const tables = readTables(file);
    await using bus = await openRawBus(sample.address, { log() {} });
    await assert.rejects(isIndex ? readTexts(bus) : bus.ping(), { code: "conflict", message: /has it open; stop/ });
    assert.equal(readTables(file), tables);
    other.close();
    await bus.ping();
    assert.deepEqual(await readTexts(bus, {}, "mail.*"), MAILS);
    assert.notEqual(readTables(file), tables);
  }));
});

Deno.test("an index of a newer format is refused, and stays as it is", async () => {
  using directory = temporaryDirectory();
  const { address } = unpackSample(FORMAT, "directory", directory.path);
  runSql(`${address}/index/events.db`, "DROP INDEX late; PRAGMA user_version = 99").close();
  await using bus = await openRawBus(address);
  await assert.rejects(readTexts(bus), { code: "unsupported", message: /its index has format 99/ });
  assert.match(readTables(`${address}/index/events.db`), /^99\n/);
});

Deno.test("the ping of a directory fails while a table of its publishers is damaged", async () => {
  using directory = temporaryDirectory();
  const { address, file } = unpackSample(FORMAT, "directory", directory.path);
  const sql = runSql(file, "");
  const page = Number(sql.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 'producers'").get()?.rootpage);
  sql.close();
  Deno.writeFileSync(file, Deno.readFileSync(file).fill(0xff, (page - 1) * 1024, page * 1024));
  await using bus = await openRawBus(address);
  await assert.rejects(bus.ping(), new RegExp(`malformed; ${DISK_ERROR_REMEDY}; otherwise restore`));
  Deno.removeSync(`${address}/work`, { recursive: true });
  await bus.ping();
});
