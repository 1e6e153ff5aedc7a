/** Which changes of a work group are on the disk before their answer, and what remains after a failed commit. */
import assert from "node:assert/strict";
import { type Jobs, MemoryBus, SqliteBus } from "../../../../lib/backends/mod.ts";
import type { JobLease } from "../../../../lib/core/work/job.ts";
import type { RawWorkOptions } from "../../../../lib/core/work/work.ts";
import { captureConsole } from "../../../support/console.ts";
import { within } from "../../../support/deadline.ts";
import { awaitReady, storedTexts, take, takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { skipTime } from "../../../support/turns.ts";
import { createSqliteError, SYNCHRONOUS_FULL } from "../watched_disk.ts";
import { beforeEachCommit } from "./commits.ts";

const HOUR_MS = 3_600_000;

/** Opens a new bus with three events. It syncs nothing by default. */
async function openBus(directory: string): Promise<SqliteBus> {
  const bus = new SqliteBus(`${directory}/bus`, { sync: false, log() {} });
  for (const payload of "123") await bus.publish("a", payload);
  return bus;
}

/** Returns, for each commit until an action resolves, whether it was synced. */
async function recordSyncs(action: () => Promise<unknown>): Promise<boolean[]> {
  const syncs: boolean[] = [];
  using _ = beforeEachCommit((sql) => syncs.push(sql.readPragma("synchronous") === SYNCHRONOUS_FULL));
  await action();
  return syncs;
}

async function leaseJob(jobs: Jobs): Promise<JobLease> {
  const job = await takeJob(jobs);
  await job.perform({ type: "lease", secret: "secret", leaseMs: HOUR_MS });
  return { id: job.id, topic: job.topic, secret: "secret" };
}

for (const sync of [true, false]) {
  Deno.test(`a worker's changes are synced before their answer only with sync, which is ${sync}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openBus(directory.path);
    // The first job of each group is leased by a worker with the other choice.
    await using sameGroup = bus.work("g", "a", { sync: !sync });
    await using otherGroup = bus.work("other", "a", { sync: !sync });
    for (const worker of [sameGroup, otherGroup, otherGroup]) await leaseJob(worker);

    await using jobs = bus.work("g", "a", { sync });
    const join = await recordSyncs(() => jobs.ready);
    const lease = await leaseJob(jobs);
    const settle = await recordSyncs(() => bus.groups.settle("g", lease, { type: "done" }));
    const job = await takeJob(jobs);
    const ack = await recordSyncs(() => job.ack());
    const leave = await recordSyncs(() => jobs.return());
    assert.deepEqual({ join, settle, ack, leave }, { join: [sync], settle: [sync], ack: [sync], leave: [sync] });
  });
}

const RATE = { jobs: 9, periodMs: HOUR_MS };

/** The options of a worker, and whether its first and its second claim are synced. */
const CLAIMS: readonly [RawWorkOptions, boolean[]][] = [
  [{ sync: true }, [true, false]],
  [{ sync: true, graceMs: HOUR_MS }, [true, true]],
  [{ sync: true, rate: RATE }, [true, true]],
  [{ sync: false, graceMs: HOUR_MS, rate: RATE }, [false, false]],
];

Deno.test("the start of an attempt is synced if a grace period or a rate may depend on it", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus(directory.path);
  for (const [index, [options, expected]] of CLAIMS.entries()) {
    await using _unsynced = await awaitReady(bus.work(`g${index}`, "a"));
    await using jobs = await awaitReady(bus.work(`g${index}`, "a", options));
    const syncs = await recordSyncs(() => takeJob(jobs).then(() => takeJob(jobs)));
    assert.deepEqual(syncs, expected, JSON.stringify(options));
  }
});

Deno.test("an operator's changes are synced before their answer, also on a bus without sync", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus(directory.path);
  const { groups } = bus;
  await (await awaitReady(bus.work("g", ["a", "b"]))).return();
  const ids = (await groups.jobs("g")).map(({ id }) => id);
  const actions = {
    pause: () => groups.pause("g"),
    resume: () => groups.resume("g"),
    cancel: () => groups.cancel("g", ids),
    retry: () => groups.retry("g", ids),
    drop: () => groups.drop("g", [ids[0]]),
    removeFilter: () => groups.removeFilter("g", "b"),
  };
  for (const [name, action] of Object.entries(actions)) assert.deepEqual(await recordSyncs(action), [true], name);
  // Once the mark of a deletion is synced, a later worker can repeat its batches.
  const deletion = await recordSyncs(() => groups.delete("g"));
  assert.deepEqual([deletion.at(0), deletion.at(-1)], [true, true]);
});

Deno.test("the end of a job is synced before an event announces it", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus(directory.path);
  await using jobs = bus.work("g", "a", { announce: true });
  const lease = await leaseJob(jobs);
  let isSynced = false;
  using _ = beforeEachCommit((sql) => {
    const isAnnounced = sql.getNumber("SELECT count(*) AS number FROM log") === 4;
    isSynced ||= !isAnnounced && sql.readPragma("synchronous") === SYNCHRONOUS_FULL;
  });
  await bus.groups.settle("g", lease, { type: "done" });
  assert(isSynced);
});

Deno.test("the end of each job is announced once, whichever commit of the announcement fails", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus(directory.path);
  // The commits cancel the jobs, take their ends, publish one each, and remove them from the outbox.
  for (const failing of [2, 3, 4, 5]) {
    const group = `g${failing}`;
    await (await awaitReady(bus.work(group, "a", { announce: true }))).return();
    const ids = (await bus.groups.jobs(group)).slice(1).map(({ id }) => id);
    let commits = 0;
    using _ = beforeEachCommit(() => {
      if (++commits === failing) throw createSqliteError("no memory");
    });
    await bus.groups.cancel(group, ids);
    await (await awaitReady(bus.work(group))).return();
    const ends = (await storedTexts(bus)).map((text) => JSON.parse(text)).filter((end) => end.group === group);
    assert.deepEqual(ends.map(({ id }) => id), ids, `commit ${failing}`);
  }
});

Deno.test("the ends of more jobs than one batch of announcements has are all announced", async () => {
  await using bus = new MemoryBus();
  await using ends = await awaitReady(bus.subscribe("ollie.job.>"));
  await using _jobs = await awaitReady(bus.work("g", "a", { announce: true }));
  const published = await Promise.all(Array.from({ length: 101 }, () => bus.publish("a", "")));
  await bus.groups.cancel("g", published.map(({ id }) => id));
  assert.equal((await take(ends, 101)).length, 101);
});

for (const error of [createSqliteError("locked"), createSqliteError("full disk")]) {
  Deno.test(`an answer is repeated until it is stored while SQLite reports "${error.message}"`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openBus(directory.path);
    await using jobs = bus.work("g");
    const job = await takeJob(jobs);
    using warnings = captureConsole("warn");
    using _failures = beforeEachCommit(() => {
      if (warnings.messages.length > 0) return;
      // The wait for the lock times out.
      skipTime(20_000);
      throw error;
    });
    await job.ack();
    assert.match(warnings.messages.join(), /the work groups of .* are blocked/);
    assert.equal((await bus.groups.list())[0].done, 1);
  });
}

Deno.test("a claim gives out no job when its commit fails", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus(directory.path);
  await using failing = await awaitReady(bus.work("g"));
  {
    using _ = beforeEachCommit(() => {
      throw createSqliteError("no memory");
    });
    await assert.rejects(takeJob(failing), /out of memory/);
  }
  await using jobs = bus.work("g");
  const job = await takeJob(jobs);
  assert.deepEqual([job.text(), job.attempt], ["1", 1]);
});

Deno.test("a claim is repeated when it has been rolled back for lack of file descriptors", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus(directory.path);
  await using jobs = await awaitReady(bus.work("g"));
  let failures = 0;
  using _ = beforeEachCommit(() => {
    if (failures++ < 3) throw Object.assign(new Error("Too many open files (os error 24)"), { code: "EMFILE" });
  });
  assert.equal((await takeJob(jobs)).text(), "1");
});

Deno.test("an idle worker fails when another process has recorded a failed sync", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus(directory.path);
  await using jobs = await awaitReady(bus.work("g", "idle"));
  const next = jobs.next();
  await bus.groups.resume("g");
  Deno.writeTextFileSync(`${directory.path}/bus-run/failed`, "x");
  await assert.rejects(within(next, "the error"), /the disk has failed to sync/);
});
