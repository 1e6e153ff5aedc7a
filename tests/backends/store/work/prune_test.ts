/** Prune on a bus that has work groups. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { mock } from "node:test";
import { DirectoryBus, type RawBus, SqliteBus } from "../../../../lib/backends/mod.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { captureConsole } from "../../../support/console.ts";
import { pruneDatabase, pruneDirectory } from "../../../support/prune.ts";
import { awaitReady, storedTexts, takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { testOnLocalStores } from "../local_store.ts";
import { databasePath } from "./database.ts";

const HOUR_MS = 3_600_000;

testOnLocalStores("prune keeps an event until each group has finished its job", async (bus, prune) => {
  const groups = bus.groups!;
  await using jobs = await awaitReady(bus.work("g", ["unused", "job.>"], { order: "id" }));
  const start = async (state: string) => {
    await bus.publish(`job.${state}`, state);
    return await takeJob(jobs);
  };
  await (await start("done")).ack();
  await (await start("dead")).fail();
  await (await start("retrying")).retry({ delayMs: HOUR_MS });
  await groups.cancel("g", [(await start("cancelling")).id]);
  const cancelled = await start("cancelled");
  await cancelled.release();
  await groups.cancel("g", [cancelled.id]);
  await bus.publish("job.running:ann", "running");
  await bus.publish("job.blocked:ann", "blocked");
  await bus.publish("job.waiting", "waiting");
  await takeJob(jobs);
  await bus.publish("job.backlog", "backlog");
  await groups.pause("g");
  // The groups before and after `g` finish all events. One of them forgets its jobs.
  for (const [group, action] of [["a", "cancel"], ["z", "drop"]] as const) {
    await joinAndLeave(bus, group, ">");
    await groups[action](group, (await groups.jobs(group)).map(({ id }) => id));
  }
  await prune({ keep: 0 });
  const held = ["backlog", "blocked", "cancelling", "dead", "retrying", "running", "waiting"];
  assert.deepEqual(await storedTexts(bus), held);
  assert.equal((await groups.jobs("g")).length, held.length);
});

testOnLocalStores("a group counts an expired event that prune removes, unless it has passed it", async (bus, prune) => {
  await bus.publish("a", "before the group", { ttlMs: 0 });
  await using _ = await awaitReady(bus.work("g", "a", { from: "now" }));
  await bus.publish("a", "", { ttlMs: 0 });
  assert.equal((await prune({})).events, 2);
  assert.equal((await bus.groups!.list())[0].expired, 1);
});

testOnLocalStores("a new group from now holds the later events only, whatever their dates", async (bus, prune) => {
  await bus.publish("before", "before");
  await using _ = await awaitReady(bus.work("g", ">", { from: "now" }));
  await bus.publish("after", "after", { time: "2020-01-01T00:00:00Z" });
  await prune({ keep: 0 });
  assert.deepEqual(await storedTexts(bus), ["after"]);
});

Deno.test("prune keeps the events of a group from now, and of its later filter, after the index is lost", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const time = "2020-01-01T00:00:00Z";
  /** File times are coarser than the bus's clock, so the test sets them. */
  const publish = async (bus: RawBus, topic: string, writtenMs: number, options = {}) => {
    const { id } = await bus.publish(topic, topic, options);
    Deno.utimeSync(`${path}/events/${id}`, 0, new Date(Date.now() + writtenMs));
  };
  {
    await using bus = new DirectoryBus(path, { sync: false, log() {} });
    await publish(bus, "a.before", -HOUR_MS);
    await using jobs = await awaitReady(bus.work("g", "a.*", { from: "now" }));
    await publish(bus, "a.unfinished", -HOUR_MS);
    await publish(bus, "b.passed", -HOUR_MS);
    await publish(bus, "a.done", 0);
    await takeJob(jobs);
    await (await takeJob(jobs)).ack();
    await joinAndLeave(bus, "g", "*.*");
    await publish(bus, "a.copy", -HOUR_MS, { time: (await bus.groups.jobs("g"))[0].time });
    await publish(bus, "b.copy", HOUR_MS, { time });
  }
  Deno.removeSync(`${path}/index`, { recursive: true });
  await pruneDirectory(path, { keep: 0 });
  await using bus = new DirectoryBus(path, { sync: false });
  assert.deepEqual(await storedTexts(bus), ["a.copy", "a.unfinished", "b.copy"]);

  // Once the group has a position in the new index, not even an old date and an old write exclude an event.
  await using jobs = bus.work("g");
  for (const _ of [1, 2]) await takeJob(jobs);
  await publish(bus, "b.old", -HOUR_MS, { time });
  assert.equal((await bus.prune({ keep: 0 })).events, 0);
});

