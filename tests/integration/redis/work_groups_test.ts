/** Work groups on Redis: workers and servers that are killed, and the view of an operator elsewhere. */
import assert from "node:assert/strict";
import { type Job, JobCancelledError } from "../../../lib/bus/job.ts";
import { RedisBus } from "../../../lib/backends/redis/mod.ts";
import { compileFilter, type WorkGroups } from "../../../mod.ts";
import { Switchboard } from "../../hub/switchboard.ts";
import { until, within } from "../../support/deadline.ts";
import { takeJob } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { killWorkers } from "../../work/killed_workers.ts";
import { TestRedis } from "./redis_server.ts";

/** Runs a test on a new server. */
function test(name: string, run: (bus: RedisBus, groups: WorkGroups, server: TestRedis) => Promise<void>): void {
  Deno.test(name, async () => {
    await using server = await TestRedis.start();
    await using bus = new RedisBus(server.url());
    assert(bus.groups !== undefined);
    await run(bus, bus.groups, server);
  });
}

/** Resolves when the signal of a job is aborted. */
function abortOf({ signal }: Job): Promise<unknown> {
  return signal.aborted ? Promise.resolve() : new Promise((resolve) => signal.addEventListener("abort", resolve));
}

/** Ends the leases of the workers of `g`, as ten seconds of silence would. */
async function endLeases(server: TestRedis): Promise<void> {
  const key = "{ollie}:group:g:workers";
  await server.run("ZUNIONSTORE", key, "1", key, "WEIGHTS", "0");
}

Deno.test("no job is lost, and none has two workers, while workers are killed", async () => {
  using directory = temporaryDirectory();
  await using server = await TestRedis.start();
  const faults = { workers: 3, jobs: 1000, killEvery: { jobs: 200 }, stopForMs: 100, longestMs: 4 };
  const { lost, shared, status, kills } = await killWorkers(directory.path, faults, server.url());
  assert.deepEqual({ lost, shared, done: status.done }, { lost: [], shared: [], done: 1000 });
  assert(kills > 0);
});

Deno.test("workers of two processes lose no job while the server is killed", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await using other = new RedisBus(server.url());
  const [count, rounds] = [300, 5];
  const done = new Map<string, number>();
  const groups = [bus.work("g"), other.work("g")];
  const working = groups.flatMap((jobs) =>
    Array.from({ length: 4 }, async () => {
      for (let job; (job = (await jobs.next()).value) !== undefined;) {
        await job.ack();
        done.set(job.text(), (done.get(job.text()) ?? 0) + 1);
      }
    })
  );
  await Promise.all(groups.map(({ ready }) => ready));
  for (let round = 0; round < rounds; round++) {
    const published = Promise.all(Array.from({ length: count }, (_, i) => bus.publish("n", `${round * count + i}`)));
    await until("half of the jobs", () => done.size > (round + 0.5) * count);
    await server.kill();
    await server.restart();
    await within(published, "the end of publishing");
  }
  await until("the last job", () => done.size === count * rounds);
  assert([...done.values()].every((times) => times === 1));
  await Promise.all(groups.map((jobs) => jobs.return()));
  await within(Promise.all(working), "the end of the workers");
});

Deno.test("an operator can delete a group on Redis whose workers were killed", async () => {
  using directory = temporaryDirectory();
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const handler = new URL("../../work/handler.ts", import.meta.url).pathname;
  const workers = ["1", "2"].map(() =>
    new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "--no-check", "-A", handler, server.url(), "g", directory.path, "1"],
      stdout: "null",
    }).spawn()
  );
  await until("the workers", async () => (await bus.groups?.list())?.[0]?.workers === 2);
  await assert.rejects(bus.groups?.delete("g") ?? Promise.resolve(), /it has 2 workers; stop them first/);
  for (const worker of workers) worker.kill("SIGKILL");
  await Promise.all(workers.map(({ status }) => status));
  await endLeases(server);
  await bus.groups?.delete("g");
  assert.deepEqual(await bus.groups?.list(), []);
  assert.equal(await server.run("KEYS", "*group:g*"), "");
  assert.equal(await server.run("XINFO", "GROUPS", "ollie"), "");
});

