/** Work groups on Redis: workers and servers that are killed, and the view of an operator elsewhere. */
import assert from "node:assert/strict";
import { parseRedisAddress } from "../../../lib/backends/redis/address.ts";
import { RedisServer } from "../../../lib/backends/redis/redis_server.ts";
import { Processes } from "../../../lib/backends/redis/work/presence.ts";
import { RedisBus } from "../../../lib/backends/redis/mod.ts";
import { until, within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { killWorkers } from "../../work/killed_workers.ts";
import { TestRedis } from "./redis_server.ts";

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
  // The server does not know yet that they are gone.
  await until("the end of their signs", async () => await server.run("KEYS", "{ollie}:group:g:process:*") === "");
  // Another worker joins while the operator waits for a sign of the killed ones.
  const refused = assert.rejects(bus.groups?.delete("g") ?? Promise.resolve(), /it has 1 worker/);
  await using other = new RedisBus(server.url());
  const jobs = other.work("g", "job.*");
  await jobs.ready;
  await refused;
  await jobs.return();
  await bus.groups?.delete("g");
  assert.deepEqual(await bus.groups?.list(), []);
});

Deno.test("a worker shows that it is there while the memory of the server is full", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await using jobs = bus.work("g", "n");
  await jobs.ready;
  const key = await server.run("KEYS", "{ollie}:group:g:process:*");
  await server.run("CONFIG", "SET", "maxmemory", "1");
  await server.run("PEXPIRE", key, "1000000");
  // The next sign of the worker sets the time to a few seconds.
  await until("a sign", async () => Number(await server.run("PTTL", key)) <= 5000);
  assert.equal(await server.run("EXISTS", key), "1");
  await server.run("CONFIG", "SET", "maxmemory", "0");
});

Deno.test("a worker that rarely has time to look finds out that another one is gone", async () => {
  await using server = await TestRedis.start();
  const redis = new RedisServer(parseRedisAddress(server.url()));
  const processes = new Processes(redis, "process:", "this");
  for (let looks = 0; await processes.presenceOf("other") !== "gone"; looks++) {
    assert(looks < 10, "ten looks have not shown it");
    await new Promise((resolve) => setTimeout(resolve, 1100));
  }
  redis.close();
});

Deno.test("workers do not read the dead jobs of their group", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await using jobs = bus.work("g", "n");
  await bus.publish("n", "x");
  await (await within(jobs.next(), "the job")).value?.fail("no disk");
  const [{ state, reason }] = await bus.groups?.jobs("g") ?? [];
  assert.deepEqual([state, reason], ["dead", "no disk"]);
  assert.doesNotMatch(await server.run("XRANGE", "{ollie}:group:g", "-", "+"), /no disk/);
  await jobs.return();
  await bus.groups?.delete("g");
  assert.equal(await server.run("KEYS", "*group:g*"), "");
});

Deno.test("a group restores its state after its records were merged", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await using jobs = bus.work("g", "n", { retries: 0 });
  await jobs.ready;
  // Each job takes two records or more, and the group merges a thousand.
  for (let number = 0; number < 700; number++) {
    await bus.publish("n", `${number}`);
    const { value: job } = await within(jobs.next(), "a job");
    if (number === 0) await job?.fail("odd");
    else await job?.ack();
  }
  assert(Number(await server.run("XLEN", "{ollie}:group:g")) < 1100);
  await using operator = new RedisBus(server.url());
  const [group] = await operator.groups?.list() ?? [];
  assert.deepEqual([group.done, group.jobs], [699, { waiting: 0, running: 0, retrying: 0, dead: 1 }]);
  const [dead] = await operator.groups?.jobs("g") ?? [];
  assert.equal(await operator.groups?.retry("g", [dead.id]), 1);
  const { value: again } = await within(jobs.next(), "the dead job");
  assert.deepEqual([again?.text(), again?.id], ["0", dead.id]);
  await again?.ack();
});
