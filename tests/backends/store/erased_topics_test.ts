/** An erasure leaves the id of its topic in no file, and a gap for each subscriber that has missed its events. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { openRawBus, type RawBus } from "../../../lib/backends/mod.ts";
import { redactTopic } from "../../../lib/backends/store/erased_topics.ts";
import { compileFilter } from "../../../lib/core/filter/filter.ts";
import { sleep } from "../../../lib/platform/async/timers.ts";
import { shell } from "../../support/ollie.ts";
import { takeJob } from "../../support/reading.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { readTexts } from "../sqlite/database.ts";

const ANN = "user:ann@example.com";

/** Lists the files that have a text in their name or content. A read by this process would release SQLite's locks. */
async function findFiles(text: string, cwd: string): Promise<string[]> {
  const found = (await shell(`grep -rlF '${text}' .`, { cwd })).stdout.split("\n").filter((line) => line !== "");
  return [...found, ...globSync("**", { cwd }).filter((path) => path.includes(text))];
}

async function erase(bus: RawBus, filter: string): Promise<void> {
  assert.equal((await bus.prune({ filter, keep: 0, force: true })).unerasedReason, undefined);
}

/** Returns the position after all stored events. */
async function readPosition(bus: RawBus): Promise<string> {
  await using events = bus.subscribe(">", { from: "start", until: "now", resumable: true });
  for await (const _ of events);
  return events.position ?? assert.fail();
}

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  const test = (name: string, run: (bus: RawBus, directory: string) => Promise<void>) =>
    Deno.test(`${store}: ${name}`, async () => {
      using directory = temporaryDirectory();
      await using bus = await openRawBus(`${scheme}${directory.path}/bus`, { sync: false });
      await run(bus, directory.path);
    });

  test("an erasure removes the id from tombstones, keys, receipts, jobs and announcements", async (bus, directory) => {
    const producer = { id: "p", sequence: 0, oldest: 0 };
    await bus.publish(ANN, "pruned before", { time: "2020-01-01T00:00:00.000000000Z" });
    await bus.prune({ filter: ANN, maxBytes: 1 });
    await bus.publish("user:bob", "kept");
    await bus.publish(ANN, "done", { key: "k", headers: { retain: "true" } });
    await bus.publish(ANN, "dead", { producer });
    {
      await using jobs = bus.work("g", "user:*", { announce: true, order: "id" });
      for (const end of ["ack", "ack", "fail"] as const) await (await takeJob(jobs))[end]();
      // The group remembers the last event that it has passed when it gets another filter.
      await using widening = bus.work("g", "other", { announce: true, order: "id" });
      await widening.ready;
    }
    await erase(bus, ANN);
    assert.deepEqual(await findFiles("ann@", directory), []);
    const jobs = (await bus.groups?.jobs("g", ["done", "dead"]))?.map(({ topic, state }) => `${topic} ${state}`).sort();
    assert.deepEqual(jobs, ["user:bob done", `${redactTopic(ANN)} dead`, `${redactTopic(ANN)} done`]);
    assert.deepEqual(await readTexts(bus, {}, "user:*"), ["kept"]);
  });

  test(
    "an erasure removes the id of an expired event's job, or names the job that needs it",
    async (bus, directory) => {
      for (const [group, order] of [["free", "none"], ["ordered", "id"]] as const) {
        await using jobs = bus.work(group, group === "free" ? "user:*" : "mail:*", { order });
        await jobs.ready;
      }
      for (const topic of [ANN, "mail:bob@example.com"]) await bus.publish(topic, "", { ttlMs: 1 });
      await sleep(2);
      await erase(bus, ANN);
      assert.deepEqual(await findFiles("ann@", directory), []);
      const { unerasedReason } = await bus.prune({ filter: "mail:*", keep: 0 });
      assert.equal((await findFiles("bob@", directory)).length > 0, unerasedReason !== undefined, unerasedReason);
      assert.deepEqual((await bus.groups?.list())?.map(({ expired }) => expired), [1, 1]);
      await erase(bus, "mail:*");
      assert.deepEqual(await findFiles("bob@", directory), []);
    },
  );

  test("a subscriber that resumes after the id of an erased event has missed nothing", async (bus) => {
    const { id } = await bus.publish(ANN, "");
    await erase(bus, ANN);
    await bus.publish(ANN, "new");
    assert.deepEqual(await readTexts(bus, { from: { after: id } }), ["new"]);
  });

  test(
    "seeded erasures leave no id, and a gap for just the subscribers that may have missed one",
    async (bus, directory) => {
      let seed = 7;
      const pick = (count: number) => (seed = seed * 48271 % 0x7fff_ffff) % count;
      const topics = Array.from({ length: 240 }, (_, at) => `${["user", "shop.order"][at % 2]}:n${at}@x.example`);
      const events: { topic: string; isRemoved: boolean }[] = [];
      const positions: { after: string; passed: number }[] = [];
      for (let round = 0; round < 4; round++) {
        await Promise.all(Array.from({ length: 150 }, () => {
          const topic = topics[pick(topics.length)];
          events.push({ topic, isRemoved: false });
          return bus.publish(topic, "", { key: pick(4) === 0 ? `${events.length}` : undefined });
        }));
        positions.push({ after: await readPosition(bus), passed: events.length });
        const { topic } = events[pick(events.length)];
        if (round % 2 === 1) await bus.prune({ filter: topic, maxBytes: 1 });
        await erase(bus, topic);
        for (const event of events) event.isRemoved ||= event.topic === topic;
        assert.deepEqual(await findFiles(topic.slice(topic.indexOf(":")), directory), []);
      }
      await erase(bus, "shop.order:*");
      for (const event of events) event.isRemoved ||= event.topic.startsWith("shop.");
      assert.deepEqual(await findFiles("order:n", directory), []);
      for (const { after, passed } of positions) {
        const missed = events.slice(passed).filter(({ isRemoved }) => isRemoved).map(({ topic }) => topic);
        for (const filter of ["user:*", "shop.*", "color.>", ...missed.slice(0, 3), ...topics.slice(0, 8)]) {
          const matches = compileFilter(filter);
          const texts = await readTexts(bus, { from: { after } }, filter);
          const sharesNumber = missed.some((topic) => redactTopic(topic) === redactTopic(filter));
          assert.equal(texts.includes("GAP"), missed.some(matches) || sharesNumber, `${filter} after ${passed}`);
          const stored = events.slice(passed).filter(({ topic, isRemoved }) => matches(topic) && !isRemoved);
          assert.equal(texts.filter((text) => text !== "GAP").length, stored.length);
        }
      }
    },
  );
}

