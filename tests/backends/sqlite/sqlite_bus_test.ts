/** What a SQLite bus promises beyond the conformance suite. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { CommitSignal } from "../../../lib/backends/sqlite/commit_signal.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";
import { until } from "../../support/deadline.ts";
import { pruneDatabase } from "../../support/prune.ts";
import { awaitReady, take, takeJob, takeTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { readTexts, runSql, testOnDatabase as test } from "./database.ts";

const OLD = "2020-05-08T12:34:56.123456789Z";

test("payloads and headers of any length are read back exactly", async (bus) => {
  const events = [0, 1, 512, 513, 60_000].flatMap((bytes) =>
    [undefined, { a: "b" }, { a: "b".repeat(1000) }].map((headers) => ({
      headers,
      payload: crypto.getRandomValues(new Uint8Array(bytes)),
    }))
  );
  await Promise.all(events.map(({ payload, headers }) => bus.publish("a/b%c", payload, { headers })));
  const read = await take(bus.subscribe("a/b%c", { from: "start", until: "now" }), Infinity);
  assert.deepEqual(read.map(({ payload, headers }) => ({ payload, headers })), events);
});

test("a subscriber from now receives an event that is published before it is ready", async (bus) => {
  await bus.publish("a", "old");
  await using events = bus.subscribe("a");
  await bus.publish("a", "new");
  assert.deepEqual(await takeTexts(events, 1), ["new"]);
});

test("the catalog lists, finds and reads events by day", async (bus) => {
  await bus.publish("a_b/c", "old", { time: OLD });
  const { time } = await bus.publish("a", "new");
  assert.deepEqual(await bus.catalog.days(), ["2020-05-08", time.slice(0, 10)]);
  const [entry, ...others] = (await Array.fromAsync(bus.catalog.listEvents("2020-05-08"))).flat();
  assert.deepEqual([await bus.catalog.find(entry.name), await bus.catalog.find(`x${entry.name}`), others], [
    entry,
    undefined,
    [],
  ]);
  assert.equal((await bus.catalog.read(entry))?.text(), "old");
});

test("subscribers read while a publisher waits for the lock of another program", async (bus, path) => {
  await bus.publish("a", "1");
  const other = runSql(path, "BEGIN IMMEDIATE");
  const publishing = bus.publish("a", "2");
  for (let turn = 0; turn < 5; turn++) await new Promise((resolve) => setTimeout(resolve));
  assert.deepEqual(await readTexts(bus), ["1"]);
  other.close();
  await publishing;
  assert.deepEqual(await readTexts(bus), ["1", "2"]);
});

test("a cursor gets a gap only for removed events that it wants and has not received", async (bus, path) => {
  const resume = () => readTexts(bus, { cursor: `${path}.cursor` }, "a");
  await bus.publish("a", "received");
  assert.deepEqual(await resume(), ["received"]);
  for (const [topic, expected] of [["b", ["kept"]], ["a", ["GAP", "kept"]]] as const) {
    await bus.publish(topic, "removed");
    await bus.publish("a", "kept");
    await pruneDatabase(path, { keep: 1 });
    assert.deepEqual([await resume(), await resume()], [expected, []]);
  }
});

test("a subscriber that falls behind by more than its queue holds receives each event once", async (bus) => {
  await using events = bus.subscribe("a");
  await events.ready;
  // The first event shows that the subscriber is live. Its queue then holds 4 MiB of the others.
  for (const count of [1, 6, 1]) {
    const ids = [];
    while (ids.length < count) ids.push((await bus.publish("a", new Uint8Array(1024 * 1024), { sync: false })).id);
    assert.deepEqual((await take(events, count)).map(({ id }) => id), ids);
  }
});

test("a cursor that is ahead of a restored backup gets a gap, and skips no new event", async (bus, path) => {
  const cursor = `${path}.cursor`;
  await bus.publish("a", "1");
  await bus.close();
  Deno.copyFileSync(path, `${path}.backup`);
  await bus.publish("a", "lost");
  assert.deepEqual(await readTexts(bus, { cursor }), ["1", "lost"]);
  await bus.close();
  Deno.renameSync(`${path}.backup`, path);
  await bus.publish("a", "2");
  assert.deepEqual(await readTexts(bus, { cursor }), ["GAP", "1", "2"]);
});

/** Ways to spoil a closed database, by the error that follows. */
const SPOILED: readonly (readonly [what: string, error: RegExp, spoil: (path: string) => void])[] = [
  ["a text", /damaged, or not a bus/, (path) => Deno.writeTextFileSync(path, "text ".repeat(1000))],
  ["a truncated file", /damaged.*backup/, (path) => Deno.truncateSync(path, 20_000)],
  ["an empty file", /empty; restore/, (path) => Deno.truncateSync(path)],
  ["a missing table", /tables were changed/, (path) => runSql(path, "DROP TABLE keys").close()],
  ["a newer schema", /format 99.*upgrade Ollie/, (path) => runSql(path, "PRAGMA user_version = 99").close()],
  ["another program's database", /another program/, (path) => runSql(path, "PRAGMA application_id = 0").close()],
  ["a planted journal", /journal/, (path) => Deno.writeTextFileSync(`${path}-journal`, "x")],
  ["a planted link", /a link/, (path) => {
    Deno.removeSync(`${path}-wal`);
    Deno.symlinkSync(`${path}.other`, `${path}-wal`);
  }],
];

