/** Coalescing: which job of a topic runs, in whose turn, and which other settings a group refuses beside it. */
import assert from "node:assert/strict";
import { type Jobs, MemoryBus, type RawBus, wrapBus } from "../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import { ServedDirectory } from "../../../servers/hub/served_directory.ts";
import { ollie, succeed } from "../../../support/ollie.ts";

const HOUR_MS = 3_600_000;

function startCoalescing(bus: RawBus): Promise<Jobs> {
  return awaitReady(bus.work("g", ">", { coalesce: true }));
}

/** Acknowledges all jobs that may run now, and returns their texts. A job of the lowest priority marks their end. */
async function runJobs(bus: RawBus, jobs: Jobs): Promise<string[]> {
  await bus.publish("end", "", { priority: -100 });
  const texts: string[] = [];
  for (;;) {
    const job = await takeJob(jobs);
    await job.ack();
    if (job.topic === "end") return texts;
    texts.push(job.text());
  }
}

function publishNumbers(bus: RawBus, length: number, toTopic: (number: number) => string) {
  return Promise.all(Array.from({ length }, (_, number) => bus.publish(toTopic(number), `${number}`)));
}

Deno.test("a backlog of several pages runs one job for each topic, and each replaced job names it", async () => {
  await using bus = new MemoryBus();
  await using jobs = await startCoalescing(bus);
  // The pages that earlier jobs have read do not count against the bound of the next one.
  for (let count = 0; count < 40; count++) await runJobs(bus, jobs);
  const published = await publishNumbers(bus, 900, (number) => `doc:${number % 2}`);
  assert.deepEqual(await runJobs(bus, jobs), ["898", "899"]);
  const replaced = await bus.groups.jobs("g", ["cancelled"]);
  const expected = published.slice(0, -2).map((_, number) => `replaced by ${published[898 + number % 2].id}`);
  assert.deepEqual(replaced.map(({ reason }) => reason), expected);
});

Deno.test("a group replaces a job only by one of its own", async () => {
  for (const last of ["third", "fourth"]) {
    await using bus = new MemoryBus();
    await using jobs = await startCoalescing(bus);
    await using twin = await awaitReady(bus.work("twin", ">", { order: "topic" }));
    await bus.publish("doc:a", "first");
    await publishNumbers(bus, 300, () => "bulk");
    for (const text of ["second", "third"]) await bus.publish("doc:a", text);
    await bus.publish("urgent", "", { priority: 1 });
    // The twin reads one page only. So the topic's newest job is the twin's, with the oldest event.
    for (const worker of [jobs, twin]) await takeJob(worker);
    if (last !== "third") await bus.publish("doc:a", last);
    assert.deepEqual(await runJobs(bus, jobs), [last, "299"]);
    assert.deepEqual(await bus.groups.jobs("twin", ["cancelled"]), []);
  }
});

Deno.test("edits during a run wait for its end, and cause one more run", async () => {
  await using bus = new MemoryBus();
  await using jobs = await startCoalescing(bus);
  await bus.publish("doc:a", "first");
  const running = await takeJob(jobs);
  await publishNumbers(bus, 3, () => "doc:a");
  assert.deepEqual(await runJobs(bus, jobs), []);
  await running.ack();
  assert.deepEqual(await runJobs(bus, jobs), ["2"]);
});

Deno.test("a topic gets a turn while its events arrive faster than they are replaced", async () => {
  await using bus = new MemoryBus();
  await using jobs = await startCoalescing(bus);
  await publishNumbers(bus, 1000, () => "doc:a");
  let hasBegun = false;
  jobs.next().then(() => hasBegun = true);
  for (let round = 0; round < 120 && !hasBegun; round++) {
    await publishNumbers(bus, 300, () => "doc:a");
    // This change shares its commit with one claim, which reads one page at most.
    await bus.groups.resume("g");
  }
  assert(hasBegun);
});

Deno.test("an edit runs in the place of a retry, once that is due", async () => {
  await using bus = new MemoryBus();
  await using jobs = await startCoalescing(bus);
  const { id } = await bus.publish("doc:a", "1");
  await (await takeJob(jobs)).retry({ delayMs: HOUR_MS });
  await bus.publish("doc:a", "2", { priority: 1 });
  assert.deepEqual(await runJobs(bus, jobs), []);
  await bus.groups.retry("g", [id]);
  assert.deepEqual(await runJobs(bus, jobs), ["2"]);
});

Deno.test("an edit runs if the later one is cancelled or has expired", async () => {
  await using bus = new MemoryBus();
  await using jobs = await startCoalescing(bus);
  await bus.publish("doc:a", "1");
  await bus.publish("doc:a", "2", { ttlMs: 1 });
  const { id } = await bus.publish("doc:a", "3");
  await bus.groups.cancel("g", [id]);
  while ((await bus.groups.list())[0].expired === 0) await new Promise(setImmediate);
  assert.deepEqual(await runJobs(bus, jobs), ["1"]);
});

