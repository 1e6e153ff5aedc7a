/** Groups with many jobs or ids: exact counts at a low cost, removal in batches, and the start of a new filter. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { secondsLater } from "../../../support/clock.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { chooseCases } from "../../../support/slow_cases.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { beforeEachCommit } from "./commits.ts";

const HOUR_MS = 3_600_000;

function publishMany(bus: RawBus, length: number, toTopic: (number: number) => string) {
  return Promise.all(Array.from({ length }, (_, number) => bus.publish(toTopic(number), `${number}`)));
}

async function joinAndLeave(bus: RawBus, ...parameters: Parameters<RawBus["work"]>): Promise<void> {
  await (await awaitReady(bus.work(...parameters))).return();
}

const SIZES = chooseCases({ quick: [["mem:", 1200]], slow: [["sqlite:", 20_000], ["", 1200]] });

for (const [kind, length] of SIZES) {
  Deno.test(`the counts of ${length} ids are exact on ${kind || "a directory"}`, async () => {
    using directory = temporaryDirectory();
    await using bus =
      await (kind === "mem:" ? openRawBus(kind) : openRawBus(`${kind}${directory.path}/bus`, { sync: false }));
    await joinAndLeave(bus, "g", "a.*");
    await Promise.all(Array.from({ length: 300 }, () => bus.publish("a.brief", "", { ttlMs: HOUR_MS })));
    const [dropped, cancelled, oldest] = await publishMany(bus, length, (id) => `a.b:${id}`);
    for (const topic of ["a.too.deep", "other", "a.100%"]) await bus.publish(topic, "");
    await bus.groups!.drop("g", [dropped.id]);
    await bus.groups!.cancel("g", [cancelled.id]);
    const time = (await bus.groups!.job("g", oldest.id))?.time;
    using _clock = secondsLater(2 * 3600);
    const { mock: queries } = mock.method(Sqlite.prototype, "allArrays");
    const [status] = await bus.groups!.list().finally(() => queries.restore());
    assert.deepEqual([status.jobs.waiting, status.expired, status.oldest], [length - 1, 300, time]);
    // The lookup of topics is the table's cost, and returns only their ids.
    const rows = queries.calls.flatMap(({ result = [] }) => result).filter((row) => row.length > 3);
    assert.ok(rows.length < 600, `${rows.length} events were read`);
  });
}

Deno.test("a new filter begins after the passed events, also if they resemble those of the group", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { log() {} });
  const old = await awaitReady(bus.work("g", "a.*.c:*"));
  await publishMany(bus, 4200, (id) => `a.b.b.c:${id}`);
  await old.return();
  await using jobs = await awaitReady(bus.work("g", "a.>"));
  await bus.publish("a.b.b.c:0", "new");
  assert.equal((await takeJob(jobs)).text(), "new");
});

Deno.test("a new filter is not said to begin with the next event while a stored one may match", async () => {
  using directory = temporaryDirectory();
  const lines: string[] = [];
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { log: (line) => lines.push(line) });
  await joinAndLeave(bus, "g", "a");
  await bus.publish("a", "");
  await bus.publishBatch(Array.from({ length: 20_000 }, (_, id) => ({ topic: `b.${id}.other`, payload: "" })));
  await bus.publish("b.stored", "");
  await joinAndLeave(bus, "g", "b.*");
  assert.match(lines.join("\n"), /beginning with the first event that the group has not passed/);
});

Deno.test("a claim passes a limited number of events when its topics take long to find", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  await bus.publishBatch(Array.from({ length: 50_000 }, (_, id) => ({ topic: `a.${id}.other`, payload: "" })));
  await bus.publish("a.last", "last");
  const statements = new Map<number, number>();
  const { all } = Sqlite.prototype;
  using _ = replaceMethod(Sqlite.prototype, "all", function <Row>(this: Sqlite, ...query: Parameters<typeof all>) {
    if (this.isWriting) statements.set(this.transactionCount, (statements.get(this.transactionCount) ?? 0) + 1);
    return (all<Row>).apply(this, query);
  });
  await using jobs = bus.work("g", "a.*");
  assert.equal((await takeJob(jobs)).text(), "last");
  const longest = Math.max(...statements.values());
  assert(longest < 250, `a transaction has ${longest} statements`);
});

/** Opens a bus whose group has 1,500 jobs as rows, and no worker. The last ten have the topic `a.kept:ann`. */
async function openWithJobs(path: string): Promise<RawBus> {
  const bus = await openRawBus(`sqlite:${path}/bus`, { sync: false, log() {} });
  await publishMany(bus, 1500, (number) => number < 1490 ? "a.old:ann" : "a.kept:ann");
  await using jobs = bus.work("g", ["a.>", "b"], { limitPerId: 1 });
  await (await takeJob(jobs)).release();
  return bus;
}

