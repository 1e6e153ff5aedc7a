/** Work groups of a bus at a 9P server: workers, operators, and a server that restarts. */
import assert from "node:assert/strict";
import { BusError, type Job, type Jobs, MemoryBus, reply } from "../../../mod.ts";
import { NinepBus, serveNinep } from "../../../lib/ninep/mod.ts";
import { testRemoteWork } from "../../hub/remote_work.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { serve } from "../transcript.ts";

async function take(jobs: Jobs): Promise<Job> {
  const { value } = await within(jobs.next(), "a job");
  assert(value !== undefined, "the worker was cancelled");
  return value;
}

testRemoteWork({
  name: "a 9P server",
  async serve(bus) {
    const server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
    return { port: Number(server.addresses[0].split(":").at(-1)), close: () => server.close() };
  },
  connect: (port) => new NinepBus(`tcp:127.0.0.1:${port}`),
});

Deno.test("a worker at a 9P server receives each job to the byte, with its headers and attempt", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  await using jobs = bus.work("resize", "image.*", { backoffMs: [1, 1] });
  await jobs.ready;
  const payload = Uint8Array.from({ length: 3_000_000 }, (_, i) => i);
  const { id, time } = await bus.publish("image.a", payload, { headers: { "content-type": "image/png" } });
  const job = await take(jobs);
  assert.deepEqual([job.id, job.time, job.topic, job.group, job.attempt], [id, time, "image.a", "resize", 1]);
  assert.deepEqual(job.payload, payload);
  assert.deepEqual(job.headers, { "content-type": "image/png" });
  await job.extend();
  await job.retry(undefined, "404\nnot found");
  const [{ state, failures, reason }] = await bus.groups.jobs("resize");
  assert.deepEqual({ state, failures, reason }, { state: "retrying", failures: 1, reason: "404\nnot found" });
  const again = await take(jobs);
  assert.deepEqual([again.id, again.attempt], [id, 2]);
  await again.ack();
  assert.deepEqual(await bus.groups.jobs("resize"), []);
});

Deno.test("concurrent calls of next() at a 9P server each receive a job, and each answer reaches its own job", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  await using jobs = bus.work("g", "n", { backoffMs: [1, 1] });
  await jobs.ready;
  const waiting = Array.from({ length: 5 }, () => take(jobs));
  for (let i = 0; i < 5; i++) await served.bus.publish("n", String(i));
  const all = await Promise.all(waiting);
  assert.deepEqual(all.map((job) => job.text()).sort(), ["0", "1", "2", "3", "4"]);
  for (const job of all) await (job.text() === "3" ? job.fail("odd") : job.ack());
  const dead = await bus.groups.jobs("g", ["dead"]);
  assert.deepEqual(dead.map(({ id, reason }) => [id, reason]), [
    [all.find((job) => job.text() === "3")?.id, "odd"],
  ]);
});

Deno.test("a worker at a 9P server and one in its directory share a group", async () => {
  await using served = serve("directory");
  await using bus = new NinepBus(`unix:${served.path}`);
  for (const payload of ["a", "b", "c"]) await served.bus.publish("n", payload);
  await using remote = bus.work("g", "n", { worker: "remote" });
  await using local = served.bus.work("g", "n", { worker: "local" });
  const jobs = [await take(remote), await take(local), await take(remote)];
  assert.deepEqual(jobs.map((job) => job.text()), ["a", "b", "c"]);
  const running = await bus.groups.jobs("g", ["running"]);
  assert.deepEqual(running.map(({ id, worker }) => [id, worker]), [
    [jobs[0].id, "remote"],
    [jobs[1].id, "local"],
    [jobs[2].id, "remote"],
  ]);
  assert.deepEqual(await served.bus.groups?.list(), await bus.groups.list());
  for (const job of jobs) await job.ack();
  assert.equal((await bus.groups.list())[0].done, 3);
});

