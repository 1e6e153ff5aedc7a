/** Events that expire while they are stored or queued. The model covers those that have expired on arrival. */
import assert from "node:assert/strict";
import { DirectoryBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { MemoryBus } from "../../../lib/backends/memory/memory_bus.ts";
import { REJECT_ON_LOSS, take, takeJob, takeTexts } from "../../../lib/conformance/support/reading.ts";
import type { RawBus, RawSubscribeOptions } from "../../../lib/core/bus/bus.ts";
import { reply } from "../../../lib/core/bus/request.ts";
import type { JobStatus } from "../../../lib/core/work/work.ts";
import { WorkerJobs } from "../../../lib/core/work/worker_jobs.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { readHistoryPage } from "../../../lib/servers/shared/history.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { secondsLater } from "../../support/clock.ts";
import { pruneDatabase, pruneDirectory } from "../../support/prune.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const ttlMs = 600_000;
const STORES = [
  { name: "a directory", open: (path: string) => new DirectoryBus(path, { sync: false }), prune: pruneDirectory },
  { name: "a SQLite bus", open: (path: string) => new SqliteBus(path, { sync: false }), prune: pruneDatabase },
];

function readStored(bus: RawBus, from: RawSubscribeOptions["from"]) {
  return takeTexts(bus.subscribe(">", { from, until: "now", ...REJECT_ON_LOSS }), Infinity);
}

for (const { name, open, prune } of STORES) {
  Deno.test(`${name} hides expired events, before and after a prune`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = open(path);
    const headers = { retain: "true" };
    const first = await bus.publish("a", "stays", { headers });
    await bus.publish("a", "clears", { headers, ttlMs });
    const last = await bus.publish("b", "expires", { headers, ttlMs });
    assert.deepEqual(await readStored(bus, "latest"), ["clears", "expires"]);
    using _ = secondsLater(1000);
    for (const removals of [1, 0]) {
      for (const from of ["start", { last: 1 }] as const) assert.deepEqual(await readStored(bus, from), ["stays"]);
      for (const from of ["latest", "retained", { after: first.id }] as const) {
        assert.deepEqual(await readStored(bus, from), []);
      }
      const { time } = first;
      assert.deepEqual(await bus.summary(), [{ topic: "a", events: 1, bytes: 5, first: time, last: time }]);
      assert.equal(await bus.catalog.read({ ...last, topic: "b" }), undefined);
      const listed = await Array.fromAsync(bus.catalog.listEvents(first.time.slice(0, 10)));
      assert.deepEqual(listed.flat().map(({ id }) => id), [first.id]);
      assert.equal((await prune(path, {})).events, removals);
    }
  });

  Deno.test(`${name} keeps an expired event only while it replaces another`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    {
      await using bus = open(path);
      await bus.publish("valve", "open", { ttlMs: 3 * ttlMs });
      for (const text of ["closing", "closed"]) await bus.publish("valve", text, { ttlMs });
    }
    using _closed = secondsLater(1000);
    assert.equal((await prune(path, { keep: 1 })).events, 1);
    if (name === "a directory") Deno.removeSync(`${path}/index`, { recursive: true });
    await using bus = open(path);
    assert.deepEqual([await readStored(bus, "start"), await readStored(bus, "latest")], [["open"], []]);
    using _open = secondsLater(1000);
    assert.equal((await prune(path, {})).events, 2);
  });

  Deno.test(`${name} announces the job of an expired event that prune has removed`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = open(path);
    {
      await using jobs = bus.work("g", "n", { announce: true });
      await jobs.ready;
    }
    const { id } = await bus.publish("n", "late", { ttlMs: 0 });
    assert.equal((await prune(path, {})).events, 1);
    assert.equal((await bus.groups.job("g", id))?.state, "expired");
    assert.equal(await bus.groups.cancel("g", [id]), 0);
    assert.deepEqual((await take(bus.subscribe("ollie.>", { from: "start" }), 1))[0].topic, "ollie.job.g.expired");
    assert.deepEqual((await bus.groups.jobs("g", ["expired"])).map(({ id }) => id), [id]);
  });

  Deno.test(`${name} counts no expired event towards a limit, also in a dry run`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = open(path);
    for (const text of ["1", "2", "3"]) {
      await bus.publish("a", text);
      await bus.publish("a", "x", { ttlMs: 0 });
    }
    // The last event stays, since it replaces the others. So its bytes count.
    for (const limits of [{ keep: 2 }, { maxBytes: 850 }, { keepPerTopic: 2 }]) {
      assert.equal((await prune(path, { ...limits, dryRun: true })).events, 3);
    }
    assert.equal((await prune(path, { keep: 2 })).events, 3);
    assert.deepEqual(await readStored(bus, "start"), ["2", "3"]);
  });

  Deno.test(`${name} ends a page of history at its cursor, while the events there expire`, async () => {
    using directory = temporaryDirectory();
    await using bus = open(`${directory.path}/bus`);
    await bus.publish("a", "older");
    const { id: before } = await bus.publish("a", "cursor", { ttlMs });
    await bus.publish("a", "successor", { ttlMs });
    await bus.publish("a", "newer");
    using clock = new DisposableStack();
    const mayReceive = () => Boolean(clock.use(secondsLater(1000)));
    const { signal } = new AbortController();
    const { events } = await readHistoryPage(bus, { filters: ["a"], before, limit: 5, mayReceive, signal });
    assert.deepEqual(events.map((event) => event.text()), ["older"]);
  });

  Deno.test(`${name} keeps no topic of an old request or its answer`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = open(path);
    await using jobs = bus.work("g", "ask");
    await Promise.all([bus.request("ask", ""), takeJob(jobs).then((job) => reply(bus, job, "42"))]);
    assert.equal((await bus.summary()).length, 2);
    using _ = secondsLater(100);
    assert.equal((await prune(path, {})).events, 2);
    assert.deepEqual([await bus.summary(), (await bus.totals()).pruned], [[], undefined]);
  });
}

