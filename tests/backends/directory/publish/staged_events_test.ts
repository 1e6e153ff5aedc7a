/** Events that the ledger of a directory has accepted, but that are not in `events/` yet. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { DirectoryBus, type RawPublishOptions } from "../../../../lib/backends/mod.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { formatTime, systemClock } from "../../../../lib/platform/time/clock.ts";
import { captureConsole } from "../../../support/console.ts";
import { toCopy } from "../../../support/copies.ts";
import { until } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { takeTexts } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { runSql } from "../../sqlite/database.ts";
import { listNames, readPayloads, refuseRenames } from "../bus_files.ts";

/** Publishes a batch with a plain event between two keys, as a process that is killed before its renames. */
async function stageEvents(path: string): Promise<void> {
  await using bus = new DirectoryBus(path);
  await bus.publish("n", "0", { key: "0" });
  const { renameSync } = Deno;
  Deno.renameSync = () => assert.fail("killed");
  const results = await bus.publishBatch([..."123"].map((payload) => {
    return { topic: "n", payload, options: { key: payload === "2" ? undefined : payload } };
  }));
  Deno.renameSync = renameSync;
  assert.deepEqual(results.map((result) => Object(result).code), Array(3).fill("unknown-outcome"));
  assert.deepEqual(readPayloads(path), ["0"]);
}

for (
  const [finisher, finish] of Object.entries<(bus: DirectoryBus, path: string) => Promise<unknown>>({
    "a retry": async (bus) => assert((await bus.publish("n", "again", { key: "3" })).duplicate),
    "a tick": async (bus) => await bus.later.publishDue?.(),
    "a subscriber": async (bus) => await takeTexts(bus.subscribe("n", { from: "start" }), 4),
    "prune": (_, path) => pruneDirectory(path, {}),
  })
) {
  Deno.test(`${finisher} publishes the staged events of a killed process, also in a copy without times`, async () => {
    using directory = temporaryDirectory();
    const [original, path] = [`${directory.path}/original`, `${directory.path}/restored`];
    await stageEvents(original);
    cpSync(original, path, { recursive: true });
    for (const { name } of Deno.readDirSync(`${path}/tmp`)) Deno.utimeSync(`${path}/tmp/${name}`, 1, 1);
    await using bus = new DirectoryBus(path);
    await finish(bus, path);
    assert.deepEqual(readPayloads(path), [..."0123"]);
  });
}

for (
  const [kind, options] of Object.entries<RawPublishOptions>({
    "a key": { key: "k" },
    "a producer": { producer: { id: "p", sequence: 1, oldest: 1 } },
  })
) {
  Deno.test(`a retry with ${kind} fails while its event is in tmp/, in the same batch and in a later one`, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    const event = { topic: "n", payload: "1", options };
    {
      using _ = refuseRenames();
      const results = [...await bus.publishBatch([event, event]), ...await bus.publishBatch([event])];
      assert.deepEqual(results.map((result) => Object(result).code), Array(3).fill("unknown-outcome"));
      assert.match(String(results[2]), /no space left on device/);
    }
    const { id } = await bus.publish("n", "1", options);
    assert.deepEqual([listNames(directory.path), [...Deno.readDirSync(`${directory.path}/tmp`)]], [[id], []]);
  });
}

Deno.test("an event whose ledger cannot be read after its commit has an unknown outcome, and is not lost", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { all } = Sqlite.prototype;
  {
    using _ = replaceMethod(Sqlite.prototype, "all", function <Row>(this: Sqlite, ...query: Parameters<typeof all>) {
      const isCommitted = query[0].includes("FROM staged") && this.get("SELECT 1 FROM staged") !== undefined;
      if (isCommitted) throw new Error("out of memory");
      return all.bind(this)<Row>(...query);
    });
    await assert.rejects(bus.publish("n", "1", { key: "k" }), { code: "unknown-outcome" });
  }
  const { duplicate } = await bus.publish("n", "again", { key: "k" });
  assert.deepEqual([duplicate, readPayloads(directory.path)], [true, ["1"]]);
});

