/** What a limit of bytes counts on a directory and a SQLite bus, and the order in which it removes events. */
import assert from "node:assert/strict";
import { openRawBus, type RawBus, type RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import type { PruneOptions } from "../../../mod.ts";
import { pruneDatabase, pruneDirectory } from "../../support/prune.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const RETAIN = { headers: { retain: "true" } };

/** The size of an event with a topic and a payload of one byte each, and that of a retained one. */
const PLAIN_SIZE = 258;
const RETAINED_SIZE = PLAIN_SIZE + JSON.stringify(RETAIN).length;

async function readTopics(bus: RawBus, from: RawSubscribeOptions["from"], onGap = () => {}): Promise<string> {
  return (await Array.fromAsync(bus.subscribe(">", { from, until: "now", onGap }), ({ topic }) => topic)).join("");
}

const STORES = [["a directory", "", pruneDirectory], ["a SQLite bus", "sqlite:", pruneDatabase]] as const;

for (const [store, scheme, pruneStore] of STORES) {
  const test = (name: string, run: (bus: RawBus, prune: typeof pruneStore, path: string) => Promise<void>) =>
    Deno.test(`max-bytes on ${store} ${name}`, async () => {
      using directory = temporaryDirectory();
      const path = `${directory.path}/bus`;
      await using bus = await openRawBus(scheme + path);
      await run(bus, pruneStore, path);
    });

  test("counts the topic, the headers and the via of an empty event", async (bus, prune, path) => {
    const metadata = { headers: { filler: "é".repeat(4000) }, via: ["a".repeat(32)] };
    await bus.publish("größe", "", { ...metadata, time: "2026-01-01T00:00:00.000000000Z" });
    const size = new TextEncoder().encode(`größe${JSON.stringify(metadata)}`).length + 256;
    assert.equal((await prune(path, { maxBytes: size })).bytes, 0);
    assert.equal((await prune(path, { maxBytes: size - 1 })).bytes, size);
  });

  test("removes retained events after all others, the oldest first", async (bus, prune, path) => {
    const { id } = await bus.publish("x", "1");
    for (const topic of "AaABbCc") await bus.publish(topic, "1", topic < "a" ? RETAIN : {});
    const steps: [PruneOptions, removed: number, stored: string, retained: string][] = [
      [{ maxBytes: 3 * RETAINED_SIZE + PLAIN_SIZE }, 4, "ABCc", "ABC"],
      [{ maxBytes: 2 * RETAINED_SIZE, keepLatest: true }, 2, "Cc", "C"],
      [{ maxBytes: RETAINED_SIZE }, 1, "C", "C"],
      [{ maxBytesPerTopic: RETAINED_SIZE - 1 }, 1, "", ""],
    ];
    for (const [limits, removed, stored, retained] of steps) {
      for (const dryRun of [true, false]) assert.equal((await prune(path, { ...limits, dryRun })).events, removed);
      assert.deepEqual([await readTopics(bus, "start"), await readTopics(bus, "retained")], [stored, retained]);
    }
    let gaps = 0;
    await readTopics(bus, { after: id }, () => gaps++);
    assert(gaps > 0);
  });

  test("removes a retained event in one run with those that it has replaced", async (bus, prune, path) => {
    for (const topic of "AABB") await bus.publish(topic, "1", RETAIN);
    await bus.publish("f", "1", { time: "2200-01-01T00:00:00.000000000Z" });
    for (const dryRun of [true, false]) {
      assert.equal((await prune(path, { maxBytes: RETAINED_SIZE, dryRun })).events, 4);
    }
    assert.equal(await readTopics(bus, "start"), "B");
  });

  test("counts an expired event that stays because of a retained one", async (bus, prune, path) => {
    for (const topic of "AB") {
      await bus.publish(topic, "1", RETAIN);
      await bus.publish(topic, "x".repeat(5000), { ttlMs: 0 });
    }
    await prune(path, { maxBytes: 2000 });
    assert.equal(await readTopics(bus, "start"), "");
    assert.deepEqual(await bus.summary?.(), []);
  });

  test("removes no retained event because of unfinished jobs", async (bus, prune, path) => {
    await bus.work("g", "j").return();
    for (const topic of "Ajjj") await bus.publish(topic, "1", topic === "A" ? RETAIN : {});
    const { events, unfinished } = await prune(path, { maxBytes: RETAINED_SIZE });
    assert.deepEqual([events, unfinished], [0, 3]);
  });

  test("does not bring back a retained event that an unfinished job keeps", async (bus, prune, path) => {
    await using jobs = bus.work("g", "A", { from: "start" });
    for (const text of ["old", "new"]) await bus.publish("A", text, RETAIN);
    const [first, second] = [(await jobs.next()).value, (await jobs.next()).value];
    await second?.ack();
    // Otherwise the new one would stay as the latest event of its topic.
    await bus.publish("A", "not retained");
    await first?.release();
    await prune(path, { maxBytes: 0 });
    assert.equal((await bus.subscribe("A", { from: "retained", until: "now" }).next()).value?.text(), "new");
  });
}

Deno.test("a SQLite bus stores no long key or producer beyond what its event counts", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  {
    await using bus = await openRawBus(`sqlite:${path}`);
    const publish = (n: number, sender: string) => {
      const producer = { id: `${"p".repeat(990)}${sender}${n}`, sequence: 0, oldest: 0 };
      return bus.publish("a", "", { key: `${"k".repeat(990)}${n}`, producer });
    };
    const first = await publish(1, "a");
    assert.deepEqual(await publish(1, "a"), first);
    assert.deepEqual(await publish(1, "b"), { ...first, duplicate: true });
    assert.notEqual((await publish(2, "a")).id, first.id);
  }
  assert.doesNotMatch(Deno.readTextFileSync(path), /k{200}|p{200}/);
});