for (const [what, error, spoil] of SPOILED) {
  test(`${what} is refused, and stays as it is`, async (bus, path) => {
    await bus.publish("a", "1");
    await bus.close();
    spoil(path);
    const before = Deno.readFileSync(path);
    for (
      const use of [
        () => bus.publish("a", "2"),
        () => readTexts(bus),
        () => bus.work("g").ready,
        () => pruneDatabase(path, { keep: 0 }),
      ]
    ) {
      await assert.rejects(use, { name: "BusError", message: error });
    }
    await bus.close();
    assert.deepEqual(Deno.readFileSync(path), before);
  });
}

test("a time whose zone moves it past the year 9999 is refused", async (bus) => {
  await assert.rejects(bus.publish("a", "", { time: "9999-12-31T23:59:59-10:00" }), /is not a time/);
  assert.deepEqual(await readTexts(bus), []);
});

test("a subscriber receives what is stored, also where its own bus commits repeats and delayed events", async (bus) => {
  await bus.publish("a", "old", { key: "key" });
  await using events = bus.subscribe("a", { resumable: true });
  await events.ready;
  await bus.publish("a", "1");
  await Promise.all([bus.publish("a", "repeat", { key: "key" }), bus.publish("a", "2")]);
  await Promise.all([bus.publish("a", "later", { due: "2999-01-01T00:00Z" }), bus.publish("a", "3")]);
  await Promise.all([bus.publish("a", "4"), bus.publish("a", "5")]);
  assert.deepEqual(await takeTexts(events, 4), ["1", "2", "3", "4"]);
  assert.deepEqual(await readTexts(bus, { from: { after: events.position ?? "" } }), ["5"]);
  await bus.publish("a", "6");
  assert.deepEqual(await takeTexts(events, 2), ["5", "6"]);
});

/** Leases a job of the group `g`. Returns its id, and a function that adds to its output. */
async function leaseJob(bus: SqliteBus) {
  const { id } = await bus.publish("a", "job");
  await using jobs = bus.work("g", "a", { from: "start" });
  await (await takeJob(jobs)).perform({ type: "lease", secret: "s", leaseMs: 3_600_000 });
  const lease = { id, topic: "a", secret: "s" };
  return { id, log: (skipped: number) => bus.groups.settle("g", lease, { type: "log", text: "x", skipped }) };
}

test("a job stays readable when its worker reports more skipped output than a number holds", async (bus) => {
  const { id, log } = await leaseJob(bus);
  for (let count = 0; count < 3; count++) await log(Number.MAX_SAFE_INTEGER);
  assert.equal((await bus.groups.job("g", id))?.attempts[0].skipped, Number.MAX_SAFE_INTEGER);
});

test("a failed change of a job does not fail the events that share its transaction", async (bus, path) => {
  const { log } = await leaseJob(bus);
  await log(0);
  runSql(path, "UPDATE attempts SET skipped = 1 << 60").close();
  let isSettled = false;
  const publish = async () => {
    while (!isSettled) await bus.publish("b", "");
  };
  await Promise.all([publish(), assert.rejects(log(0), /too large/).finally(() => isSettled = true)]);
});