/** Resolves with the number of rows that remain of those 1,500 jobs, once some are gone. */
async function waitForFirstBatch(path: string): Promise<number> {
  const sql = new Sqlite(`${path}/bus`, { readOnly: true });
  let count;
  while ((count = sql.getNumber("SELECT count(*) AS number FROM jobs")) === 1500) await new Promise(setImmediate);
  sql.close();
  return count ?? 0;
}

for (const change of ["joins", "leaves"]) {
  Deno.test(`a removal keeps the jobs of a narrower worker that ${change} between its batches`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openWithJobs(directory.path);
    const join = () => awaitReady(bus.work("g", "a.kept:*"));
    const narrower = change === "leaves" ? await join() : undefined;
    const removing = bus.groups!.removeFilter("g", "a.>");
    assert.ok(await waitForFirstBatch(directory.path) > 900);
    await Promise.all([narrower?.return() ?? join(), removing]);
    const [{ filters, jobs }] = await bus.groups!.list();
    assert.deepEqual([filters, jobs.waiting], [["b", "a.kept:*"], 10]);
  });
}

Deno.test("a removal reports its dropped jobs when a worker with the filter interrupts it", async () => {
  using directory = temporaryDirectory();
  await using bus = await openWithJobs(directory.path);
  const removing = bus.groups!.removeFilter("g", "a.>").catch(String);
  await waitForFirstBatch(directory.path);
  await using jobs = await awaitReady(bus.work("g", "a.>"));
  const dropped = Number(/still uses the filter.*\((\d+) of/.exec(`${await removing}`)?.[1]);
  assert.equal((await bus.groups!.list())[0].jobs.waiting, 1500 - dropped);
  for (let count = 0; count < 3; count++) await (await takeJob(jobs)).ack();
});

Deno.test("a worker that joins between the batches of a deletion begins a new group", async () => {
  using directory = temporaryDirectory();
  await using bus = await openWithJobs(directory.path);
  const deleting = bus.groups!.delete("g");
  assert.ok(await waitForFirstBatch(directory.path) > 0);
  await using jobs = bus.work("g", "a.>");
  assert.equal((await takeJob(jobs)).text(), "0");
  await deleting;
  const [status] = await bus.groups!.list();
  assert.deepEqual([status.filters, status.jobs.waiting], [["a.>"], 1499]);
});

Deno.test("a deletion spares the jobs of a new group that another process begins between its batches", async () => {
  using directory = temporaryDirectory();
  await using bus = await openWithJobs(directory.path);
  let commits = 0;
  using _ = beforeEachCommit((sql) => {
    // After the mark and the first batch, the remaining jobs stand for those of the new group.
    if (++commits === 2) sql.run("UPDATE groups SET definition = json_remove(definition, '$.isDeleting')");
  });
  await bus.groups!.delete("g");
  assert.equal((await bus.groups!.list())[0].jobs.waiting, 1500 - 1024);
});

for (const [elapsedMs, turns] of [[0, "topic"], [HOUR_MS, "id"]] as const) {
  Deno.test(`a backlog takes turns by ${turns} ${elapsedMs} ms after a subset has come and gone`, async () => {
    await using bus = await openRawBus("mem:");
    await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 1 }));
    await joinAndLeave(bus, "g", "t0:*");
    await publishMany(bus, 41, (number) => number < 40 ? `t${number % 20}:ann` : "t0:bob");
    await (await takeJob(jobs)).ack();
    using _clock = secondsLater(elapsedMs / 1000);
    await joinAndLeave(bus, "g");
    const topics: string[] = [];
    while (topics.length < 40) {
      const job = await takeJob(jobs);
      topics.push(job.topic);
      await job.ack();
    }
    assert.equal(topics.indexOf("t0:bob") < 2, turns === "id");
  });
}

Deno.test("a lost worker's slot is free after its grace period, while another job of the id runs", async () => {
  await using bus = await openRawBus("mem:");
  await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 2 }));
  const lost = await awaitReady(bus.work("g", ">", { graceMs: HOUR_MS }));
  await publishMany(bus, 3, () => "a:ann");
  for (const worker of [jobs, lost]) await takeJob(worker);
  await lost.return();
  await bus.publish("end", "", { priority: -100 });
  await (await takeJob(jobs)).ack();
  using _clock = secondsLater(2 * 3600);
  await bus.publish("end", "", { priority: -100 });
  assert.equal((await takeJob(jobs)).topic, "a:ann");
});

Deno.test("after a resume, coalescing sees the edits that no watch event has reported", async () => {
  using directory = temporaryDirectory();
  using quiet = temporaryDirectory();
  const { watchFs } = Deno;
  using _watchFs = replaceMethod(Deno, "watchFs", () => watchFs(quiet.path));
  await using bus = await openRawBus(directory.path);
  await using editor = await openRawBus(directory.path);
  await editor.publish("doc:a", "old");
  await using jobs = await awaitReady(bus.work("g", ">", { coalesce: true }));
  await bus.groups!.pause("g");
  await editor.publish("doc:a", "new");
  await bus.groups!.resume("g");
  assert.equal((await takeJob(jobs)).text(), "new");
});