for (const { name, open } of [...STORES, { name: "memory", open: () => new MemoryBus() }]) {
  for (const order of ["none", "topic"] as const) {
    Deno.test(`${name} starts no expired job in the order ${order}, wherever it waits`, async () => {
      using directory = temporaryDirectory();
      await using bus = open(`${directory.path}/bus`);
      await using jobs = bus.work("g", ">", { order });
      await jobs.ready;
      for (const text of ["retries", "prefetched", "waits"]) await bus.publish("a", text, { ttlMs });
      assert(jobs instanceof WorkerJobs);
      jobs.countSpareCapacity = () => 1;
      await (await takeJob(jobs)).retry({ delayMs: ttlMs });
      await bus.publish("a", "in the backlog", { ttlMs });
      await bus.publish("a", "stays");
      using _ = secondsLater(1000);
      assert.equal((await takeJob(jobs)).text(), "stays");
      const [{ jobs: { waiting, retrying, dead }, expired }] = await bus.groups.list();
      assert.deepEqual([waiting, retrying, dead, expired], [0, 0, 0, 4]);
    });
  }

  Deno.test(`${name} announces a job that expires while no worker asks for one`, async () => {
    using directory = temporaryDirectory();
    await using bus = open(`${directory.path}/bus`);
    await using ends = bus.subscribe("ollie.job.g.expired");
    await using jobs = bus.work("g", "n", { announce: true });
    await Promise.all([ends.ready, jobs.ready]);
    await bus.publish("n", "", { ttlMs });
    await (await takeJob(jobs)).retry({ delayMs: 100 * ttlMs, reason: "busy" });
    using _ = secondsLater(1000);
    const { state, failures, reason }: JobStatus = JSON.parse((await take(ends, 1))[0].text());
    assert.deepEqual([state, failures, reason], ["expired", 1, "busy"]);
  });

  Deno.test(`${name} does not retry a dead job whose event has expired`, async () => {
    using directory = temporaryDirectory();
    await using bus = open(`${directory.path}/bus`);
    await using jobs = bus.work("g", "n");
    await jobs.ready;
    const { id } = await bus.publish("n", "", { ttlMs });
    await (await takeJob(jobs)).fail();
    using _ = secondsLater(1000);
    assert.deepEqual([await bus.groups.retry("g", [id]), (await bus.groups.job("g", id))?.state], [0, "dead"]);
  });

  Deno.test(`${name} starts no expired job of a long queue`, async () => {
    using directory = temporaryDirectory();
    await using bus = open(`${directory.path}/bus`);
    await using jobs = bus.work("g", ">", { order: "id" });
    await jobs.ready;
    await Promise.all(Array.from({ length: 300 }, (_, at) => bus.publish(`a:${at % 3}`, "expires", { ttlMs })));
    await bus.publish("b:1", "stays");
    await bus.publish("c", "turns the backlog into jobs", { priority: 1 });
    // This waits until a directory has indexed the events.
    await bus.groups.list();
    await (await takeJob(jobs)).ack();
    using _ = secondsLater(1000);
    assert.equal((await takeJob(jobs)).text(), "stays");
    assert.deepEqual(await bus.groups.jobs("g", ["waiting", "cancelled"]), []);
    assert.equal((await bus.groups.jobs("g", ["expired"])).length, 300);
  });

  Deno.test(`${name} frees a lane when its retrying job expires, before the retry is due`, async () => {
    using directory = temporaryDirectory();
    await using bus = open(`${directory.path}/bus`);
    await using jobs = bus.work("g", ">", { order: "id" });
    await jobs.ready;
    await bus.publish("created:ann", "expires", { ttlMs });
    await bus.publish("paid:ann", "follows");
    await (await takeJob(jobs)).retry({ delayMs: 100 * ttlMs });
    const next = takeJob(jobs);
    using _ = secondsLater(1000);
    assert.equal((await next).text(), "follows");
  });

  Deno.test(`${name} holds the lane of an expired job while its lost attempt may still run`, async () => {
    using directory = temporaryDirectory();
    await using bus = open(`${directory.path}/bus`);
    await using jobs = bus.work("g", ">", { order: "id", graceMs: 3 * ttlMs });
    await jobs.ready;
    await bus.publish("created:ann", "expires", { ttlMs });
    await bus.publish("paid:ann", "follows");
    await (await takeJob(jobs)).perform({ type: "abandon" });
    await bus.publish("paid:bob", "other");
    using _expired = secondsLater(1000);
    assert.equal((await takeJob(jobs)).text(), "other");
    using _stopped = secondsLater(2000);
    assert.equal((await takeJob(jobs)).text(), "follows");
  });

  Deno.test(`${name} skips an event that expires before a slow subscriber reads it`, async () => {
    using directory = temporaryDirectory();
    await using bus = open(`${directory.path}/bus`);
    await using events = bus.subscribe("a", REJECT_ON_LOSS);
    await events.ready;
    await bus.publish("a", "expires", { ttlMs });
    await bus.publish("a", "stays");
    using _ = secondsLater(1000);
    assert.deepEqual(await takeTexts(events, 1), ["stays"]);
  });
}

