/** The rules of `ollie jobs wait` and of `ollie jobs -e`, for a test of any bus. Each check needs an empty one. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import type { RawWorkOptions } from "../../../lib/core/work/work.ts";
import { until } from "../../support/deadline.ts";
import { awaitReady, takeJob } from "../../support/reading.ts";
import { callOllie } from "../../support/shared_process.ts";

/** Runs an action of `ollie jobs` on the group `g`. */
export async function runAction(action: string, address: string, ...args: string[]) {
  const { code, stdout, stderr } = await callOllie(["jobs", action, "-g", "g", address, ...args]);
  return { code, stdout, stderr };
}

/** Checks the status of a wait for a whole group, while its jobs wait, succeed, die and expire. */
export async function checkGroupWait(address: string): Promise<void> {
  await using bus = await openRawBus(address);
  await (await awaitReady(bus.work("g", "row"))).return();
  assert.deepEqual(await runAction("wait", address), { code: 0, stdout: "", stderr: "" });
  assert.match((await callOllie(["jobs", "wait", "-g", "typo", address])).stderr, /typo/);
  for (const text of ["good", "bad"]) await bus.publish("row", text);
  assert.equal((await runAction("wait", address, "-W", "50ms")).code, 124);

  const waiting = runAction("wait", address);
  {
    await using jobs = bus.work("g", "row");
    await (await takeJob(jobs)).ack();
    await (await takeJob(jobs)).fail("no such customer");
  }
  // The second wait begins after the workers have finished.
  for (const { code, stderr } of [await waiting, await runAction("wait", address)]) {
    assert.equal(code, 1);
    assert.match(stderr, /g has jobs that did not succeed \(dead: 1\)/);
  }
  await runAction("drop", address);
  assert.equal((await runAction("wait", address)).code, 0);

  await bus.publish("row", "late", { ttlMs: 1 });
  const { code, stderr } = await runAction("wait", address);
  assert.equal(code, 1);
  assert.match(stderr, /\(cancelled or expired: 1\)/);
}

/** Checks that a cancelled job and an expired one fail the wait for a group without a history, until a drop. */
export async function checkDiscardedJobs(address: string, options: RawWorkOptions = {}): Promise<void> {
  await using bus = await openRawBus(address);
  await using jobs = await awaitReady(bus.work("g", "row", options));
  const expectFailureUntilDrop = async () => {
    assert.equal((await runAction("wait", address)).code, 1);
    await runAction("drop", address);
    assert.equal((await runAction("wait", address)).code, 0);
  };
  const { id } = await bus.publish("row", "cancelled");
  await (await takeJob(jobs)).retry({ delayMs: 3_600_000 });
  await until("the cancellation", async () => (await runAction("cancel", address, id)).code === 0);
  await expectFailureUntilDrop();

  await bus.publish("row", "late", { ttlMs: 1 });
  await until("the expiry", async () => (await bus.groups?.list())?.[0].expired === 1);
  await bus.publish("row", "good");
  await (await takeJob(jobs)).ack();
  await expectFailureUntilDrop();
}

/** Checks that `-e` narrows the jobs that each action takes without it. */
export async function checkJobFilters(address: string): Promise<void> {
  await using bus = await openRawBus(address);
  {
    await using jobs = await awaitReady(bus.work("g", ["a.*", "b.*"]));
    for (const topic of ["a.1", "a.2", "b.1", "a.3", "b.3"]) {
      await bus.publish(topic, "");
      const job = await takeJob(jobs);
      await (topic.endsWith("3") ? job.retry({ delayMs: 3_600_000 }) : job.fail());
    }
  }
  const list = async (...args: string[]) => {
    const { stdout } = await runAction("list", address, "--json", "-s", "dead", "-s", "retrying", ...args);
    return stdout.split("\n").filter(Boolean).map((line) => JSON.parse(line).topic).join(" ");
  };
  await until("the answers to the jobs", async () => await list() === "a.1 a.2 b.1 a.3 b.3");
  assert.equal(await list("-e", "a.*"), "a.1 a.2 a.3");
  assert.equal(await list("-e", "a.1", "-e", "b.*"), "a.1 b.1 b.3");
  assert.equal((await runAction("cancel", address, "-e", "a.*")).code, 2);
  assert.equal((await runAction("drop", address, "-e", "c.*")).stdout, "dropped: 0\n");
  assert.equal((await runAction("drop", address, "-e", "a.*")).stdout, "dropped: 2\n");
  assert.equal(await list(), "b.1 a.3 b.3");
  assert.equal((await runAction("retry", address, "-e", "a.*")).stdout, "trying again: 0\n");
  assert.equal((await runAction("cancel", address, "-e", "a.*", "-s", "retrying")).stdout, "cancelled: 1\n");
  assert.equal((await runAction("retry", address, "-e", "b.*")).stdout, "trying again: 1\n");
  assert.equal(await list(), "b.3");
}

/** Checks that a wait with `-e` depends on its own jobs alone. */
export async function checkFilteredWait(address: string): Promise<void> {
  await using bus = await openRawBus(address);
  const wait = async (filter: string, ...args: string[]) =>
    (await runAction("wait", address, "-e", filter, ...args)).code;
  await using jobs = await awaitReady(bus.work("g", "run.>"));
  for (const topic of ["run.1.a", "run.2.a", "run.1.b", "run.3.a"]) await bus.publish(topic, "");
  assert.equal(await wait("run.1.*", "-W", "50ms"), 124);
  await (await takeJob(jobs)).ack();
  await (await takeJob(jobs)).fail("no such shard");
  const last = await takeJob(jobs);
  assert.equal(await wait("run.1.*", "-W", "50ms"), 124);
  await last.ack();
  assert.deepEqual([await wait("run.1.*"), await wait("run.3.*", "-W", "50ms")], [0, 124]);
  const { code, stderr } = await runAction("wait", address, "-e", "run.2.*", "-e", "run.1.*");
  assert(code === 1 && /is dead: no such shard\n$/.test(stderr), stderr);
  await bus.publish("other", "");
  for (const filter of ["run.4.*", "other"]) {
    assert.match((await runAction("wait", address, "-e", filter)).stderr, /no job of g matches/);
  }
}
