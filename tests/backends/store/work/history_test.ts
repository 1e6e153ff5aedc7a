/** The history of a group in a directory: finished jobs, their attempts and their output. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("another process finds a finished job with its payload, and each attempt with its output", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id, time } = await bus.publish("a", "cat.png");
  {
    await using jobs = bus.work("g", "a", { worker: "first", backoffMs: [0, 0] });
    const failing = await takeJob(jobs);
    failing.log("reading\n");
    failing.log("a\0b\n");
    await failing.retry({ reason: "exit status 3\nno disk" });
    await (await takeJob(jobs)).release({ delayMs: 0, reason: "exit status 75" });
    const last = await takeJob(jobs);
    last.log("resized\n");
    await last.ack();
  }
  await using other = new DirectoryBus(directory.path);
  const { attempts = [], since, ...job } = await other.groups.job("g", id) ?? {};
  assert.deepEqual(job, { id, time, topic: "a", state: "done", failures: 1 });
  assert.deepEqual(attempts.map(({ started: _, ended: __, ...rest }) => rest), [
    {
      number: 1,
      worker: "first",
      status: "failed",
      reason: "exit status 3",
      output: "reading\na\ufffdb\n",
      skipped: 0,
    },
    { number: 2, worker: "first", status: "released", reason: "exit status 75", output: "", skipped: 0 },
    { number: 3, worker: "first", status: "done", output: "resized\n", skipped: 0 },
  ]);
  const times = attempts.flatMap(({ started, ended }) => [started, ended]);
  assert.deepEqual([times, since], [times.toSorted(), times.at(-1)]);
  assert.equal(new TextDecoder().decode(await other.groups.payload("g", id)), "cat.png");
  assert.deepEqual((await other.groups.jobs("g", ["done"])).map((job) => job.id), [id]);
  assert.deepEqual(await other.groups.jobs("g"), []);
});

Deno.test("a running attempt shows the end of its output so far", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("other", "");
  const { id } = await bus.publish("a", "");
  await using jobs = bus.work("g");
  const other = await takeJob(jobs);
  other.log("foreign");
  await other.ack();
  const job = await takeJob(jobs);
  const attempt = async () => (await bus.groups.job("g", id))?.attempts[0];
  assert.deepEqual([(await attempt())?.status, (await attempt())?.output], ["running", ""]);
  job.log("x".repeat(100_000));
  await until("the output", async () => (await attempt())?.skipped === 100_000 - 65_536);
  job.log("end");
  await job.ack();
  const { output, skipped } = await attempt() ?? {};
  assert.deepEqual([output, skipped], [`${"x".repeat(65_533)}end`, 100_003 - 65_536]);
});

Deno.test("a job remembers its last 25 attempts", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id } = await bus.publish("a", "");
  await using jobs = bus.work("g");
  await using twin = bus.work("twin");
  await (await takeJob(twin)).release();
  for (let i = 0; i < 30; i++) await (await takeJob(jobs)).release();
  assert.equal((await bus.groups.job("twin", id))?.attempts.length, 1);
  const { attempts = [] } = await bus.groups.job("g", id) ?? {};
  assert.deepEqual([attempts.length, attempts[0].number], [25, 6]);
});

Deno.test("a group remembers as many done jobs as its history has, and all dead ones", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const ids = [];
  for (let i = 0; i < 20; i++) ids.push((await bus.publish("a", "")).id);
  await using jobs = bus.work("g", "a", { history: 3 });
  for (let i = 0; i < 20; i++) await (await takeJob(jobs))[i < 10 ? "fail" : "ack"]();
  assert.deepEqual((await bus.groups.jobs("g", ["done"])).map(({ id }) => id), ids.slice(17));
  assert.partialDeepStrictEqual(await bus.groups.job("g", ids[16]), { state: "done", topic: "a" });
  const [{ done, jobs: { dead, waiting } }] = await bus.groups.list();
  assert.deepEqual([done, dead, waiting], [10, 10, 0]);
  const attempts = async (id: string) => (await bus.groups.job("g", id))?.attempts.length;
  assert.deepEqual([await attempts(ids[6]), await attempts(ids[7]), await attempts(ids[16])], [0, 1, 0]);
});

Deno.test("each group remembers the jobs that have ended last, of each state, and counts the others", async () => {
  await using bus = new MemoryBus();
  const { now } = Date;
  using _clock = { [Symbol.dispose]: () => void (Date.now = now) };
  let time = now();
  Date.now = () => time;
  await using twin = await awaitReady(bus.work("twin"));
  await using jobs = await awaitReady(bus.work("g", ">", { history: 1 }));
  for (const topic of "abcd") await bus.publish(topic, "");
  for (const [group, worker] of [["twin", twin], ["g", jobs]] as const) {
    const taken = await Promise.all(Array.from("abcd", () => takeJob(worker)));
    await bus.groups.cancel(group, [taken[0].id, taken[1].id]);
    for (const job of taken.toReversed()) {
      time++;
      await (job.topic < "c" ? job.release() : job.ack());
    }
  }
  const listTopics = async (group: string) =>
    (await bus.groups.jobs(group, ["done", "cancelled"])).map(({ topic }) => topic).join("");
  assert.deepEqual([await listTopics("g"), await listTopics("twin")], ["ac", "abcd"]);
  assert.deepEqual((await bus.groups.list()).map(({ done }) => done), [2, 2]);
});

Deno.test("an event that no worker has seen is a waiting job", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const before = await bus.publish("a", "");
  await bus.work("g", "a", { from: "now" }).return();
  const [{ id, time }, other] = [await bus.publish("a", "x"), await bus.publish("b", "")];
  assert.deepEqual(await bus.groups.job("g", id), {
    id,
    time,
    topic: "a",
    state: "waiting",
    failures: 0,
    attempts: [],
  });
  for (const id of [before.id, other.id, "../id", ""]) {
    assert.deepEqual([await bus.groups.job("g", id), await bus.groups.payload("g", id)], [undefined, undefined]);
  }
});