Deno.test("prune keeps a new event that has the number of a passed one, after the index has lost rows", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  {
    await using bus = new DirectoryBus(path, { sync: false });
    await using jobs = bus.work("g");
    await bus.publish("a", "");
    await (await takeJob(jobs)).ack();
    cpSync(`${path}/index`, `${directory.path}/older`, { recursive: true });
    const { id } = await bus.publish("a", "");
    await (await takeJob(jobs)).ack();
    Deno.removeSync(`${path}/events/${id}`);
  }
  Deno.removeSync(`${path}/index`, { recursive: true });
  Deno.renameSync(`${directory.path}/older`, `${path}/index`);
  await using bus = new DirectoryBus(path, { sync: false });
  await bus.publish("a", "new");
  await bus.prune({ keep: 0 });
  assert.deepEqual(await storedTexts(bus), ["new"]);
});

Deno.test("prune removes the events of unfinished jobs only by force, and the jobs are then dead", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const payload of ["done", "running", "dead", "waiting"]) await bus.publish("a", payload);
  await bus.publish("b", "of no group");
  {
    await using jobs = bus.work("g", "a", { backoffMs: [0, 0] });
    for (const expected of ["done", "running", "dead"]) {
      const { value: job } = await jobs.next();
      assert.equal(job?.text(), expected);
      if (expected === "done") await job?.ack();
      if (expected === "dead") await job?.fail();
    }
    const { events, unfinished } = await pruneDirectory(directory.path, { keep: 0 });
    assert.deepEqual([events, unfinished], [2, 3]);
  }
  // Without a worker, an event that is not a job yet stays, too.
  await bus.publish("a", "later");
  assert.deepEqual((await pruneDirectory(directory.path, { keep: 0 })).unfinished, 4);
  assert.deepEqual((await pruneDirectory(directory.path, { keep: 0, force: true })).events, 4);
  // The jobs of removed events are dead. A worker continues with the next one.
  using warnings = captureConsole("warn");
  await bus.publish("a", "new");
  await using other = new DirectoryBus(directory.path);
  await using jobs = other.work("g");
  assert.equal((await jobs.next()).value?.text(), "new");
  const removed = (await bus.groups.jobs("g", ["dead"])).filter(({ reason }) => reason?.includes("was removed"));
  assert.equal(removed.length, 2);
  assert.match(warnings.messages.join(), /were removed before the group g took them$/);
});

Deno.test("prune removes nothing if it cannot read which events a work group has finished", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  {
    await using jobs = bus.work("g");
    await jobs.ready;
  }
  await bus.publish("a", "x");
  await bus.close();
  const database = databasePath(path);
  Deno.renameSync(database, `${path}/moved`);
  Deno.symlinkSync(`${path}/moved`, database);
  await assert.rejects(pruneDirectory(path, { keep: 0 }), /cannot read its work groups: .+groups\.db is a link/);
  assert.equal((await pruneDirectory(path, { keep: 0, force: true })).events, 1);
});

Deno.test("prune knows the finished jobs of a group without the index that the group has used", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  {
    await using bus = new DirectoryBus(path);
    for (const payload of "123") await bus.publish("a", payload);
    await using jobs = bus.work("g", "a", { history: 1 });
    for (const _ of "123") await (await jobs.next()).value?.ack();
    await bus.publish("a", "waiting");
  }
  Deno.removeSync(`${path}/index`, { recursive: true });
  const { events, unfinished } = await pruneDirectory(path, { keep: 0 });
  assert.deepEqual([events, unfinished], [3, 1]);
});