Deno.test("a tick fails while a delayed event that is due stays in tmp/", async () => {
  using directory = temporaryDirectory();
  let now = systemClock();
  await using bus = new DirectoryBus(directory.path, { clock: () => now });
  const inOneHour = now + 3_600_000_000_000n;
  await bus.publish("n", "1", { due: formatTime(inOneHour) });
  now = inOneHour;
  const tick = async () => await bus.later.publishDue?.();
  {
    using _ = refuseRenames();
    for (let i = 0; i < 2; i++) await assert.rejects(tick, /no space left on device/);
  }
  await tick();
  assert.deepEqual(readPayloads(directory.path), ["1"]);
});

Deno.test("a file that another publisher writes under the name of a removed event is not taken as staged", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using first = new DirectoryBus(path);
  const { id } = await first.publish("n", "1", { key: "k" });
  Deno.renameSync(`${path}/events/${id}`, `${path}/tmp/${id}`);
  using file = Deno.openSync(`${path}/tmp/${id}`, { write: true });
  file.utimeSync(1, 1);
  file.lockSync(true);
  await using second = new DirectoryBus(path);
  await second.later.publishDue?.();
  assert.deepEqual(listNames(path), []);
});

Deno.test("a forged list of staged files replaces no event, and moves no file from elsewhere", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const { id } = await bus.publish("n", "real", { key: "k" });
  for (const file of [`tmp/${id}`, "secret"]) {
    Deno.writeTextFileSync(`${path}/${file}`, "forged");
    Deno.utimeSync(`${path}/${file}`, 1, 1);
  }
  const rows = [JSON.stringify([[id, "6 1"], ["../secret", "6 1"]]), "{", "[null]"];
  using _ = runSql(
    `${path}/work/groups.db`,
    rows.map((row) => `INSERT INTO staged VALUES (NULL, 1, '${row}');`).join(""),
  );
  await bus.publish("n", "next", { key: "next" });
  assert.deepEqual([readPayloads(path), exists(`${path}/secret`)], [["real", "next"], true]);
});

Deno.test("a plain event is published although the ledger fails for the other events of its batch", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.mkdirSync(`${path}/work`);
  Deno.writeTextFileSync(`${path}/work/groups.db`, "x".repeat(4096));
  await using bus = new DirectoryBus(path);
  const [keyed, plain] = await bus.publishBatch([
    { topic: "n", payload: "keyed", options: { key: "k" } },
    { topic: "n", payload: "plain" },
  ]);
  assert.match(String(keyed), /not a database.*restore .*work from a backup/);
  assert.deepEqual([listNames(path), [...Deno.readDirSync(`${path}/tmp`)]], [[Object(plain).id], []]);
});

Deno.test("events without a key, a producer or a schedule create no database", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "", { headers: { a: "b" }, ttlMs: 1000, time: "2020-05-08T12:34:56Z" });
  assert.deepEqual([await bus.later.list(), await bus.later.cancel("k")], [[], false]);
  assert(!exists(`${directory.path}/work`));
});

Deno.test("a subscriber that may not open the ledger receives events without a warning", async () => {
  using directory = temporaryDirectory();
  using warnings = captureConsole("warn");
  await using publisher = new DirectoryBus(directory.path);
  await publisher.publish("n", "1", { key: "k" });
  const { lstatSync } = Deno;
  let refusals = 0;
  using _ = replaceMethod(Deno, "lstatSync", (path) => {
    if (!String(path).includes("/work/")) return lstatSync(path);
    refusals++;
    throw new Deno.errors.PermissionDenied("Permission denied (os error 13)");
  });
  await using bus = new DirectoryBus(directory.path);
  assert.deepEqual(await takeTexts(bus.subscribe("n", { from: "start" }), 1), ["1"]);
  await until("the scheduler's attempt", () => refusals > 0);
  await bus.close();
  assert.deepEqual(warnings.messages, []);
});

const time = "2026-05-03T03:09:37.000000009Z";
const copyId = "2026-05-03T03:09:37,000000009+00:00_n";