test("a publisher may change its bytes once its batch has results", async (bus) => {
  await bus.publish("other", "");
  await using events = bus.subscribe("a");
  await events.ready;
  const payload = new TextEncoder().encode("one");
  await bus.publishBatch([{ topic: "a", payload }]);
  payload.fill(0);
  assert.deepEqual(await takeTexts(events, 1), ["one"]);
});

test("a batch stops on request at an event that is invalid, or that its producer no longer awaits", async (bus) => {
  const batch = [2, 1, 3].map((sequence) => (
    { topic: "a", payload: `${sequence}`, options: { producer: { id: "p", sequence, oldest: sequence } } }
  ));
  const results = await bus.publishBatch(batch, { stopOnFailure: true });
  assert.deepEqual(results.map((result) => result instanceof Error), [false, true, true]);
  await bus.publishBatch(["not.*.valid", "a"].map((topic) => ({ topic, payload: "" })), { stopOnFailure: true });
  assert.deepEqual(await readTexts(bus), ["2"]);
});

test("after an event dated in the future, the queries of a commit do not grow with the log", async (bus) => {
  const countQueries = async () => {
    await bus.publishBatch(Array(4096).fill({ topic: "a", payload: "" }));
    const get = mock.method(Sqlite.prototype, "get");
    await bus.publish("a", "").finally(() => get.mock.restore());
    return get.mock.calls.filter(({ arguments: [sql] }) => sql.includes("FROM summaries")).length;
  };
  await bus.publish("future", "", { time: "2999-01-01T00:00:00Z" });
  assert.equal(await countQueries(), await countQueries());
});

test("the view finds an event and a period by an index", async (bus, path) => {
  const { id } = await bus.publish("a", "1");
  using sql = runSql(path, "");
  for (const condition of [`= '${id}'`, "BETWEEN '2020' AND '2999'"]) {
    const query = `SELECT id FROM events WHERE sort_key ${condition} GROUP BY topic`;
    assert.equal(sql.prepare(query).get()?.id, id);
    assert.doesNotMatch(JSON.stringify(sql.prepare(`EXPLAIN QUERY PLAN ${query}`).all()), /SCAN log/);
  }
});

test("each commit of another connection wakes a subscriber, without a poll", async (publisher, path) => {
  await publisher.publish("start", "");
  const { setTimeout } = realTime;
  // Only a poll waits so long.
  using _noPolls = replaceMethod(
    realTime,
    "setTimeout",
    (callback, ms = 0) => setTimeout(ms < 200 ? callback : () => {}, ms),
  );
  const watch = mock.fn(CommitSignal.prototype.watch);
  using _watch = replaceMethod(CommitSignal.prototype, "watch", watch);
  await using other = new SqliteBus(path);
  await using events = await awaitReady(other.subscribe("n"));
  for (let n = 0; n < 5; n++) {
    await publisher.publish("n", `${n}`);
    assert.deepEqual(await takeTexts(events, 1), [`${n}`]);
  }
  // Of two connections that both publish and subscribe, the first to publish signals in another way.
  await other.publish("start", "");
  await using answers = await awaitReady(publisher.subscribe("answer"));
  // On macOS, a watch that begins drops the signals in flight, which only a poll makes up for.
  await until("both watches", () => watch.mock.callCount() === 2);
  await Promise.all(watch.mock.calls.map(({ result }) => result));
  for (let n = 0; n < 10; n++) {
    await other.publish("answer", `${n}`);
    assert.deepEqual(await takeTexts(answers, 1), [`${n}`]);
    await publisher.publish("n", `${n}`);
    assert.deepEqual(await takeTexts(events, 1), [`${n}`]);
  }
});

test("a subscriber receives the event of another connection before a later one of its own bus", async (bus, path) => {
  await using other = new SqliteBus(path);
  await Promise.all([bus.publish("start", ""), other.publish("start", "")]);
  using _noWatch = replaceMethod(CommitSignal.prototype, "watch", () => Promise.resolve());
  await using events = await awaitReady(bus.subscribe("a"));
  await bus.publish("a", "live");
  assert.deepEqual(await takeTexts(events, 1), ["live"]);
  await other.publish("a", "other");
  await bus.publish("a", "own");
  assert.deepEqual(await takeTexts(events, 2), ["other", "own"]);
});