Deno.test("a work group warns of removed events only when they match its filters", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const group of ["alerts", "sensor"]) {
    await bus.publish(`${group}.a`, "");
    await using jobs = bus.work(group, `${group}.>`);
    await (await jobs.next()).value?.ack();
  }
  const ids: string[] = [];
  for (const topic of ["sensor.a", "alerts.a", "sensor.a"]) ids.push((await bus.publish(topic, "")).id);
  await pruneDirectory(directory.path, { filter: "sensor.>", keep: 1, force: true });
  using warnings = captureConsole("warn");
  for (const [group, id] of [["alerts", ids[1]], ["sensor", ids[2]]]) {
    await using jobs = bus.work(group, `${group}.>`);
    assert.equal((await jobs.next()).value?.id, id);
  }
  assert.deepEqual(warnings.messages, [
    `${directory.path}: events up to ${ids[0]} were removed before the group sensor took them`,
  ]);
});

Deno.test("a work group warns of a removed event, although an idle worker has left since", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  await bus.publish("other", "");
  await joinAndLeave(bus, "g", "a");
  await bus.publish("a", "removed");
  await bus.prune({ keep: 0, force: true });
  await joinAndLeave(bus, "g", "a");
  await bus.publish("a", "");
  using warnings = captureConsole("warn");
  // With a limit per id, the claim reads the page before it serves the worker.
  await using jobs = bus.work("g", "a", { limitPerId: 1 });
  await takeJob(jobs);
  assert.match(warnings.messages.join(), /were removed before the group g took them$/);
});

Deno.test("a work group does not warn of a removed event whose job it has finished early", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  const bulk = await Promise.all(Array.from({ length: 300 }, () => bus.publish("bulk", "")));
  await bus.publish("urgent", "", { priority: 1 });
  await using jobs = bus.work("g", ">", { history: 0 });
  await (await takeJob(jobs)).ack();
  assert.equal((await bus.prune({ keep: 0 })).events, 1);
  using warnings = captureConsole("warn");
  await Promise.all(bulk.map(() => takeJob(jobs)));
  assert.deepEqual(warnings.messages, []);
});

async function joinAndLeave(bus: RawBus, group: string, filter: string): Promise<void> {
  await using jobs = bus.work(group, filter);
  await jobs.ready;
}

/** Enough events for three batches of a SQLite bus. */
const EVENTS = 8200;

Deno.test("prune does not read the groups again for each batch of events that they do not select", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new SqliteBus(path, { sync: false });
  await Promise.all(Array.from({ length: 10 }, (_, id) => joinAndLeave(bus, `g${id}`, `mail:${id}`)));
  await Promise.all(Array.from({ length: EVENTS }, (_, id) => bus.publish("seen", "", id < 10 ? { ttlMs: 1 } : {})));
  const { mock: queries } = mock.method(Sqlite.prototype, "all");
  const { events } = await pruneDatabase(path, { keep: 0 }).finally(() => queries.restore());
  const rows = queries.calls.flatMap(({ result = [] }) => result).filter((row) => "definition" in Object(row));
  assert.equal(events, EVENTS);
  // Prune reads and removes on two connections.
  assert(rows.length <= 20, `${rows.length} groups were read`);
});

const WIDENED = `json_set(definition, '$.filters', json('["mail"]'))`;

for (
  const [change, statement] of [
    ["created", `INSERT INTO groups SELECT 'new', ${WIDENED}, position, 0, 0, clock, 0, 0 FROM groups`],
    ["widened", `UPDATE groups SET definition = ${WIDENED}`],
  ]
) {
  Deno.test(`prune keeps the events of a group that is ${change} between two batches`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = new SqliteBus(path, { sync: false });
    await joinAndLeave(bus, "g", "other");
    await Promise.all(Array.from({ length: EVENTS }, () => bus.publish("mail", "")));
    let removedBefore = 0;
    const { events, unfinished } = await pruneDatabase(path, {
      keep: 0,
      onProgress({ phase, done }) {
        if (phase !== "removing" || done === 0 || removedBefore > 0) return;
        removedBefore = done;
        // Prune would not wait for a worker to join.
        const sql = new Sqlite(path);
        sql.exec(statement);
        sql.close();
      },
    });
    assert(unfinished > 0);
    assert.deepEqual([events, unfinished], [removedBefore, EVENTS - removedBefore]);
  });
}
