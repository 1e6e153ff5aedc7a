/** A job that is taken under a lease, without a worker that joins its group. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { beforeEachCommit } from "./commits.ts";

const TERMS = { secret: "secret", leaseMs: 60_000, mayTake: () => true };

Deno.test("a job over HTTP takes one commit, and its answer another", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`);
  await (await awaitReady(bus.work("g", "a"))).return();
  await using hub = await serveHub(bus, { port: 0 });
  for (const payload of ["1", "2", "3"]) await bus.publish("a", payload);
  let commits = 0;
  using _count = beforeEachCommit(() => commits++);
  for (const payload of ["1", "2", "3"]) {
    const job = await fetch(`${hub.url}/work/g?filter=a`, { method: "POST" });
    assert.deepEqual([await job.text(), job.headers.get("ollie-attempt")], [payload, "1"]);
    const done = await fetch(`${hub.url}/work/g/${job.headers.get("ollie-job")}`, { method: "DELETE" });
    assert.equal(done.status, 204);
  }
  const [{ done, workers }] = await bus.groups.list();
  assert.deepEqual({ done, workers, commits }, { done: 3, workers: 0, commits: 6 });
});

Deno.test("a lease takes no job that is out of its reach, and leaves no worker behind", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`);
  const take = async (group: string, filters: string[], terms = TERMS) =>
    (await bus.groups.takeLeased!({ group, filters, options: {} }, terms))?.event.topic;
  await (await awaitReady(bus.work("g", ["a", "b"]))).return();
  await (await awaitReady(bus.work("limited", "a", { limit: 1 }))).return();
  for (const topic of ["a", "c"]) await bus.publish(topic, "");
  assert.equal(await take("new", ["a"]), undefined);
  assert.equal(await take("limited", ["a"]), undefined);
  assert.equal(await take("g", ["a", "c"]), undefined);
  assert.equal(await take("g", ["b"]), undefined);
  assert.equal(await take("g", ["a"], { ...TERMS, mayTake: () => false }), undefined);
  const states = (await bus.groups.list()).map((
    { name, filters, workers, jobs },
  ) => [name, filters, workers, jobs.waiting]);
  assert.deepEqual(states, [["g", ["a", "b"], 0, 1], ["limited", ["a"], 0, 1]]);
  assert.equal(await take("g", ["a"]), "a");
});

Deno.test("a hub gives the job of a killed worker to those that have only leases", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`);
  await bus.publish("a", "");
  const jobs = bus.work("g", "a", { proxy: true });
  await takeJob(jobs);
  await jobs.return();
  await using _hub = await serveHub(bus, { port: 0 });
  const sql = new Sqlite(`${directory.path}/bus`);
  sql.exec(`INSERT INTO workers VALUES (99, 'g', 'killed', '{"backoffMs":[0,0]}', 0);
    UPDATE jobs SET state = 'running', worker = 99`);
  sql.close();
  const request = { group: "g", filters: ["a"], options: {} };
  await until("the job", async () => (await bus.groups.takeLeased!(request, TERMS))?.attempt === 2);
});

Deno.test("a new filter begins after the events that a leased claim has passed", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { log() {} });
  const take = () => bus.groups.takeLeased!({ group: "g", filters: ["a"], options: {} }, TERMS);
  await (await awaitReady(bus.work("g", "a"))).return();
  for (const payload of ["1", "2"]) await bus.publish("a", payload);
  await take();
  await bus.publish("b", "passed");
  await take();
  await using jobs = await awaitReady(bus.work("g", "b"));
  await bus.publish("b", "new");
  assert.equal((await takeJob(jobs)).text(), "new");
});

Deno.test("a client that disconnects while its claim waits for the lock gets no lease", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`);
  await (await awaitReady(bus.work("g", "a"))).return();
  const { id } = await bus.publish("a", "");
  await using hub = await serveHub(bus, { port: 0 });
  const sql = new Sqlite(`${directory.path}/bus`);
  sql.exec("BEGIN IMMEDIATE");
  const { mock: claims } = mock.method(bus.groups as Required<typeof bus.groups>, "takeLeased");
  const client = new AbortController();
  const answer = fetch(`${hub.url}/work/g`, { method: "POST", signal: client.signal }).catch(() => {});
  await until("the claim", () => claims.callCount() > 0);
  client.abort();
  await answer;
  const { mayTake } = claims.calls[0].arguments[1];
  const event = (await bus.subscribe("a", { from: "start", until: "now" }).next()).value!;
  await until("the end of the request", () => !mayTake(event));
  sql.close();
  assert.equal(await claims.calls[0].result, undefined);
  const { state, failures } = await bus.groups.job("g", id) ?? {};
  assert.deepEqual([state, failures], ["waiting", 0]);
});