Deno.test("a cancelled worker at a 9P server returns its jobs without counting the attempt", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  const first = bus.work("g");
  await first.ready;
  await bus.publish("n", "x");
  const job = await take(first);
  await first.return();
  assert(job.signal.aborted);
  await assert.rejects(job.ack(), /not this worker's any more/);
  assert.deepEqual((await served.bus.groups?.list())?.map(({ workers, jobs }) => [workers, jobs.waiting]), [[0, 1]]);
  await using second = bus.work("g");
  const again = await take(second);
  assert.deepEqual([again.id, again.attempt], [job.id, 1]);
});

Deno.test("a worker continues when its 9P server is back, but has lost its job", async () => {
  using directory = temporaryDirectory();
  await using memory = new MemoryBus();
  const listen = `unix:${directory.path}/s`;
  const server = await serveNinep(memory, { listen });
  await using bus = new NinepBus(listen);
  await using jobs = bus.work("g", "n");
  await jobs.ready;
  await memory.publish("n", "x");
  const job = await take(jobs);
  const waiting = take(jobs);
  const lost = new Promise((resolve) => job.signal.addEventListener("abort", resolve));
  await server.close();
  await within(lost, "the loss of the job");
  await assert.rejects(job.ack(), /not this worker's any more/);
  await using _again = await serveNinep(memory, { listen });
  const again = await waiting;
  assert.deepEqual([again.id, again.attempt], [job.id, 1]);
  await again.ack();
});

Deno.test("an answer fails when the group at the 9P server has taken the job back", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  await using jobs = bus.work("g", "n");
  await jobs.ready;
  await served.bus.publish("n", "x");
  const job = await take(jobs);
  // The group of the served bus closes each of its workers.
  await served.bus.close();
  await assert.rejects(job.ack(), /not this worker's any more/);
  assert(job.signal.aborted);
});

Deno.test("a worker with another filter than its group is refused by the 9P server", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  await using jobs = bus.work("g", ["done", "a=b"], { retries: Infinity, order: "topic", worker: "a b" });
  await jobs.ready;
  const [group] = await bus.groups.list();
  assert.deepEqual([group.name, group.filters, group.order, group.workers], ["g", ["done", "a=b"], "topic", 1]);
  const refused = bus.work("g", "b.*");
  await assert.rejects(refused.ready, /the group has done a=b/);
  await assert.rejects(refused.next(), /the group has done a=b/);
});

Deno.test("an operator retries and drops jobs, and deletes a group, over 9P", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  const jobs = bus.work("g", "n");
  await jobs.ready;
  for (const payload of ["a", "b", "c"]) await bus.publish("n", payload);
  for (let i = 0; i < 3; i++) await (await take(jobs)).fail("no");
  const [first, second, third] = await bus.groups.jobs("g", ["dead"]);
  assert.equal(await bus.groups.retry("g", []), 0);
  assert.equal(await bus.groups.retry("g", [first.id]), 1);
  assert.equal(await bus.groups.drop("g", [second.id, "none"]), 1);
  assert.deepEqual((await bus.groups.jobs("g")).map(({ id, state }) => [id, state]), [
    [first.id, "waiting"],
    [third.id, "dead"],
  ]);
  assert.equal(await bus.groups.drop("g"), 1);
  await assert.rejects(bus.groups.delete("g"), /it has 1 workers/);
  await jobs.return();
  await bus.groups.delete("g");
  assert.deepEqual(await bus.groups.list(), []);
  await assert.rejects(bus.groups.jobs("g"), BusError);
});

Deno.test("a request and its answer pass through a 9P server", async () => {
  await using served = serve();
  await using client = new NinepBus(`unix:${served.path}`);
  await using server = new NinepBus(`unix:${served.path}`);
  await using jobs = server.work("doubling", "double");
  await jobs.ready;
  const answer = client.request("double", "21");
  const job = await take(jobs);
  assert(await reply(server, job, String(2 * Number(job.text()))));
  await job.ack();
  assert.equal((await within(answer, "the answer")).text(), "42");
});
