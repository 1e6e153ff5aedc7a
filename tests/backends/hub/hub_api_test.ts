/** A hub's client changes dead jobs and lists schedules, with the same result as on the hub's store. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { DirectoryBus, HubBus, MemoryBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { PartialRetryError } from "../../../lib/core/work/rules.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { pruneDatabase } from "../../support/prune.ts";
import { awaitReady, takeJob } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Serves a group with a dead job for each topic, to a client that may not read the topic `hidden`. */
async function serveDeadJobs(topics: readonly string[]) {
  await using stack = new AsyncDisposableStack();
  const path = `${stack.use(temporaryDirectory()).path}/bus`;
  const bus = stack.use(new SqliteBus(path, { sync: false }));
  const ids = (await Promise.all(topics.map((topic) => bus.publish(topic, "")))).map(({ id }) => id);
  await using jobs = await awaitReady(bus.work("g", ">", { sync: false }));
  await Promise.all(topics.map(async () => (await takeJob(jobs)).fail()));
  const hub = stack.use(await serveHub(bus, { port: 0, tokens: await Tokens.parse("1 ann sub=mail.* work=g") }));
  const { groups } = stack.use(new HubBus(hub.url.replace("http://", "ws://:1@")));
  return Object.assign(stack.move(), { path, bus, ids, groups });
}

for (const action of ["retry", "drop"] as const) {
  Deno.test(`${action} changes all dead jobs that a client may read, a thousand in each request`, async () => {
    await using served = await serveDeadJobs(["hidden", ...Array(1001).fill("mail.new")]);
    const { mock: changes } = mock.method(served.bus.groups, action);
    assert.equal(await served.groups[action]("g"), 1001);
    // A drop ends with a request that clears the discarded jobs.
    const sizes = action === "drop" ? [1000, 1, 0] : [1000, 1];
    assert.deepEqual(changes.calls.map(({ arguments: [, ids] }) => ids?.length), sizes);
    assert.deepEqual((await served.bus.groups.jobs("g", ["dead"])).map(({ topic }) => topic), ["hidden"]);
  });

  Deno.test(`${action} of all dead jobs skips a job that another operator has changed since the list`, async () => {
    await using served = await serveDeadJobs(["mail.new", "mail.new"]);
    const { groups } = served.bus;
    const listJobs = groups.jobs.bind(groups);
    using _ = replaceMethod(groups, "jobs", async (...parameters) => {
      const jobs = await listJobs(...parameters);
      await groups.retry("g", [served.ids[0]]);
      await groups.cancel("g", [served.ids[0]]);
      return jobs;
    });
    assert.equal(await served.groups[action]("g"), 1);
    assert.equal((await groups.job("g", served.ids[0]))?.state, "cancelled");
  });
}

Deno.test("a retry goes on after batches with removed events, and reports the counts of all", async () => {
  const topics = Array.from({ length: 2001 }, (_, index) => [0, 1, 1500].includes(index) ? "mail.lost" : "mail.new");
  await using served = await serveDeadJobs(topics);
  await pruneDatabase(served.path, { rules: [{ filter: "mail.lost", keep: 0 }], force: true });
  await assert.rejects(served.groups.retry("g"), {
    code: "conflict",
    message: /^cannot retry 3 of the jobs of the group g \(retried: 1998\): the event was removed/,
  });
  assert.equal((await served.bus.groups.jobs("g", ["dead"])).length, 3);
});

Deno.test("a retry adds up the counts of its batches, however the hub words its error", async () => {
  await using served = await serveDeadJobs([]);
  using _ = replaceMethod(served.bus.groups, "retry", () => Promise.reject(new PartialRetryError("no", 7, "a & b…")));
  await assert.rejects(served.groups.retry("g", Array(1001).fill("id")), {
    code: "conflict",
    message: "cannot retry 987 of the jobs of the group g (retried: 14): a & b…",
    retriedCount: 14,
  });
});

Deno.test("a retry of all dead jobs includes those whose ids do not fit in a line", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  const { id } = await bus.publish("mail", "");
  for (const ending of [" ", "\nx"]) Deno.writeTextFileSync(`${directory.path}/events/${id}${ending}`, "");
  const jobs = bus.work("g");
  for (let count = 0; count < 3; count++) await (await takeJob(jobs)).fail();
  await jobs.return();
  await using hub = await serveHub(bus, { port: 0 });
  await using client = new HubBus(hub.url.replace("http", "ws"));
  assert.equal(await client.groups.retry("g"), 3);
});

Deno.test("a client lists only the schedules of the author that it names", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  await using client = new HubBus(hub.url);
  for (const name of ["ann", "bob"]) {
    await bus.publish(name, "", { due: "2999-01-01", headers: { "published-by": name } });
  }
  assert.deepEqual((await client.later.list({ author: "ann" })).map(({ topic }) => topic), ["ann"]);
});