Deno.test("expired retained events leave their space in memory to others", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 15_000 });
  const retain = (topic: string) => bus.publish(topic, "x".repeat(10_000), { headers: { retain: "true" }, ttlMs });
  await retain("a");
  await assert.rejects(retain("b"), /cannot retain/);
  using _ = secondsLater(1000);
  await retain("b");
});

Deno.test("an event expires in the queue of a Spoke", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using events = bus.subscribe("a");
  await using spoke = new Spoke(hub.url);
  const queued = [
    spoke.publish("a", 1, { ttlMs }),
    spoke.publish("a", 2, { headers: { "ttl-ms": `${ttlMs}` } }),
    spoke.publish("a", 3, { ttlMs: 3 * ttlMs }),
  ];
  using _ = secondsLater(1000);
  await Promise.all(queued);
  assert.deepEqual(await takeTexts(events, 1), ["3"]);
});

Deno.test("a hub takes the time to live from a URL or a line, and not from the headers of a webhook", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using events = bus.subscribe("a");
  const post = async (path: string, body: string, headers = {}) =>
    await (await fetch(hub.url + path, { method: "POST", body, headers })).text();
  assert.match(await post("/pub/a?ttl=soon", ""), /^ttl= takes a length of time/);
  await post("/pub/a?ttl=1h", "");
  await post("/pub?ttl=2h", '{"topic":"a","payload":1}\n{"topic":"a","payload":1,"ttl":"1d"}', {
    "content-type": "application/x-ndjson",
  });
  await post("/pub/a", "", { "x-github-event": "push", "expires": "0", "ttl-ms": "0" });
  const ttls = (await take(events, 4)).map(({ headers }) => headers?.["ttl-ms"]);
  assert.deepEqual(ttls, ["3600000", "7200000", "86400000", undefined]);
});
