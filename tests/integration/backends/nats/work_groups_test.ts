/** Work groups on a real server: workers and servers that are killed or stopped, dead jobs, and requests. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { JobRecords } from "../../../../lib/backends/nats/work/job_records.ts";
import type { Jobs, RawBus, RawJob } from "../../../../lib/backends/mod.ts";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { reply } from "../../../../mod.ts";
import { Switchboard } from "../../../servers/hub/switchboard.ts";
import { until, within } from "../../../support/deadline.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" } as const;

async function take(jobs: Jobs): Promise<RawJob> {
  const { value } = await within(jobs.next(), "a job");
  assert(value !== undefined, "the worker was cancelled");
  return value;
}

/** Creates the group `g`, whose server gives the jobs of a silent worker to another one after three seconds. */
async function createHastyGroup(bus: RawBus, server: NatsServer, filter = ">"): Promise<void> {
  await using jobs = bus.work("g", filter);
  await jobs.ready;
  await server.administer(({ consumers }) => consumers.update("EVENTS", "work-g", { ack_wait: 3e9 }));
}

/** Starts a process that takes one job and keeps it. Returns its lines. */
function startWorker(server: NatsServer): { child: Deno.ChildProcess; line: () => Promise<string | undefined> } {
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-prompt", "--quiet", new URL("worker_process.ts", import.meta.url).href, server.url()],
    stdin: "null",
    stdout: "piped",
  }).spawn();
  const reader = child.stdout.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  const line = async () => {
    while (!text.includes("\n")) {
      const { value } = await within(reader.read(), "a line of the worker");
      if (value === undefined) return undefined;
      text += value;
    }
    const end = text.indexOf("\n");
    const first = text.slice(0, end);
    text = text.slice(end + 1);
    return first;
  };
  return { child, line };
}

testOnNats(
  "another worker receives the job of a worker that is killed, as a further attempt",
  STREAM,
  async (bus, server) => {
    await createHastyGroup(bus, server);
    await bus.publish("a", "x");
    const { child, line } = startWorker(server);
    assert.equal(await line(), "x attempt 1");
    child.kill("SIGKILL");
    await child.status;
    assert.equal(await line(), undefined);
    await using jobs = bus.work("g");
    const job = await take(jobs);
    assert.deepEqual([job.text(), job.attempt >= 2], ["x", true]);
    const [running] = await bus.groups?.jobs("g") ?? [];
    assert.deepEqual([running.state, running.reason], ["running", "the worker or its server vanished"]);
    await job.ack();
    assert.deepEqual(await bus.groups?.jobs("g"), []);
  },
);

testOnNats("a worker that was stopped for a long time learns that it has lost its job", STREAM, async (bus, server) => {
  await createHastyGroup(bus, server);
  await bus.publish("a", "x");
  const { child, line } = startWorker(server);
  assert.equal(await line(), "x attempt 1");
  child.kill("SIGSTOP");
  await using jobs = bus.work("g");
  await (await take(jobs)).ack();
  child.kill("SIGCONT");
  assert.equal(await line(), "lost");
  child.kill("SIGKILL");
  await child.status;
  assert.equal(await line(), undefined);
});

testOnNats(
  "a worker that is cut off has its time to stop before another one gets the job",
  STREAM,
  async (bus, server) => {
    await createHastyGroup(bus, server);
    let isConnected = true;
    await using line = new Switchboard(server.port, () => isConnected);
    await using far = new NatsBus(`nats://127.0.0.1:${line.port}/ollie`, STREAM);
    await using first = far.work("g", ">", { graceMs: 2000 });
    await bus.publish("a", "x");
    const job = await take(first);
    isConnected = false;
    let stopped = Infinity;
    job.signal.addEventListener("abort", () => stopped = Date.now());
    await using second = bus.work("g");
    assert.equal((await take(second)).id, job.id);
    assert(Date.now() - stopped >= 2000);
    isConnected = true;
    line.disconnect();
  },
);