Deno.test("a move keeps the gap of an erasure, and an erasure after it redacts the names of files", async () => {
  using directory = temporaryDirectory();
  const [from, target] = [`${directory.path}/old`, `${directory.path}/new`];
  Deno.mkdirSync(target);
  let after: string;
  {
    await using bus = await openRawBus(from);
    await bus.publish("color", "red");
    after = await readPosition(bus);
    for (const topic of [ANN, "user:bob@example.com", "user:cy"]) await bus.publish(topic, "x");
    await erase(bus, ANN);
  }
  assert.equal((await callOllie(["move", from, `sqlite:${target}/bus`])).code, 0);
  await using bus = await openRawBus(`sqlite:${target}/bus`);
  await erase(bus, "user:bob@example.com");
  assert.deepEqual(await findFiles("@example", target), []);
  const read = (filter: string) => readTexts(bus, { from: { after } }, filter);
  const filters = [ANN, "user:bob@example.com", "user:cy", "color"];
  assert.deepEqual(await Array.fromAsync(filters, read), [["GAP"], ["GAP"], ["x"], []]);
});

Deno.test("a subscriber with a private index gets a gap only for an erased event that it has missed", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`${directory.path}/bus`);
  const read = (filter: string, name = filter) => {
    const cursor = `${directory.path}/${name}.cursor`;
    Deno.mkdirSync(`${cursor}.index`, { mode: 0o700, recursive: true });
    return readTexts(bus, { cursor }, filter);
  };
  await bus.publish(ANN, "seen");
  assert.deepEqual([await read(ANN), await read(ANN, "late"), await read("color")], [["seen"], ["seen"], []]);
  await bus.publish(ANN, "last");
  assert.deepEqual(await read(ANN), ["last"]);
  await erase(bus, ANN);
  assert.deepEqual([await read(ANN), await read(ANN, "late"), await read("color")], [[], ["GAP"], []]);
});