Deno.test("a copy leaves the old file with its name in tmp/ when the ledger has accepted that", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  {
    const name = copyId.replace("+00:00", "Z");
    using _ = refuseRenames(name);
    await assert.rejects(bus.publish("n", "1", { time, key: "k", via: ["0".repeat(32)] }), { code: "unknown-outcome" });
    Deno.utimeSync(`${directory.path}/tmp/${name}`, 1, 1);
    await bus.publish("n", "2", toCopy({ time }));
  }
  await bus.later.publishDue?.();
  assert.deepEqual(readPayloads(directory.path), ["1", "2"]);
});

Deno.test("a tick does not publish a partial file that has the name of a staged one", async () => {
  using directory = temporaryDirectory();
  await stageEvents(directory.path);
  for (const { name } of Deno.readDirSync(`${directory.path}/tmp`)) Deno.truncateSync(`${directory.path}/tmp/${name}`);
  await using bus = new DirectoryBus(directory.path);
  await bus.later.publishDue?.();
  assert.deepEqual(readPayloads(directory.path), ["0"]);
});

for (const state of ["holds", "has just moved"]) {
  Deno.test(`a tick succeeds when it cannot move a staged file that its writer ${state}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using bus = new DirectoryBus(path);
    const { renameSync } = Deno;
    using _ = refuseRenames();
    await assert.rejects(bus.publish("n", "1", { time, key: "k" }), { code: "unknown-outcome" });
    using file = Deno.openSync(`${path}/tmp/${copyId}`);
    if (state === "holds") file.lockSync(true);
    using _denied = replaceMethod(Deno, "renameSync", (from, to) => {
      if (state !== "holds") renameSync(from, to);
      throw new Deno.errors.PermissionDenied("Operation not permitted (os error 1)");
    });
    assert.deepEqual(await bus.later.publishDue?.(), []);
  });
}

for (const [action, code] of [["published", undefined], ["removed", "unknown-outcome"]]) {
  Deno.test(`a publisher reports ${code ?? "success"} when another process has ${action} its staged file`, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    const { renameSync } = Deno;
    using _ = replaceMethod(Deno, "renameSync", (from, to) => {
      if (String(to).endsWith(copyId)) renameSync(from, action === "published" ? to : `${directory.path}/removed`);
      renameSync(from, to);
    });
    const [result] = await bus.publishBatch([{ topic: "n", payload: "1", options: { time, key: "k" } }]);
    assert.equal(Object(result).code, code);
  });
}

Deno.test("a key stays unused when the file of its event is removed before the commit", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  {
    const { sync } = Deno.FsFile.prototype;
    using _ = replaceMethod(Deno.FsFile.prototype, "sync", function (this: Deno.FsFile) {
      if (this.statSync().isFile) Deno.removeSync(`${directory.path}/tmp/${copyId}`);
      return sync.call(this);
    });
    await assert.rejects(bus.publish("n", "1", { time, key: "k" }), /has been removed; publish the event again/);
  }
  await bus.publish("n", "again", { key: "k" });
  assert.deepEqual(readPayloads(directory.path), ["again"]);
});

Deno.test("a batch with a key takes a copy of a stored event for that event", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "1", { time });
  const [copy] = await Promise.all([bus.publish("n", "1", toCopy({ time })), bus.publish("n", "2", { key: "k" })]);
  assert.deepEqual([copy.id, readPayloads(directory.path).sort()], [copyId, ["1", "2"]]);
});

Deno.test("an event with a key keeps its file only when an I/O error fails its own commit", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "0", { key: "0" });
  const { run } = Sqlite.prototype;
  for (const [topic, reason] of [["io", "disk I/O error"], ["other", "logic error"]]) {
    using _ = replaceMethod(Sqlite.prototype, "run", function (this: Sqlite, statement, ...values) {
      if (statement !== "COMMIT") return run.call(this, statement, ...values);
      throw Object.assign(new Error(reason), { code: "ERR_SQLITE_ERROR" });
    });
    const code = topic === "io" ? "unknown-outcome" : "failed";
    await assert.rejects(bus.publish(topic, "1", { key: "k" }), { code, message: new RegExp(reason) });
  }
  // The next process may recover such a commit.
  assert.deepEqual(Array.from(Deno.readDirSync(`${directory.path}/tmp`), ({ name }) => name.split("_")[1]), ["io"]);
});
