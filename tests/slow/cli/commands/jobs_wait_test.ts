/** `ollie jobs wait`, and the selection of jobs with `-e`. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { checkGroupWait, checkJobFilters, runAction } from "../../../cli/commands/jobs_wait.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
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

testEachBus("ollie jobs wait fails for an id that is forgotten, mistyped or delayed", async (address) => {
  await using bus = await openRawBus(address);
  await using jobs = await awaitReady(bus.work("g", "row", { history: 0 }));
  const forgotten = await bus.publish("row", "");
  await (await takeJob(jobs)).ack();
  const delayed = await bus.publish("row", "", { due: "2099-01-01T00:00:00Z" });
  for (const [id, reason] of [[forgotten.id, /forgotten/], ["typo", /never had/], [delayed.id, /delayed/]] as const) {
    const { code, stderr } = await runAction("wait", address, id);
    assert.equal(code, 1);
    assert.match(stderr, reason);
  }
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

Deno.test("ollie jobs wait remembers a success that leaves the history during the wait", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  await using hub = await serveHub(bus, { port: 0 });
  await using jobs = await awaitReady(bus.work("g", "row", { history: 1 }));
  const ids = [(await bus.publish("row", "slow")).id, (await bus.publish("row", "fast")).id];
  const slow = await takeJob(jobs);
  await (await takeJob(jobs)).ack();
  const findJob = bus.groups.job.bind(bus.groups);
  let hasPolled = false;
  using _spy = replaceMethod(bus.groups, "job", (group: string, id: string) => {
    hasPolled = true;
    return findJob(group, id);
  });
  const waiting = runAction("wait", hub.url, ...ids);
  await until("the first poll", () => hasPolled);
  await slow.ack();
  assert.deepEqual(await waiting, { code: 0, stdout: "", stderr: "" });
  assert.equal(await findJob("g", ids[1]), undefined);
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
      ["wait", "-e", "a"],
      ["wait", "--state", "dead"],
      ["show", "-e", "a"],
      ["delete", "-e", "a"],
      ["drop", "-e", "a", "ID"],
      ["list", "-W", "1s"],
      ["remove-filter", "-e", "a", "-e", "b"],
    ]
  ) assert.equal((await runAction(action, "/no/bus", ...args)).code, 2, `${action} ${args}`);
});
