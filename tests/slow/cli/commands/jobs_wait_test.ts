/** `ollie jobs wait`, and the selection of jobs with `-e`. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import {
  checkDiscardedJobs,
  checkFilteredWait,
  checkGroupWait,
  checkJobFilters,
  runAction,
} from "../../../cli/commands/jobs_wait.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const KINDS = ["a directory", "SQLite", "a hub"] as const;

function testEachBus(name: string, check: (address: string) => Promise<void>): void {
  for (const kind of KINDS) {
    Deno.test(`${name}, on ${kind}`, async () => {
      using directory = temporaryDirectory();
      if (kind === "a directory") return await check(directory.path);
      if (kind === "SQLite") return await check(`sqlite:${directory.path}/bus.db`);
      await using bus = new SqliteBus(`${directory.path}/bus.db`);
      await using hub = await serveHub(bus, { port: 0 });
      await check(hub.url.replace("http", "ws"));
    });
  }
}

testEachBus("ollie jobs wait reports whether all jobs of a group have succeeded", checkGroupWait);
testEachBus("ollie jobs -e narrows the jobs of an action", checkJobFilters);
testEachBus("ollie jobs wait -e ends with its own jobs", checkFilteredWait);

testEachBus("ollie jobs wait -e knows how the jobs have ended that have left the history", async (address) => {
  await using bus = await openRawBus(address);
  await using jobs = await awaitReady(bus.work("g", "run.*", { history: 0 }));
  await bus.publish("run.1", "");
  await (await takeJob(jobs)).ack();
  await jobs.return();
  await runAction("cancel", address, (await bus.publish("run.2", "")).id);
  assert.equal((await runAction("wait", address, "-e", "run.1")).code, 0);
  assert.match((await runAction("wait", address, "-e", "run.*")).stderr, /is cancelled\n$/);
});

Deno.test("a publisher's token waits for and shows its own job, without the worker's texts", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("ann-t0ken ann pub=row\n") });
  const address = hub.url.replace("http://", "ws://:ann-t0ken@");
  await using ann = await openRawBus(address);
  const [own, other] = [await ann.publish("row", ""), await bus.publish("row", "")];
  await using jobs = await awaitReady(bus.work("g", "row"));
  assert.equal((await runAction("wait", address, "-W", "50ms", own.id)).code, 124);
  await (await takeJob(jobs)).perform({ type: "done", result: '"a secret"' });
  assert.equal((await runAction("wait", address, own.id)).code, 0);
  const { code, stdout } = await runAction("show", address, own.id);
  assert(code === 0 && /state +done\n/.test(stdout) && !stdout.includes("secret"), stdout);
  assert.match((await runAction("wait", address, other.id)).stderr, /may not/);
});

testEachBus("ollie jobs wait reports only on the jobs whose ids it has", async (address) => {
  await using bus = await openRawBus(address);
  await (await awaitReady(bus.work("g", "row"))).return();
  const ids = [];
  for (let number = 0; number < 4; number++) ids.push((await bus.publish("row", "")).id);
  const [good, bad, cancelled] = ids;
  assert.equal((await runAction("wait", address, "-W", "50ms", good)).code, 124);
  const waiting = runAction("wait", address, good);
  await using jobs = bus.work("g", "row");
  await (await takeJob(jobs)).ack();
  assert.deepEqual(await waiting, { code: 0, stdout: "", stderr: "" });
  await (await takeJob(jobs)).fail("no such customer");
  await runAction("cancel", address, cancelled);
  assert.deepEqual(await runAction("wait", address, bad, good, cancelled), {
    code: 1,
    stdout: "",
    stderr: `ollie jobs: the job ${bad} is dead: no such customer\nollie jobs: the job ${cancelled} is cancelled\n`,
  });
});

testEachBus("ollie jobs wait fails for discarded jobs that have left the history", async (address) => {
  await checkDiscardedJobs(address, { history: 0 });
});

testEachBus("ollie jobs wait knows how a job has ended that has left the history", async (address) => {
  await using bus = await openRawBus(address);
  await using jobs = await awaitReady(bus.work("g", "row", { history: 0 }));
  const done = await bus.publish("row", "");
  await (await takeJob(jobs)).ack();
  await jobs.return();
  const cancelled = await bus.publish("row", "");
  await runAction("cancel", address, cancelled.id);
  assert.deepEqual(await runAction("wait", address, done.id), { code: 0, stdout: "", stderr: "" });
  assert.match((await runAction("logs", address, done.id)).stderr, /cannot print the output/);
  assert.deepEqual(await runAction("wait", address, done.id, cancelled.id), {
    code: 1,
    stdout: "",
    stderr: `ollie jobs: the job ${cancelled.id} is cancelled\n`,
  });
});

testEachBus("ollie jobs wait fails for an id that no worker of the group has finished", async (address) => {
  await using bus = await openRawBus(address);
  const early = await bus.publish("row", "");
  await (await awaitReady(bus.work("g", "row", { from: "now" }))).return();
  const [other, dropped] = [await bus.publish("other", ""), await bus.publish("row", "")];
  await runAction("drop", address, dropped.id);
  await using jobs = bus.work("g", "row");
  await bus.publish("row", "");
  await (await takeJob(jobs)).ack();
  for (const id of [early.id, other.id, dropped.id, "typo"]) {
    const { code, stderr } = await runAction("wait", address, id);
    assert.equal(code, 1);
    assert.match(stderr, /never had/);
  }
  const delayed = await bus.publish("row", "", { due: "2099-01-01T00:00:00Z" });
  assert.match((await runAction("wait", address, delayed.id)).stderr, /delayed/);
});

Deno.test("ollie jobs wait succeeds for the first of more jobs than the default history holds", async () => {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus.db`;
  await using bus = await openRawBus(address);
  const [first] = await Promise.all(Array.from({ length: 1500 }, () => bus.publish("row", "")));
  await using jobs = bus.work("g", "row", { sync: false });
  for (let count = 0; count < 1500; count++) await (await takeJob(jobs)).ack();
  assert.equal((await runAction("wait", address, first.id)).code, 0);
});

Deno.test("ollie jobs wait fails for a cancelled job that replaced ones have pushed out of the history", async () => {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus.db`;
  await using bus = await openRawBus(address);
  await (await awaitReady(bus.work("g", "page", { coalesce: true }))).return();
  await runAction("cancel", address, (await bus.publish("page", "")).id);
  const [replaced] = await Promise.all(Array.from({ length: 1500 }, () => bus.publish("page", "")));
  await using jobs = bus.work("g", "page");
  await (await takeJob(jobs)).ack();
  assert.equal((await runAction("wait", address)).code, 1);
  assert.equal((await runAction("wait", address, replaced.id)).code, 0);
  await runAction("drop", address);
  assert.equal((await runAction("wait", address)).code, 0);
});

Deno.test("ollie jobs wait fails for a cancelled job until it is dropped", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(directory.path);
  await using jobs = await awaitReady(bus.work("g", "row"));
  const { id } = await bus.publish("row", "");
  await (await takeJob(jobs)).retry({ delayMs: 3_600_000, reason: "replaced by a new API" });
  await runAction("cancel", directory.path, id);
  assert.equal((await runAction("wait", directory.path)).code, 1);
  await runAction("drop", directory.path, "--state", "cancelled");
  assert.equal((await runAction("wait", directory.path)).code, 0);
});

Deno.test("ollie jobs wait takes the result of the job that has replaced another", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(directory.path);
  const { id } = await bus.publish("page", "old");
  await bus.publish("page", "new");
  await using jobs = bus.work("g", "page", { coalesce: true });
  const job = await takeJob(jobs);
  assert.equal((await runAction("wait", directory.path, "-W", "50ms", id)).code, 124);
  await job.ack();
  assert.equal((await runAction("wait", directory.path, id)).code, 0);
  assert.equal((await runAction("wait", directory.path)).code, 0);
});

Deno.test("ollie jobs wait fails for a cancelled job whose last failure reads like a replacement", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(directory.path);
  await using jobs = await awaitReady(bus.work("g", "page", { coalesce: true }));
  const done = await bus.publish("page", "");
  await (await takeJob(jobs)).ack();
  const { id } = await bus.publish("page", "");
  await (await takeJob(jobs)).retry({ delayMs: 3_600_000, reason: `replaced by ${done.id}` });
  await runAction("cancel", directory.path, id);
  assert.equal((await runAction("wait", directory.path, id)).code, 1);
  assert.equal((await runAction("wait", directory.path)).code, 1);
});

Deno.test("ollie jobs wait outlasts an outage of the hub", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  await using jobs = await awaitReady(bus.work("g", "row"));
  await bus.publish("row", "");
  const stopped = await serveHub(bus, { port: 0 });
  await stopped[Symbol.asyncDispose]();
  assert.equal((await runAction("wait", stopped.url, "-W", "50ms")).code, 124);
  await using waiting = new Running([...OLLIE, "jobs", "wait", stopped.url]);
  while (!/; trying again$/.test(await waiting.stderr.next() ?? assert.fail("the wait has ended")));
  await using _hub = await serveHub(bus, { port: Number(new URL(stopped.url).port) });
  await (await takeJob(jobs)).ack();
  assert.equal((await waiting.status).code, 0);
});

Deno.test("ollie jobs refuses an option that its action would ignore", async () => {
  for (
    const [action, ...args] of [
      ["wait", "-e", "a", "ID"],
      ["wait", "--state", "dead"],
      ["show", "-e", "a"],
      ["delete", "-e", "a"],
      ["drop", "-e", "a", "ID"],
      ["list", "-W", "1s"],
      ["remove-filter", "-e", "a", "-e", "b"],
    ]
  ) assert.equal((await runAction(action, "/no/bus", ...args)).code, 2, `${action} ${args}`);
});
