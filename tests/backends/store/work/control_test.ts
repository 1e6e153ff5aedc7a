/** The controls of a whole group: cancel, pause, limits and the events of ends. Two buses stand for two processes. */
import assert from "node:assert/strict";
import { DirectoryBus, type Jobs, MemoryBus, type RawJob } from "../../../../lib/backends/mod.ts";
import { JobCancelledError } from "../../../../mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

function twoBuses(): AsyncDisposable & { readonly bus: DirectoryBus; readonly other: DirectoryBus } {
  const stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const [bus, other] = [stack.use(new DirectoryBus(path)), stack.use(new DirectoryBus(path))];
  return { bus, other, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

/** Asks for a job, and returns once the group has had its chance to give one. */
async function ask(bus: DirectoryBus, jobs: Jobs): Promise<{ readonly job: Promise<RawJob> }> {
  await jobs.ready;
  const job = takeJob(jobs);
  // This change shares its transaction with the request, or follows it.
  await bus.work("g").return();
  return { job };
}

Deno.test("no worker gets a job that was cancelled while it waited, until an operator retries it", async () => {
  await using buses = twoBuses();
  const { bus, other } = buses;
  await bus.work("g").return();
  const { id } = await bus.publish("a", "cancelled");
  await bus.publish("a", "next");
  assert.equal(await other.groups.cancel("g", [id, id, "unknown"]), 1);
  assert.equal(await other.groups.cancel("g", [id]), 0);
  await using jobs = bus.work("g");
  assert.equal((await takeJob(jobs)).text(), "next");
  assert.equal((await other.groups.job("g", id))?.state, "cancelled");
  assert.equal(await other.groups.retry("g", [id]), 1);
  assert.equal((await takeJob(jobs)).text(), "cancelled");
});

Deno.test("a cancelled job runs until its worker has stopped it, and the next one of its topic waits", async () => {
  await using buses = twoBuses();
  const { bus, other } = buses;
  const { id } = await bus.publish("a", "first");
  await bus.publish("a", "second");
  await using jobs = bus.work("g", "a", { order: "topic" });
  const job = await takeJob(jobs);
  const next = await ask(bus, jobs);
  assert.equal(await other.groups.cancel("g", [id]), 1);
  await until("the signal", () => job.signal.aborted);
  assert(job.signal.reason instanceof JobCancelledError);
  assert.deepEqual((await other.groups.jobs("g")).map(({ state }) => state), ["running", "waiting"]);
  await job.retry();
  assert.equal((await next.job).text(), "second");
  const { state, attempts } = await other.groups.job("g", id) ?? {};
  assert.deepEqual([state, attempts?.map(({ status }) => status)], ["cancelled", ["cancelled"]]);
});

Deno.test("a paused group begins no attempt until it is resumed", async () => {
  await using buses = twoBuses();
  const { bus, other } = buses;
  await using jobs = bus.work("g");
  await jobs.ready;
  await other.groups.pause("g");
  await other.publish("a", "x");
  const { job } = await ask(bus, jobs);
  const [{ paused, jobs: { waiting } }] = await bus.groups.list();
  assert.deepEqual([paused, waiting], [true, 1]);
  await other.groups.resume("g");
  assert.equal((await job).text(), "x");
  await assert.rejects(other.groups.pause("h"), /there is no work group "h"/);
});

Deno.test("a limit holds for the workers of all processes, until one of them removes it", async () => {
  await using buses = twoBuses();
  const { bus, other } = buses;
  for (const payload of "1234") await bus.publish("a", payload);
  await using jobs = bus.work("g", "a", { limit: 2 });
  const first = await takeJob(jobs);
  await using others = other.work("g");
  await takeJob(others);
  const [third, fourth] = [await ask(other, others), await ask(other, others)];
  const running = async () => (await bus.groups.list())[0].jobs.running;
  assert.equal(await running(), 2);
  await first.ack();
  assert.equal((await third.job).text(), "3");
  assert.equal(await running(), 2);
  await bus.work("g", "a", { limit: null }).return();
  assert.equal((await fourth.job).text(), "4");
});

Deno.test("no period has more attempts than the rate allows, in all processes together", async () => {
  await using buses = twoBuses();
  const { bus, other } = buses;
  const ids = [];
  for (let i = 0; i < 8; i++) ids.push((await bus.publish("a", "")).id);
  await using jobs = bus.work("g", "a", { rate: { jobs: 3, periodMs: 60 } });
  await jobs.ready;
  await using others = other.work("g");
  await Promise.all(ids.map(async (_, at) => (await takeJob(at % 2 === 0 ? jobs : others)).ack()));
  const details = await Promise.all(ids.map((id) => bus.groups.job("g", id)));
  const starts = details.map((job) => Date.parse(job?.attempts[0].started ?? ""));
  for (let at = 3; at < starts.length; at++) assert(starts[at] - starts[at - 3] >= 60, `${starts}`);
});

Deno.test("the end of a job is an event with its state", async () => {
  await using buses = twoBuses();
  const { bus, other } = buses;
  await using ends = other.subscribe("ollie.job.>", { from: "start" });
  await using jobs = bus.work("g", ">", { announce: true });
  await jobs.ready;
  const [done, dead, cancelled] = [await bus.publish("a", ""), await bus.publish("b", ""), await bus.publish("c", "")];
  await (await takeJob(jobs)).ack();
  await (await takeJob(jobs)).fail("no disk");
  await other.groups.cancel("g", [cancelled.id]);
  const received = [];
  for (let i = 0; i < 3; i++) {
    const { value } = await within(ends.next(), "an end");
    const { group, id, topic, state, reason } = JSON.parse(value?.text() ?? "");
    received.push([value?.topic, group, id, topic, state, reason]);
  }
  assert.deepEqual(received, [
    ["ollie.job.g.done", "g", done.id, "a", "done", undefined],
    ["ollie.job.g.dead", "g", dead.id, "b", "dead", "no disk"],
    ["ollie.job.g.cancelled", "g", cancelled.id, "c", "cancelled", undefined],
  ]);
  assert.equal((await bus.groups.list())[0].jobs.waiting, 0);
});

Deno.test("groups that handle each other's ends do not loop, and a group for all events handles none", async () => {
  await using bus = new MemoryBus();
  await using all = bus.work("all", ">");
  await using ping = bus.work("ping", ["start", "ollie.job.>"], { announce: true });
  await using pong = bus.work("pong", "ollie.job.>", { announce: true });
  await Promise.all([all.ready, ping.ready, pong.ready]);
  await bus.publish("start", "");
  const topics = [];
  for (const jobs of [ping, pong, ping]) {
    const job = await takeJob(jobs);
    topics.push(job.topic);
    await job.ack();
  }
  assert.deepEqual(topics, ["start", "ollie.job.ping.done", "ollie.job.pong.done"]);
  // A worker that leaves publishes the ends first.
  await ping.return();
  assert.deepEqual((await bus.groups.list()).map(({ jobs }) => jobs.waiting), [1, 0, 0]);
});

Deno.test("a job that fails again and again does not starve the others", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g", ">", { retries: Infinity, backoffMs: [0, 0] });
  await jobs.ready;
  await bus.publish("bad", "");
  await (await takeJob(jobs)).retry();
  await bus.publish("good", "");
  const next = [await takeJob(jobs)];
  await next[0].retry();
  next.push(await takeJob(jobs));
  assert(next.some(({ topic }) => topic === "good"));
});

Deno.test("a worker with a setting out of its range is refused", async () => {
  await using bus = new MemoryBus();
  assert.throws(() => bus.work("g", ">", { limit: 0 }), /limit takes a whole number from 1 on, not 0/);
  assert.throws(() => bus.work("g", ">", { history: 1.5 }), /history takes a whole number from 0 on, not 1.5/);
  assert.throws(() => bus.work("g", ">", { rate: { jobs: 1, periodMs: NaN } }), /rate.periodMs takes a number above 0/);
});

Deno.test("a bus in memory keeps the event of a cancelled job, so that an operator can retry it", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g");
  const { id } = await bus.publish("a", "x");
  await jobs.ready;
  assert.deepEqual([await bus.groups.cancel("g", [id]), await bus.groups.retry("g", [id])], [1, 1]);
  assert.equal((await takeJob(jobs)).text(), "x");
});

Deno.test("the next job of a topic waits until a worker that has left has had the time to stop a cancelled one", async () => {
  await using bus = new MemoryBus();
  const jobs = bus.work("g", "a", { order: "topic", graceMs: 3_600_000 });
  for (const payload of "12") await bus.publish("a", payload);
  await bus.groups.cancel("g", [(await takeJob(jobs)).id]);
  await jobs.return();
  const [{ due = "" }] = await bus.groups.jobs("g");
  assert(Date.parse(due) > Date.now() + 3_000_000);
});

Deno.test("a worker gets no job before it is ready", async () => {
  await using buses = twoBuses();
  const { bus } = buses;
  await using ready = bus.work("g");
  await ready.ready;
  for (const payload of "12") await bus.publish("n", payload);
  await using joining = bus.work("g");
  const job = takeJob(joining);
  const other = takeJob(ready);
  assert.equal(await Promise.race([job, joining.ready.then(() => "ready")]), "ready");
  assert.deepEqual([(await other).text(), (await job).text()], ["1", "2"]);
});
