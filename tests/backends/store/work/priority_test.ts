/** Priorities: each way to set one, and backlogs of many pages. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { EventTable } from "../../../../lib/backends/store/event_table.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import { PRIORITY_HEADER } from "../../../../lib/core/event/headers.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { MemoryBus, SqliteBus } from "../../../../lib/backends/mod.ts";
import { ServedDirectory } from "../../../servers/hub/served_directory.ts";
import { ollie } from "../../../support/ollie.ts";
import { randomNumbers } from "../../../support/random.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("each interface sets a priority, which the header priority does not", async () => {
  await using served = await ServedDirectory.start();
  await using spoke = new Spoke(served.url.replace("http", "ws"));
  const { bus } = served;
  const post = async (path: string, body = "", headers = {}) => {
    const response = await fetch(served.url + path, { method: "POST", body, headers });
    await response.body?.cancel();
    return response.status;
  };
  const ndjson = { "content-type": "application/x-ndjson" };
  await ollie(["pub", "--priority", "-1", "-d", "", served.path, "flag"]);
  await post("/pub/plain", "", { priority: "9", "ollie-header-priority": "9" });
  await post("/pub/query?priority=1");
  await post("/pub?priority=2", '{"topic":"batch","payload":1}\n{"topic":"line","payload":1,"priority":3}', ndjson);
  await ollie(["pub", "--json", served.path], { stdin: '{"topic":"json","payload":1,"priority":4}' });
  await spoke.publish("spoke", 1, { priority: 5 });

  assert.equal(await post("/pub/a?priority=101"), 400);
  assert.equal(await post("/pub", '{"topic":"a","payload":1,"priority":0.5}', ndjson), 400);
  assert.match(
    (await ollie(["pub", "--priority", "high", "-d", "", served.path])).stderr,
    /--priority takes an integer/,
  );

  await using jobs = bus.work("g");
  await jobs.ready;
  assert.match((await ollie(["jobs", "show", "--state", "waiting", "-g", "g", served.path])).stdout, /^priority +-1$/m);
  for (const topic of ["spoke", "json", "line", "batch", "query", "plain", "flag"]) {
    assert.equal((await takeJob(jobs)).topic, topic);
  }
});

for (const priority of [0, -1]) {
  Deno.test(`one claim takes the highest priorities from behind 9,000 jobs of priority ${priority}`, async () => {
    await using bus = new MemoryBus();
    await using jobs = bus.work("g");
    await jobs.ready;
    await bus.publish("first", "");
    await takeJob(jobs);
    for (let at = 0; at < 9000; at++) await bus.publish("bulk", `${at}`, { priority });
    await bus.publish("urgent", "last", { priority: priority + 1 });
    const taken = await Promise.all([takeJob(jobs), takeJob(jobs), takeJob(jobs)]);
    assert.deepEqual(taken.map((job) => job.text()), ["last", "0", "1"]);
  });
}

function publishMany(bus: MemoryBus, length: number, toTopic: (number: number) => string, priority = 0) {
  return Promise.all(Array.from({ length }, (_, number) => bus.publish(toTopic(number), "", { priority })));
}

Deno.test("urgent lanes overtake a backlog, also when one of them has many pages", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g", ">", { order: "topic" });
  await publishMany(bus, 300, (id) => `bulk:${id}`);
  await publishMany(bus, 2600, () => "long", 3);
  await bus.publish("short", "", { priority: 1 });
  let running = await takeJob(jobs);
  // The search for this job takes more steps than one claim has.
  assert.equal((await takeJob(jobs)).topic, "short");
  assert.equal((await takeJob(jobs)).topic, "bulk:0");
  for (let count = 0; count < 520; count++) {
    await running.ack();
    running = await takeJob(jobs);
    assert.equal(running.topic, "long");
  }
});

Deno.test("a busy lane keeps its urgency while another group works through the same lane", async () => {
  // The rest of the lane takes one page, or two.
  for (const length of [1, 300]) {
    await using bus = new MemoryBus();
    await using jobs = await awaitReady(bus.work("g", ">", { order: "topic" }));
    await using twin = await awaitReady(bus.work("twin", ">", { order: "topic" }));
    await bus.publish("lane", "", { priority: 1 });
    await publishMany(bus, 300, (id) => `bulk:${id}`);
    await publishMany(bus, length, () => "lane", 1);
    const [first] = [await takeJob(jobs), await takeJob(jobs)];
    for (let count = 0; count <= length; count++) await (await takeJob(twin)).ack();
    await bus.publish("late", "", { priority: 2 });
    await Promise.all(Array.from({ length: 301 }, () => takeJob(twin)));
    await bus.work("twin", ">", { order: "none" }).ready;
    await first.ack();
    for (const topic of ["late", "lane"]) assert.equal((await takeJob(jobs)).topic, topic);
  }
});

Deno.test("a busy lane keeps its urgency when a search finds a less urgent event in it", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g", ">", { order: "topic" });
  await bus.publish("lane", "", { priority: 4 });
  await bus.publish("other", "", { priority: 3 });
  await publishMany(bus, 300, (id) => `bulk:${id}`);
  for (const priority of [5, 1]) await bus.publish("lane", `${priority}`, { priority });
  const [first, other] = [await takeJob(jobs), await takeJob(jobs), await takeJob(jobs)];
  await other.fail();
  await bus.groups.retry("g");
  await first.ack();
  assert.equal((await takeJob(jobs)).text(), "5");
});

Deno.test("a backlog with 201 priorities runs in their order, and the searches read few events twice", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  const random = randomNumbers(1);
  const priorities = Array.from({ length: 1500 }, () => random(201) - 100);
  await Promise.all(priorities.flatMap((priority, at) => {
    return [at % 3 === 0 ? "other" : [], "a"].flat().map((topic) =>
      bus.publish(topic, `${priority}`, { headers: { [PRIORITY_HEADER]: `${priority}` } })
    );
  }));
  const { mock: reads } = mock.method(EventTable.prototype, "readByPriority");
  using _spy = { [Symbol.dispose]: () => reads.restore() };
  await using jobs = bus.work("g", "a");
  const taken: number[] = [];
  while (taken.length < priorities.length) {
    const batch = await Promise.all(Array.from({ length: 50 }, () => takeJob(jobs)));
    taken.push(...batch.map((job) => Number(job.text())));
    await Promise.all(batch.map((job) => job.ack()));
  }
  assert.deepEqual(taken, priorities.toSorted((a, b) => b - a));
  const rowCount = reads.calls.flatMap(({ result }) => result?.rows ?? []).length;
  assert.ok(rowCount < 1.2 * priorities.length, `${rowCount} events were read`);
});