testOnNats(
  "a worker continues at the start of the new stream when the server restarts empty",
  STREAM,
  async (bus, server) => {
    await using jobs = bus.work("g", "n", { from: "now" });
    await jobs.ready;
    await bus.publish("n", "old");
    const old = await take(jobs);
    await server.restartEmpty();
    await using other = new NatsBus(server.url(), STREAM);
    const { id } = await other.publish("n", "new");
    const job = await take(jobs);
    assert.deepEqual([job.id, job.text(), old.signal.aborted], [id, "new", true]);
    // Both events have the number 1.
    await old.ack();
    await job.retry({ delayMs: 0 });
    assert.equal((await take(jobs)).attempt, 2);
  },
);

testOnNats("a late retry does not reach the job with its number in a new stream", STREAM, async (bus, server) => {
  await bus.publish("n", "old");
  await using jobs = bus.work("g", "n");
  const old = await take(jobs);
  const [written, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const { write } = JobRecords.prototype;
  using _ = replaceMethod(JobRecords.prototype, "write", async function (this: JobRecords, ...args) {
    await write.apply(this, args);
    written.resolve();
    await resumed.promise;
  });
  // A count that the restart interrupts would delay the retry beyond its deadline.
  using _counts = replaceMethod(JobRecords.prototype, "addToCount", () => Promise.resolve());
  const retrying = old.retry({ delayMs: 0 });
  await written.promise;
  await server.restartEmpty();
  await using other = new NatsBus(server.url(), STREAM);
  await other.publish("n", "new");
  await take(jobs);
  const answers: string[] = [];
  const observer = await server.connect();
  observer.subscribe("$JS.ACK.>", { callback: (_, message) => void answers.push(message.string()) });
  await observer.flush();
  resumed.resolve();
  await retrying;
  await observer.drain();
  assert(!answers.includes("-NAK"));
});

testOnNats("the ack of a job resolves only when the server has confirmed it", STREAM, async (bus, server) => {
  await bus.publish("n", "");
  await using jobs = bus.work("g");
  const job = await take(jobs);
  await server.stop();
  const acknowledging = job.ack().then(() => "resolved");
  const state = await Promise.race([acknowledging, sleep(100).then(() => "pending")]);
  server.goOn();
  await acknowledging;
  assert.equal(state, "pending");
});

testOnNats(
  "a worker waits for a lost stream, and warns once of each cause",
  STREAM,
  async (bus, server) => {
    await bus.identity();
    await using guest = new NatsBus(server.url(), { stream: "EVENTS" });
    await using jobs = guest.work("g", "n");
    await jobs.ready;
    const next = take(jobs);
    const { warn } = console;
    const warnings: string[] = [];
    console.warn = (text) => warnings.push(text);
    try {
      await server.restartEmpty();
      await until("two warnings", () => warnings.length >= 2);
    } finally {
      console.warn = warn;
    }
    assert.deepEqual(warnings, [
      `${server.url()} is unreachable; a worker of the group g waits for it`,
      'the stream "EVENTS" is gone; the group g waits for it',
    ]);
    await using other = new NatsBus(server.url(), STREAM);
    await other.publish("n", "new");
    assert.equal((await next).text(), "new");
  },
);

testOnNats("a slow job stays with its worker while that is alive", STREAM, async (bus, server) => {
  await createHastyGroup(bus, server);
  await bus.publish("a", "slow");
  await using other = new NatsBus(server.url(), STREAM);
  await using slow = bus.work("g");
  const job = await take(slow);
  await using jobs = other.work("g");
  const next = jobs.next();
  await new Promise((resolve) => setTimeout(resolve, 7000));
  await job.extend();
  await job.ack();
  await bus.publish("a", "next");
  assert.equal((await within(next, "the next job")).value?.text(), "next");
});

testOnNats("workers continue when the server is killed and restarted, and lose no job", STREAM, async (bus, server) => {
  await using other = new NatsBus(server.url(), STREAM);
  const count = 3000;
  const done = new Set<string>();
  const groups = [bus.work("g"), other.work("g")];
  const working = groups.flatMap((jobs) =>
    Array.from({ length: 8 }, async () => {
      for (let job; (job = (await jobs.next()).value) !== undefined;) {
        await job.ack();
        done.add(job.text());
      }
    })
  );
  await Promise.all(groups.map(({ ready }) => ready));
  for (let round = 0; round < 3; round++) {
    const published = Promise.all(
      Array.from({ length: count / 3 }, (_, i) => bus.publish("n", `${round * count / 3 + i}`)),
    );
    await until("half of the jobs", () => done.size > (round + 0.5) * count / 3);
    await server.kill();
    await server.restart();
    await within(published, "the end of publishing");
  }
  await until("the last job", () => done.size === count);
  await Promise.all(groups.map((jobs) => jobs.return()));
  await within(Promise.all(working), "the end of the workers");
});

testOnNats("a worker can be cancelled while the server is down, and keeps no job", STREAM, async (bus, server) => {
  const jobs = bus.work("g");
  await bus.publish("a", "x");
  const job = await take(jobs);
  const next = jobs.next();
  await server.kill();
  await within(jobs.return(), "the end of the worker");
  assert.deepEqual(await next, { done: true, value: undefined });
  assert(job.signal.aborted);
});

testOnNats(
  "a dead job survives a restart of the server, and an operator elsewhere retries it",
  STREAM,
  async (bus, server) => {
    await using jobs = bus.work("g", ["image.*", "text"]);
    await jobs.ready;
    const { id } = await bus.publish("image.a", "x");
    await (await take(jobs)).fail("no such format");
    await server.kill();
    await server.restart();
    await using operator = new NatsBus(server.url(), STREAM);
    const [group] = await operator.groups?.list() ?? [];
    assert.deepEqual([group.filters, group.jobs, group.done], [
      ["image.*", "text"],
      { waiting: 0, running: 0, retrying: 0, dead: 1 },
      0,
    ]);
    const [dead] = await operator.groups?.jobs("g", ["dead"]) ?? [];
    assert.deepEqual([dead.id, dead.topic, dead.reason, dead.failures], [id, "image.a", "no such format", 1]);
    assert.equal(await operator.groups?.retry("g", [id]), 1);
    const again = await take(jobs);
    assert.deepEqual([again.id, again.attempt], [id, 1]);
    await again.ack();
    assert.deepEqual(await operator.groups?.jobs("g"), []);
  },
);

testOnNats("a dead job is deleted when the stream removes its event", STREAM, async (bus, server) => {
  await using jobs = bus.work("g");
  await bus.publish("a", "x");
  await (await take(jobs)).fail("never");
  assert.equal((await bus.groups?.jobs("g"))?.length, 1);
  await server.administer(({ streams }) => streams.purge("EVENTS"));
  assert.deepEqual(await bus.groups?.jobs("g"), []);
  assert.equal(await bus.groups?.retry("g"), 0);
});

testOnNats("a job waits for its next attempt, unless an operator retries it at once", STREAM, async (bus) => {
  await using jobs = bus.work("g");
  await bus.publish("a", "x");
  const first = await take(jobs);
  await first.retry({ delayMs: 3_600_000, reason: "later" });
  const [retrying] = await bus.groups?.jobs("g") ?? [];
  assert.deepEqual([retrying.state, retrying.failures, retrying.reason], ["retrying", 1, "later"]);
  assert(Math.abs(Date.parse(retrying.due ?? "") - Date.now() - 3_600_000) < 600_000);
  assert.equal(await bus.groups?.retry("g"), 0);
  assert.equal(await bus.groups?.retry("g", [first.id]), 1);
  assert.equal((await take(jobs)).attempt, 1);
});

testOnNats("an operator sees which worker has which job", STREAM, async (bus, server) => {
  await using jobs = bus.work("g", "a", { worker: "left" });
  await using idle = bus.work("g", "a", { worker: "right" });
  await idle.ready;
  for (const payload of ["1", "2", "3"]) await bus.publish("a", payload);
  const first = await take(jobs);
  await using operator = new NatsBus(server.url(), STREAM);
  const seen = await operator.groups?.jobs("g");
  assert.deepEqual(seen?.map(({ state, worker }) => [state, worker]), [
    ["running", "left"],
    ["waiting", undefined],
    ["waiting", undefined],
  ]);
  const [{ workers, jobs: counts, oldest }] = await operator.groups?.list() ?? [];
  assert.deepEqual([workers, counts, oldest], [2, { waiting: 2, running: 1, retrying: 0, dead: 0 }, first.time]);
  await assert.rejects(operator.groups?.delete("g") ?? Promise.resolve(), /it has 2 workers; stop them first/);
  await Promise.all([jobs.return(), idle.return()]);
  await operator.groups?.delete("g");
  assert.deepEqual(await operator.groups?.list(), []);
  await assert.rejects(operator.groups?.jobs("g") ?? Promise.resolve(), /there is no work group "g"/);
});

testOnNats("a worker receives only jobs that its filters match", STREAM, async (bus) => {
  await using jobs = bus.work("g", ["job:*", "text.>"]);
  await jobs.ready;
  for (const topic of ["job:1", "job", "other", "text.a.b", "job:2"]) await bus.publish(topic, topic);
  const got = await Promise.all([take(jobs), take(jobs), take(jobs)]);
  assert.deepEqual(got.map(({ topic }) => topic).sort(), ["job:1", "job:2", "text.a.b"]);
});

testOnNats("a new group begins with stored events, or with those published from now on", STREAM, async (bus) => {
  await bus.publish("a", "old");
  await using late = bus.work("late", ">", { from: "now" });
  await late.ready;
  await using early = bus.work("early");
  await bus.publish("a", "new");
  assert.deepEqual([(await take(late)).text(), (await take(early)).text()], ["new", "old"]);
});

testOnNats("a worker ends with an error when its group is deleted", STREAM, async (bus, server) => {
  await using jobs = bus.work("g");
  await jobs.ready;
  const next = jobs.next();
  await server.administer(({ consumers }) => consumers.delete("EVENTS", "work-g"));
  await assert.rejects(within(next, "the error"), /the work group g was deleted/);
});

testOnNats("work groups in the order of topics are refused", STREAM, (bus) => {
  assert.throws(
    () => bus.work("g", ">", { order: "topic" }),
    /JetStream hands the events of one topic to several workers/,
  );
  return Promise.resolve();
});

testOnNats("a limit of concurrent jobs is refused", STREAM, (bus) => {
  assert.throws(() => bus.work("g", ">", { limit: 2 }), /max_ack_pending also counts retrying and dead jobs/);
  return Promise.resolve();
});

testOnNats("an operator cannot cancel a job that is running, or that no worker has tried", STREAM, async (bus) => {
  await using jobs = bus.work("g");
  const published = [await bus.publish("a", "1"), await bus.publish("a", "2")];
  await take(jobs);
  for (const { id } of published) {
    await assert.rejects(
      async () => await bus.groups?.cancel("g", [id]),
      /NATS cancels a job only between two attempts/,
    );
  }
});

testOnNats("an operator cannot restart a running job", STREAM, async (bus) => {
  await using jobs = bus.work("g");
  await bus.publish("a", "");
  const { id } = await take(jobs);
  await assert.rejects(async () => await bus.groups?.retry("g", [id]), {
    code: "unsupported",
    message: /kill its worker/,
  });
  assert.equal(await bus.groups?.retry("g", [id], { restart: false }), 0);
});

testOnNats("a retry fails for a job whose event was removed", STREAM, async (bus, server) => {
  await using jobs = bus.work("g");
  const { id } = await bus.publish("a", "1");
  for (const payload of "23") await bus.publish("a", payload);
  for (let count = 0; count < 3; count++) await (await take(jobs)).fail();
  for (const sequence of [1, 3]) await server.administer(({ streams }) => streams.deleteMessage("EVENTS", sequence));
  await assert.rejects(async () => await bus.groups?.retry("g", [id]), /the event was removed/);
  await assert.rejects(async () => await bus.groups?.retry("g"), /\(retried: 1\): the event was removed/);
  assert.equal((await take(jobs)).text(), "2");
});

testOnNats("an operator pauses a group if the server can do that", STREAM, async (bus, server) => {
  await using jobs = bus.work("g");
  await jobs.ready;
  const nats = await server.connect();
  const isOld = /^2\.(\d|10)\./.test(nats.info?.version ?? "");
  await nats.close();
  if (isOld) return await assert.rejects(async () => await bus.groups?.pause("g"), /use NATS 2\.11 or later/);
  await bus.groups?.pause("g");
  const next = take(jobs);
  await bus.publish("a", "x");
  // The server acknowledges an event before its consumers count it.
  await until("the count of the job", async () => (await bus.groups?.list())?.[0].jobs.waiting === 1);
  const [{ paused, jobs: { waiting } }] = await bus.groups?.list() ?? [];
  assert.deepEqual([paused, waiting], [true, 1]);
  await bus.groups?.resume("g");
  assert.equal((await next).text(), "x");
});

testOnNats("a request on another connection is answered", STREAM, async (bus, server) => {
  await using other = new NatsBus(server.url(), STREAM);
  await using questions = other.subscribe("double");
  await questions.ready;
  const answering = (async () => {
    for (let i = 0; i < 2; i++) {
      const { value } = await questions.next();
      assert(value !== undefined);
      await reply(other, value, `${2 * Number(value.text())}`, value.text() === "x" ? "not a number" : undefined);
    }
  })();
  const answer = await bus.request("double", "21", { headers: { "content-type": "text/plain" } });
  assert.equal(answer.text(), "42");
  await assert.rejects(bus.request("double", "x"), /the request "double" failed: not a number/);
  await answering;
});

Deno.test("a worker reports more jobs than fit in one message, and still publishes", async () => {
  await using server = await NatsServer.start({ jetStream: true, config: "max_payload: 20000\n" });
  await using bus = new NatsBus(server.url(), STREAM);
  await using operator = new NatsBus(server.url(), STREAM);
  await using jobs = bus.work("g", "n");
  await Promise.all(Array.from({ length: 500 }, () => bus.publish("n", "")));
  await Promise.all(Array.from({ length: 500 }, () => take(jobs)));
  const running = await operator.groups?.jobs("g", ["running"]) ?? [];
  assert.equal(new Set(running.map(({ id }) => id)).size, 500);
  const [{ workers, jobs: { running: count } }] = await operator.groups?.list() ?? [];
  assert.deepEqual([workers, count], [1, 500]);
  await within(bus.publish("n", ""), "an acknowledgement", 15_000);
});

Deno.test("a job is delivered again although another program has written over its record", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  await using jobs = bus.work("g", "n");
  await bus.publish("n", "1");
  const job = await take(jobs);
  await job.retry({ delayMs: 500 });
  const other = await server.connect();
  other.publish("_ollie.work.EVENTS.g.1", "not JSON");
  await other.flush();
  await other.close();
  const again = await take(jobs);
  assert.equal(again.id, job.id);
  await again.ack();
  assert.deepEqual(await bus.groups?.jobs("g"), []);
});

testOnNats("a job is redelivered after a release, and after an operator's retry", STREAM, async (bus) => {
  await bus.publish("a", "x");
  await using jobs = bus.work("g");
  const first = await take(jobs);
  await first.release();
  const released = await take(jobs);
  await released.fail();
  await bus.groups?.retry("g");
  const seen = [first, released, await take(jobs)].map(({ attempt, isRedelivered }) => [attempt, isRedelivered]);
  assert.deepEqual(seen, [[1, false], [1, true], [1, true]]);
});