Deno.test("the last edit runs if an operator has cancelled and retried it", async () => {
  await using bus = new MemoryBus();
  await using jobs = await startCoalescing(bus);
  for (const text of ["1", "2"]) await bus.publish("doc:a", text);
  const { id } = await bus.publish("doc:a", "last");
  await bus.publish("doc:a", "request", { headers: { "reply-to": "reply.x" } });
  await bus.groups.cancel("g", [id]);
  await bus.groups.retry("g", [id]);
  assert((await runJobs(bus, jobs)).includes("last"));
});

Deno.test("a retried last edit replaces an earlier job, although an edit before it becomes a job later", async () => {
  await using bus = new MemoryBus();
  await using jobs = await startCoalescing(bus);
  await bus.publish("doc:b", "");
  await bus.publish("doc:a", "1");
  await takeJob(jobs);
  await bus.publish("doc:a", "2");
  const { id } = await bus.publish("doc:a", "last");
  await bus.groups.cancel("g", [id]);
  await bus.groups.retry("g", [id]);
  assert.equal((await takeJob(jobs)).text(), "last");
});

Deno.test("a narrower worker finds a turn that an edit has raised to a priority which it has passed", async () => {
  await using bus = new MemoryBus();
  await using _wider = await startCoalescing(bus);
  await using jobs = await awaitReady(bus.work("g", "doc:*"));
  await bus.publish("doc:a", "old");
  for (const topic of ["other", "doc:b"]) await bus.publish(topic, "", { priority: 5 });
  await takeJob(jobs);
  await bus.publish("doc:a", "new", { priority: 5 });
  assert.equal((await takeJob(jobs)).text(), "new");
});

for (const priorities of [[5, -5], [0, 5]]) {
  Deno.test(`the turn of a topic with the priorities ${priorities} comes before an older job`, async () => {
    await using bus = new MemoryBus();
    await using jobs = await startCoalescing(bus);
    await bus.publish("doc:b", "older");
    for (const priority of priorities) await bus.publish("doc:a", `${priority}`, { priority });
    assert.deepEqual(await runJobs(bus, jobs), [`${priorities[1]}`, "older"]);
  });
}

Deno.test("each request runs and replaces no job, also without a time to live", async () => {
  await using bus = new MemoryBus();
  await using jobs = await startCoalescing(bus);
  for (const text of ["0", "1", "request 2", "request 3", "4", "5"]) {
    await bus.publish("doc:a", text, text.startsWith("request") ? { headers: { "reply-to": "reply.x" } } : {});
  }
  assert.deepEqual(await runJobs(bus, jobs), ["1", "request 2", "request 3", "5"]);
});

for (const length of [255, 256, 257, 258, 259]) {
  Deno.test(`the last of ${length} edits before a request runs, wherever a claim stops`, async () => {
    await using bus = new MemoryBus();
    await using jobs = await startCoalescing(bus);
    await publishNumbers(bus, length, () => "doc:a");
    await bus.publish("doc:a", "request", { headers: { "reply-to": "reply.x" } });
    assert.deepEqual(await runJobs(bus, jobs), [`${length - 1}`, "request"]);
  });
}

Deno.test("coalescing is refused with a limit per id, another order, or unordered jobs", async () => {
  await using bus = new MemoryBus();
  const refusals = [
    [{}, { limitPerId: 2 }, /with a limit per id/],
    [{ limitPerId: 2 }, {}, /with a limit per id/],
    [{}, { order: "none" }, /in the order "none"/],
    [{}, { order: "id" }, /in the order "id"/],
    [{ order: "id" }, {}, /in the order "id"/],
  ] as const;
  for (const [index, [stored, requested, message]] of refusals.entries()) {
    await bus.work(`g${index}`, "a", stored).ready;
    const worker = bus.work(`g${index}`, "a", { ...requested, coalesce: true });
    await assert.rejects(worker.ready, { code: "conflict", message });
    await bus.work(`g${index}`, "a", { coalesce: true, order: "topic" }).ready;
  }
  await using jobs = await awaitReady(bus.work("g"));
  await bus.publish("b", "");
  await takeJob(jobs);
  await assert.rejects(startCoalescing(bus), /it has unfinished jobs/);
});

for (const options of [{ coalesce: false }, { order: "none" }] as const) {
  Deno.test(`a worker with ${JSON.stringify(options)} turns coalescing off, and one without options does not`, async () => {
    await using bus = new MemoryBus();
    await (await startCoalescing(bus)).return();
    const drain = async (options = {}) => {
      await publishNumbers(bus, 3, () => "doc:a");
      const texts: string[] = [];
      await using worker = wrapBus(bus).work("g", ">", (job) => texts.push(job.text()), options);
      await worker.drain();
      return texts;
    };
    assert.deepEqual([await drain(), await drain(options)], [["2"], ["0", "1", "2"]]);
    assert(!(await bus.groups.list())[0].coalesce);
  });
}

Deno.test("the command line and HTTP set coalescing, and ollie jobs shows it", async () => {
  await using served = await ServedDirectory.start();
  for (const text of "123") await served.bus.publish("doc:a", text);
  const { stdout } = await ollie(["work", "-g", "cli", "--coalesce", "--drain", served.path, "--", "cat"]);
  assert.equal(stdout, "3");
  assert.match(await succeed("jobs", served.path), /coalescing per topic/);
  const response = await fetch(`${served.url}/work/http?coalesce=yes`, { method: "POST" });
  assert.equal(await response.text(), "3");
});