test("a worker that is cut off has its time to stop before another one gets the job", async (bus, groups, server) => {
  let isConnected = true;
  await using line = new Switchboard(server.port, () => isConnected);
  await using far = new RedisBus(`redis://127.0.0.1:${line.port}/ollie`);
  await using first = far.work("g", "n", { graceMs: 2000 });
  await bus.publish("n", "1");
  const job = await takeJob(first);
  isConnected = false;
  await using second = bus.work("g");
  const stopped = abortOf(job).then(() => Date.now());
  const { value: again } = await within(second.next(), "the job", 60_000);
  assert(job.signal.aborted && Date.now() - await stopped >= 2000);
  assert.deepEqual([again?.id, again?.attempt], [job.id, 2]);
  assert.equal((await groups.job("g", job.id))?.reason, "the worker vanished");
  await assert.rejects(job.ack(), /it is not this worker's any more/);

  isConnected = true;
  line.disconnect();
  await bus.publish("n", "2");
  assert.equal((await takeJob(first)).text(), "2");
});

test("a worker keeps its job if the network delivers an earlier request again", async (bus, groups, server) => {
  let earlier = "";
  await using line = new Switchboard(server.port, (sent) => {
    if (earlier === "" && sent.includes('"held":{}')) earlier = sent;
    return true;
  });
  await using far = new RedisBus(`redis://127.0.0.1:${line.port}/ollie`);
  await using jobs = far.work("g", "n");
  await until("the first request", () => earlier !== "");
  const { id } = await bus.publish("n", "1");
  await takeJob(jobs);
  using connection = await Deno.connect({ hostname: "127.0.0.1", port: server.port });
  await new Blob([earlier]).stream().pipeTo(connection.writable, { preventClose: true });
  await connection.read(new Uint8Array(1));
  assert.equal((await groups.job("g", id))?.state, "running");
});

test("a job is dead when its worker vanishes in the last attempt", async (bus, groups, server) => {
  await using jobs = bus.work("g", "n", { retries: 0 });
  const { id } = await bus.publish("n", "1");
  const job = await takeJob(jobs);
  await server.run("XCLAIM", "ollie", "ollie:g", "silent", "0", id);
  await server.run("ZADD", "{ollie}:group:g:workers", "0", "silent");
  await within(abortOf(job), "the loss of the job");
  jobs.next();
  await until("the dead job", async () => (await groups.jobs("g", ["dead"])).length === 1);
  const [{ failures, reason }] = await groups.jobs("g");
  assert.deepEqual([failures, reason], [1, "the worker vanished"]);
});

test(
  "a worker continues at the start of the new stream when the server restarts empty",
  async (bus, groups, server) => {
    await using jobs = bus.work("g", "n", { from: "now", order: "topic", limit: 3 });
    await jobs.ready;
    await bus.publish("n", "old");
    const old = await takeJob(jobs);
    await server.restartEmpty();
    await server.run("XADD", "ollie", "1-1", "topic", "n", "payload", "new");
    const job = await takeJob(jobs);
    assert.deepEqual([job.text(), old.signal.aborted], ["new", true]);
    await job.ack();
    const [{ filters, order, limit, done }] = await groups.list();
    assert.deepEqual([filters, order, limit, done], [["n"], "topic", 3, 1]);
  },
);

test("a worker continues when another program deletes the stream", async (bus, groups, server) => {
  await using jobs = bus.work("g", "n");
  await bus.publish("n", "old");
  await (await takeJob(jobs)).fail("odd");
  const next = takeJob(jobs);
  await server.run("DEL", "ollie");
  await bus.publish("n", "new");
  assert.equal((await next).text(), "new");
  assert.deepEqual((await groups.jobs("g")).map(({ state }) => state), ["running"]);
});

test("workers drain a backlog while the memory of the server is full", async (bus, groups, server) => {
  for (const payload of ["1", "2"]) await bus.publish("n", payload);
  await server.run("CONFIG", "SET", "maxmemory", "1");
  await using jobs = bus.work("g", "n");
  await (await takeJob(jobs)).fail("odd");
  await (await takeJob(jobs)).ack();
  const [{ workers, jobs: { dead }, done }] = await groups.list();
  assert.deepEqual([workers, dead, done], [1, 1, 1]);
});

test("an operator elsewhere sees the jobs of a large group, and retries a dead one", async (bus, _, server) => {
  await using jobs = bus.work("g", "n", { worker: "left hand" });
  await Promise.all(Array.from({ length: 1300 }, (_, number) => bus.publish("n", `${number}`)));
  const taken = await Promise.all(Array.from({ length: 1200 }, () => takeJob(jobs)));
  await Promise.all(taken.slice(0, 600).map((job) => job.fail("\ud83d no disk")));
  await using operator = new RedisBus(server.url());
  const [group] = await operator.groups?.list() ?? [];
  assert.deepEqual([group.jobs, group.oldest], [
    { waiting: 100, running: 600, retrying: 0, dead: 600 },
    taken[600].time,
  ]);
  const listed = await operator.groups?.jobs("g") ?? [];
  assert.deepEqual([listed.length, listed[0].reason, listed[1199].worker], [1300, "\ufffd no disk", "left hand"]);
  assert.equal(await operator.groups?.retry("g", [taken[0].id]), 1);
  assert.equal((await takeJob(jobs)).text(), "0");
  assert.equal(await operator.groups?.drop("g"), 599);
});

test("a group on Redis selects the same topics as a subscription", async (bus, groups) => {
  const topics = ["a", "a.b", "a.b.c", "aXb", "a-b", "a:1", "a:", "a:1.b", "a*", "(a)+[b]%$^?", "ä.b"];
  for (const topic of topics) await bus.publish(topic, "");
  const filters = ["*", ">", "a.*", "a.>", "*.b", "a:*", "a:*.b", ...topics];
  for (const [number, filter] of filters.entries()) {
    await using jobs = bus.work(`g${number}`, filter);
    const expected = topics.filter(compileFilter(filter));
    const taken = await Promise.all(expected.map(() => takeJob(jobs)));
    assert.deepEqual(taken.map(({ topic }) => topic), expected);
  }
  assert.equal((await groups.names?.())?.length, filters.length);
});

test("a job whose event was removed is dead, and the group continues", async (bus, groups, server) => {
  await using jobs = bus.work("g", "n", { order: "topic" });
  const { id } = await bus.publish("n", "1");
  await (await takeJob(jobs)).retry(50);
  await bus.publish("n", "2");
  await server.run("XDEL", "ollie", id);
  assert.equal((await takeJob(jobs)).text(), "2");
  const job = await groups.job("g", id);
  assert.deepEqual([job?.state, job?.reason], ["dead", "the event was removed from the stream"]);
});

test("a worker warns once of events that were removed before its group read them", async (bus, _, server) => {
  await using jobs = bus.work("g", "n");
  await jobs.ready;
  const { id } = await bus.publish("n", "1");
  for (const payload of ["2", "3"]) await bus.publish("n", payload);
  await server.run("XDEL", "ollie", id);
  const { warn } = console;
  const warnings: string[] = [];
  console.warn = (text) => warnings.push(text);
  try {
    assert.deepEqual([(await takeJob(jobs)).text(), (await takeJob(jobs)).text()], ["2", "3"]);
    await using late = bus.work("late", "n");
    await takeJob(late);
  } finally {
    console.warn = warn;
  }
  assert.deepEqual(warnings, [`the group g has missed events up to ${id}: they were removed from ${server.url()}`]);
});

test("an operator cancels a running job and a waiting one on Redis", async (bus, groups) => {
  await using jobs = bus.work("g", "n");
  const [running, waiting] = await Promise.all(["1", "2", "3"].map((payload) => bus.publish("n", payload)));
  const job = await takeJob(jobs);
  assert.equal(await groups.cancel("g", [running.id, waiting.id]), 2);
  await within(abortOf(job), "the cancellation");
  assert(job.signal.reason instanceof JobCancelledError);
  assert.deepEqual((await groups.list())[0].jobs, { waiting: 1, running: 1, retrying: 0, dead: 0 });
  await job.retry(0);
  await (await takeJob(jobs)).ack();
  const [{ jobs: counts, done }] = await groups.list();
  assert.deepEqual([counts, done], [{ waiting: 0, running: 0, retrying: 0, dead: 0 }, 1]);
});

test("a paused group on Redis begins no job until it is resumed", async (bus, groups) => {
  await using jobs = bus.work("g", "n");
  for (const payload of ["1", "2"]) await bus.publish("n", payload);
  const first = await takeJob(jobs);
  await groups.pause("g");
  const next = takeJob(jobs);
  // The request that records this answer also asks for the next job.
  await first.ack();
  const [{ paused, jobs: { waiting } }] = await groups.list();
  assert.deepEqual([paused, waiting], [true, 1]);
  await groups.resume("g");
  assert.equal((await next).text(), "2");
});

test("the limit of a group on Redis counts the running jobs of all workers", async (bus, groups, server) => {
  await using other = new RedisBus(server.url());
  await using first = bus.work("g", "n", { limit: 2 });
  await using second = other.work("g", "n");
  for (const payload of ["1", "2", "3", "4"]) await bus.publish("n", payload);
  const [one, two] = [await takeJob(first), await takeJob(second)];
  const [third, fourth] = [takeJob(second), takeJob(second)];
  await two.retry(3_600_000);
  assert.equal((await third).text(), "3");
  assert.deepEqual((await groups.list())[0].jobs, { waiting: 1, running: 2, retrying: 1, dead: 0 });
  await one.fail();
  assert.equal((await fourth).text(), "4");
  await using unlimited = bus.work("g", "n", { limit: null });
  await unlimited.ready;
  assert.equal((await groups.list())[0].limit, undefined);
});
