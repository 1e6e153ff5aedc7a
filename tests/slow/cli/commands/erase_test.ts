/** After a user's prune, no file has the removed payloads, or the command says why. */
import assert from "node:assert/strict";
import { openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { redactId } from "../../../../lib/backends/store/erased_topics.ts";
import { nameAt } from "../../../backends/directory/bus_files.ts";
import { readTexts, runSql } from "../../../backends/sqlite/database.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, shell, succeed } from "../../../support/ollie.ts";
import { createRequestHeaders } from "../../../support/prune.ts";
import { REJECT_ON_LOSS, takeJob, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const ERASE = ["prune", "-e", "user:ann", "--keep", "0"];

const findFiles = async (text: string, cwd: string) => (await shell(`grep -rl ${text} .`, { cwd })).stdout;
const formatDue = (delayMs: number) => new Date(Date.now() + delayMs).toISOString();

for (
  const [store, scheme, database] of [["a directory", "", "bus/index/events.db"], ["a SQLite bus", "sqlite:", "bus"]]
) {
  const test = (name: string, run: (bus: RawBus, address: string, directory: string) => Promise<void>) =>
    Deno.test(`${store}: ${name}`, async () => {
      using directory = temporaryDirectory();
      const address = `${scheme}${directory.path}/bus`;
      await using bus = await openRawBus(address, { sync: false });
      await run(bus, address, directory.path);
    });

  test("prune leaves no copy of the payloads that have moved between pages", async (bus, _address, directory) => {
    await using live = bus.subscribe("live", REJECT_ON_LOSS);
    await live.ready;
    let seed = 1;
    const pick = (count: number) => (seed = seed * 48271 % 0x7fff_ffff) % count;
    await Promise.all(Array.from({ length: 3000 }, () => {
      const topic = pick(6);
      return bus.publish(`t${topic}`, `hunter${topic}x`.repeat(1 + pick(pick(40) === 0 ? 3000 : 30)));
    }));
    // This read also fills the cache of a directory's index.
    const kept = (await readTexts(bus)).filter((text) => text.startsWith("hunter5"));
    for (let topic = 0; topic < 5; topic++) {
      const { unerasedReason } = await bus.prune({ filter: `t${topic}`, ...topic % 2 ? { keep: 0 } : { maxBytes: 1 } });
      assert.deepEqual([unerasedReason, await findFiles(`hunter${topic}x`, directory)], [undefined, ""]);
    }
    assert.deepEqual(await readTexts(bus), kept);
    await bus.publish("live", "on");
    assert.deepEqual(await takeTexts(live, 1), ["on"]);
  });

  test("--keep 0 erases headers, retained events and delayed ones that were due", async (bus, address, directory) => {
    await bus.publish("user:bob", "kept");
    await bus.publish("user:ann", "hunter", { key: "1", headers: { retain: "true", note: "hunter" } });
    await bus.publish("user:ann", "hunter".repeat(5000), { due: formatDue(200) });
    await until("the delayed event", async () => {
      await bus.later?.publishDue?.();
      return (await bus.later?.list())?.length === 0;
    });
    assert.match(await succeed(...ERASE, address), /^removed 2 events/);
    assert.deepEqual([await findFiles("hunter", directory), await readTexts(bus)], ["", ["kept"]]);
  });

  test("--keep 0 erases the output of jobs and the reasons of their failures", async (bus, address, directory) => {
    for (const user of ["ann", "bob"]) await bus.publish(`user:${user}`, `${user}-secret`);
    const script = 'text=$(cat); echo "charging $text"; echo "refused $text" >&2; [ "$OLLIE_ATTEMPT" = 2 ]';
    await ollie(["work", "-g", "g", "--backoff", "1ms", "--drain", address, "--", "sh", "-c", script]);
    const jobs = await bus.groups?.jobs("g", ["done"]) ?? [];
    await succeed(...ERASE, "--dry-run", address);
    assert.match(JSON.stringify(await bus.groups?.job?.("g", jobs[0].id)), /charging ann-secret/);
    await succeed(...ERASE, address);
    assert.equal(await findFiles("ann-secret", directory), "");
    const [ann, bob] = await Promise.all([redactId(jobs[0].id), jobs[1].id].map((id) => bus.groups?.job?.("g", id)));
    assert.deepEqual(ann?.attempts.map(({ status }) => status), ["failed", "done"]);
    assert.match(JSON.stringify(bob), /refused bob-secret.*charging bob-secret/);
  });

  test("an erasure leaves no copy of the output that has moved between pages", async (bus, _address, directory) => {
    let seed = 1;
    const pick = (count: number) => (seed = seed * 48271 % 0x7fff_ffff) % count;
    await Promise.all(Array.from({ length: 2500 }, () => bus.publish(`t${pick(5)}`, "")));
    {
      await using jobs = bus.work("g", ">", { history: 2000 });
      for (let count = 0; count < 2500; count++) {
        const job = await takeJob(jobs);
        const secret = `hunter${job.topic}x`;
        job.log(secret.repeat(1 + pick(pick(40) === 0 ? 1000 : 30)));
        await (pick(3) === 0 ? job.fail(secret.repeat(1 + pick(9))) : job.ack());
      }
    }
    for (const filter of ["t0", "t1", "t2", "t3"]) {
      const { unerasedReason } = await bus.prune({ filter, keep: 0, force: true });
      assert.deepEqual([unerasedReason, await findFiles(`hunter${filter}x`, directory)], [undefined, ""]);
    }
  });

  test("an erasure keeps the reason of a dead job as long as its event", async (bus, _address, directory) => {
    await bus.publish("user:ann", "");
    await using jobs = bus.work("g");
    await (await takeJob(jobs)).fail("hunter");
    await bus.prune({ filter: "user:ann", keep: 0 });
    assert.deepEqual((await bus.groups?.jobs("g", ["dead"]))?.map(({ reason }) => reason), ["hunter"]);
    await bus.prune({ filter: "user:ann", keep: 0, force: true });
    assert.equal(await findFiles("hunter", directory), "");
  });

  test("an erasure removes the announcements of failures, and the output of their jobs", async (bus, _, directory) => {
    for (const user of ["ann", "bob"]) await bus.publish(`user:${user}`, `${user}-secret`);
    await using jobs = bus.work("g", "user:*", { announce: true });
    await using alerts = bus.work("alert", "ollie.job.g.dead");
    for (let count = 0; count < 2; count++) {
      const job = await takeJob(jobs);
      await job.fail(job.text());
      const alert = await takeJob(alerts);
      alert.log(alert.text());
      await alert.ack();
    }
    for (const dryRun of [true, false]) {
      assert.equal((await bus.prune({ filter: "user:ann", keep: 0, force: true, dryRun })).events, 2);
    }
    assert.equal(await findFiles("ann-secret", directory), "");
    assert.match((await readTexts(bus)).join(), /"reason":"bob-secret"/);
  });

  test("an erasure removes the replies to its requests", async (bus, address, directory) => {
    for (const user of ["ann", "bob"]) {
      await bus.publish(`user:${user}`, `${user}-secret`, { headers: createRequestHeaders() });
    }
    await ollie(["work", "-g", "g", "-e", "user:*", "--reply", "--drain", address, "--", "cat"]);
    assert.match(await succeed(...ERASE, address), /^removed 2 events/);
    assert.equal(await findFiles("ann-secret", directory), "");
    assert.deepEqual(await readTexts(bus), ["bob-secret", "bob-secret"]);
  });

  test("an erasure keeps the replies on a topic that several requests share", async (bus, address) => {
    for (const user of ["ann", "bob"]) {
      await bus.publish(`user:${user}`, user, { headers: { "reply-to": "reply.all" } });
    }
    await ollie(["work", "-g", "g", "-e", "user:*", "--reply", "--drain", address, "--", "cat"]);
    await succeed(...ERASE, address);
    assert.equal(await succeed("events", "-e", "reply.all", address), "ann\nbob\n");
  });

  test("--keep 0 --force fails until a running job has ended", async (bus, address, directory) => {
    await bus.publish("user:ann", "");
    await using jobs = bus.work("g");
    const job = await takeJob(jobs);
    const { code, stderr } = await ollie([...ERASE, "--force", address]);
    assert.equal(code, 1);
    assert.match(stderr, /is still running or waiting/);
    await job.fail("hunter");
    await succeed(...ERASE, address);
    assert.equal(await findFiles("hunter", directory), "");
  });

  test("a backslash erases a topic that looks like a pattern", async (bus, address) => {
    for (const topic of ["file:a*", "file:b*", "file:ab"]) await bus.publish(topic, topic);
    await bus.prune({ filter: "\\file:a*", keep: 0 });
    await succeed("prune", "-e", "\\file:b*", "--keep", "0", address);
    assert.deepEqual(await readTexts(bus), ["file:ab"]);
  });

  test("--keep 0 fails while jobs or schedules keep events", async (bus, address) => {
    await bus.publish("user:ann", "hunter");
    await bus.publish("user:ann", "hunter", { due: formatDue(3_600_000) });
    await using jobs = bus.work("g");
    await takeJob(jobs);
    const { code, stderr } = await ollie([...ERASE, address]);
    assert.equal(code, 1);
    assert.match(stderr, /to lose their jobs, add --force\n.*ollie later cancel/);
  });

  test("--keep 0 fails until another program ends its transaction", async (bus, address, directory) => {
    await bus.publish("user:ann", "hunter");
    await readTexts(bus);
    using reader = runSql(`${directory}/${database}`, "BEGIN; SELECT count(*) FROM log");
    const { code, stderr } = await ollie([...ERASE, address]);
    assert.equal(code, 1);
    assert.match(stderr, /cannot erase all payloads: .* keeps a transaction open/);
    reader.exec("ROLLBACK");
    await succeed(...ERASE, address);
    assert.equal(await findFiles("hunter", directory), "");
  });
}

Deno.test("--keep 0 names the file that a killed publisher has left", async () => {
  using directory = temporaryDirectory();
  await succeed("pub", "-d", "hunter", directory.path, "user:ann");
  Deno.writeTextFileSync(`${directory.path}/tmp/${nameAt(0, "user:ann")}`, "hunter");
  const { code, stderr } = await ollie([...ERASE, directory.path]);
  assert.equal(code, 1);
  assert.match(stderr, /has left the file tmp\/.*user:ann behind; remove that file/);
});
