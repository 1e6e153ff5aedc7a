/** The output of a batch is stored once, and each of its jobs shows it. */
import assert from "node:assert/strict";
import { DirectoryBus, type Jobs, SqliteBus } from "../../../../lib/backends/mod.ts";
import { createBatchLog, type RawJob } from "../../../../lib/core/work/job.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { pruneDatabase } from "../../../support/prune.ts";
import { takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

type StoreBus = DirectoryBus | SqliteBus;

/** Publishes an event on each topic, takes their jobs, and logs a text for them as a batch. */
async function logBatch(bus: StoreBus, jobs: Jobs, topics: readonly string[], text: string) {
  const batch: RawJob[] = [];
  for (const topic of topics) await bus.publish(topic, "");
  for (const _ of topics) batch.push(await takeJob(jobs));
  const log = createBatchLog(batch);
  log({ text, skipped: 0 });
  return { batch, log };
}

async function readOutput(bus: StoreBus, { id, group }: RawJob): Promise<[skipped: number, text: string][]> {
  const { attempts = [] } = await bus.groups.job(group, id) ?? {};
  return attempts.map(({ skipped, output }) => [skipped, output]);
}

/** Counts the rows of batches and of their events, and the characters of all output. */
function measureOutput(file: string): number[] {
  using resources = new DisposableStack();
  const sql = resources.adopt(new Sqlite(file, { readOnly: true }), (sql) => sql.close());
  return sql.allArrays<number[]>(`SELECT (SELECT count(*) FROM batches), (SELECT count(*) FROM batch_events),
    (SELECT total(length(text)) FROM (SELECT text FROM batches UNION ALL SELECT text FROM attempts))`)[0];
}

const STORES = [
  { name: "a directory", open: (path: string) => new DirectoryBus(path), suffix: "/work/groups.db" },
  { name: "a SQLite bus", open: (path: string) => new SqliteBus(path), suffix: "" },
];

for (const { name, open, suffix } of STORES) {
  const test = (title: string, run: (bus: StoreBus, file: string) => Promise<void>) =>
    Deno.test(`${name} ${title}`, async () => {
      using directory = temporaryDirectory();
      await using bus = open(`${directory.path}/bus`);
      await run(bus, `${directory.path}/bus${suffix}`);
    });

  test("stores a batch's output once, and shows it before each job's own", async (bus, file) => {
    await using jobs = bus.work("g");
    const { batch, log } = await logBatch(bus, jobs, ["a", "a", "a"], "one\0");
    log({ text: "two\n", skipped: 0 });
    batch[0].log("first");
    batch[2].log("third");
    await Promise.all([batch[0].ack(), batch[1].ack(), batch[2].fail()]);
    for (const [index, own] of ["first", "", "third"].entries()) {
      assert.deepEqual(await readOutput(bus, batch[index]), [[0, `one\ufffdtwo\n${own}`]]);
    }
    assert.deepEqual(measureOutput(file), [1, 3, 18]);
  });

  test("has a batch's whole output once any of its jobs has ended", async (bus) => {
    await using jobs = bus.work("g");
    const { batch } = await logBatch(bus, jobs, ["a", "a"], "shared\n");
    batch[1].log("own");
    await batch[1].ack();
    assert.deepEqual(await readOutput(bus, batch[1]), [[0, "shared\nown"]]);
  });

  test("counts the cut characters of a batch and of a job together", async (bus) => {
    await using jobs = bus.work("g");
    const { batch } = await logBatch(bus, jobs, ["a", "a"], "x".repeat(70_000));
    batch[1].log("own");
    await batch[1].ack();
    assert.deepEqual(await readOutput(bus, batch[1]), [[70_003 - 65_536, `${"x".repeat(65_533)}own`]]);
  });

  test("keeps the batches of two groups apart, although they have one name", async (bus) => {
    await bus.publish("a", "");
    for (const group of ["g", "other"]) {
      await using jobs = bus.work(group);
      const job = await takeJob(jobs);
      await job.perform({ type: "log", text: group, skipped: 0, batch: "same" });
      await job.ack();
      assert.deepEqual(await readOutput(bus, job), [[0, group]]);
    }
  });

  test("deletes a batch's output with its last job", async (bus, file) => {
    await using jobs = bus.work("g");
    const { batch } = await logBatch(bus, jobs, ["a", "a"], "shared");
    await Promise.all(batch.map((job) => job.fail()));
    await bus.groups.drop("g", [batch[0].id]);
    assert.deepEqual(await readOutput(bus, batch[1]), [[0, "shared"]]);
    await bus.groups.drop("g", [batch[1].id]);
    assert.deepEqual(measureOutput(file), [0, 0, 0]);
  });

  test("deletes a batch's output when its jobs leave the history", async (bus, file) => {
    await using jobs = bus.work("g", "a", { history: 0 });
    const { batch } = await logBatch(bus, jobs, ["a", "a"], "shared");
    await Promise.all([batch[0].ack(), batch[1].fail()]);
    assert.deepEqual(measureOutput(file), [0, 0, 0]);
  });

  test("deletes a batch's output with its group", async (bus, file) => {
    const jobs = bus.work("g");
    const { batch } = await logBatch(bus, jobs, ["a", "a"], "shared");
    await Promise.all([batch[0].ack(), batch[1].fail()]);
    await jobs.return();
    await bus.groups.delete("g");
    assert.deepEqual(measureOutput(file), [0, 0, 0]);
  });
}

for (const isForgotten of [false, true]) {
  const job = isForgotten ? "a job that has left the history" : "one job";
  Deno.test(`the erasure of ${job} removes the output of its batch, and of no other`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = new SqliteBus(path);
    await using jobs = bus.work("g");
    const { batch } = await logBatch(bus, jobs, ["kept", "secret"], "Ann's address");
    const { batch: other } = await logBatch(bus, jobs, ["kept", "kept"], "harmless");
    batch[0].log("own");
    await Promise.all([...batch, ...other].map((job) => job.ack()));
    if (isForgotten) await bus.groups.drop("g", [batch[1].id]);
    await pruneDatabase(path, { rules: [{ filter: "secret", keep: 0 }] });
    assert.deepEqual(await readOutput(bus, batch[0]), [[13, "own"]]);
    assert.deepEqual(await readOutput(bus, other[1]), [[0, "harmless"]]);
    for (const file of [path, `${path}-wal`]) {
      assert.equal(new Deno.Command("grep", { args: ["-q", "Ann's address", file] }).outputSync().code, 1);
    }
  });
}

Deno.test("the erasure of a job removes its result", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new SqliteBus(path);
  await using jobs = bus.work("g");
  const { id } = await bus.publish("secret", "");
  await (await takeJob(jobs)).perform({ type: "done", result: `"Ann's address"` });
  assert.equal((await bus.groups.job("g", id))?.result, "Ann's address");
  await pruneDatabase(path, { rules: [{ filter: "secret", keep: 0 }] });
  for (const file of [path, `${path}-wal`]) {
    assert.equal(new Deno.Command("grep", { args: ["-q", "Ann's address", file] }).outputSync().code, 1);
  }
});
