/** The progress of producers, which a SQLite bus stores in the rows of its events, and now and then in a table. */
import assert from "node:assert/strict";
import { type RawPublishOptions, SqliteBus } from "../../../lib/backends/mod.ts";
import { WatchedDisk } from "../store/watched_disk.ts";
import { readTexts, testOnDatabase as test } from "./database.ts";

/** Returns the event of a name such as `p1`, which has a producer and its sequence number. `-` has no producer. */
function createEvent(name: string, options?: RawPublishOptions) {
  const producer = name === "-" ? undefined : { id: name[0], sequence: Number(name[1]), oldest: 0 };
  return { topic: "a", payload: name, options: { ...options, producer } };
}

test(
  "another connection recognizes each event of a mixed batch, also after prune has removed it",
  async (bus, path) => {
    const names = ["p0", "p1", "q2", "q4", "-", "q5", "p2"];
    const results = await bus.publishBatch(names.map((name) => createEvent(name)));
    const retries = names.filter((name) => name !== "-").map((name) => createEvent(name));
    const expected = results.toSpliced(names.indexOf("-"), 1);
    await using other = new SqliteBus(path);
    assert.deepEqual(await other.publishBatch(retries), expected);

    const last = await bus.publishBatch([createEvent("p3")]);
    await bus.prune({ keep: 0 });
    assert.deepEqual(await other.publishBatch([...retries, createEvent("p3")]), [...expected, ...last]);
    assert.deepEqual(await readTexts(bus), []);
  },
);

test(
  "a connection reads the progress that another one has saved, although it has that producer in memory",
  async (bus, path) => {
    await using other = new SqliteBus(path);
    const schedule = (name: string) => [createEvent(name, { due: "2999-01-01T00:00:00Z" })];
    await bus.publishBatch(schedule("p0"));
    await bus.publishBatch([createEvent("p1")]);
    const first = await other.publishBatch(schedule("p2"));
    assert.deepEqual(await bus.publishBatch(schedule("p2")), first);
  },
);

test(
  "another connection refuses an event that its producer has declared finished within a batch",
  async (bus, path) => {
    const createAwaiting = (sequence: number, oldest: number) => (
      { topic: "a", payload: "", options: { producer: { id: "p", sequence, oldest } } }
    );
    await bus.publishBatch([createAwaiting(1, 0), createAwaiting(2, 1), createAwaiting(3, 0)]);
    await using other = new SqliteBus(path);
    await assert.rejects(other.publish("a", "", createAwaiting(0, 0).options), { code: "conflict" });
  },
);

for (const fault of ["insertion", "full disk"] as const) {
  test(
    `a batch that is refused for a fault of the kind "${fault}" is stored once by its retries`,
    async (bus, path) => {
      const earlier = [createEvent("p0"), createEvent("q0")];
      const earlierResults = await bus.publishBatch(earlier);
      const batch = [createEvent("p1"), createEvent("p2", { key: "k" })];
      using disk = new WatchedDisk();
      // The bus makes room, and tries once more.
      disk.plan(fault, [true, true]);
      assert((await bus.publishBatch(batch)).every((result) => result instanceof Error));
      await bus.publish("a", "between");
      assert.deepEqual(await bus.publishBatch(earlier), earlierResults);
      const results = await bus.publishBatch(batch);
      await using other = new SqliteBus(path);
      assert.deepEqual(await other.publishBatch(batch), results);
      assert.deepEqual(await readTexts(bus), ["p0", "q0", "between", "p1", "p2"]);
    },
  );
}
