/** Producers on a directory and a SQLite bus: stale retries, and failed writes. See also `durability_model.ts`. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus, type RawBus } from "../../../lib/backends/mod.ts";
import { MAX_PRODUCERS } from "../../../lib/backends/store/producers.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { readPayloads } from "../directory/bus_files.ts";
import { runSql, temporaryDatabase } from "../sqlite/database.ts";

const numbers = (count: number) => Array.from({ length: count }, (_, i) => i);

function publish(bus: RawBus, id: string, sequence: number, oldest = 0) {
  return bus.publish("n", `${id}${sequence}`, { producer: { id, sequence, oldest } });
}

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`${store} refuses a stale retry without failing the series of another producer`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${scheme}${directory.path}/bus`);
    await publish(bus, "a", 1, 1);
    // It was sent before the producer had the result of its event 0.
    await publish(bus, "a", 2, 0);
    const enqueue = (id: string) => bus.enqueue?.("n", id, { producer: { id, sequence: 0, oldest: 0 } }, {});
    const results = await Promise.allSettled(["b", "a", "c"].map(enqueue));
    const outcomes = results.map((result) => result.status === "rejected" ? result.reason.code : "stored");
    assert.deepEqual(outcomes, ["stored", "conflict", "stored"]);
  });
}

Deno.test("a retry whose producer a flood of others has pushed out is not stored again", async () => {
  using database = temporaryDatabase();
  await using bus = await openRawBus(database.address);
  // The store saves the producer of a schedule at once.
  const schedule = (id: string, firstSentAt?: number) => {
    const options = { due: "2999-01-01T00:00:00Z", producer: { id, sequence: 0, oldest: 0, firstSentAt } };
    return { topic: "n", payload: "", options };
  };
  const firstSentAt = Date.now();
  const early = await bus.publishBatch(numbers(300).map((n) => schedule(`early ${n}`)));
  const [repeated, beforeFlood] = await bus.publishBatch(["early 0", "new"].map((id) => schedule(id, firstSentAt)));
  assert.deepEqual(repeated, early[0]);
  runSql(
    database.path,
    `WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < ${MAX_PRODUCERS})
    INSERT INTO producers SELECT i, ${firstSentAt}, '[0]' FROM n`,
  ).close();
  const later = await bus.publishBatch(numbers(300).map((n) => schedule(`later ${n}`)));
  const [evicted, remembered, afterFlood] = await bus.publishBatch([
    // The clock of the client may be a little ahead.
    schedule("early 0", firstSentAt + 30_000),
    schedule("later 0", firstSentAt),
    schedule("sent after the flood", firstSentAt + 61_000),
  ]);
  assert.deepEqual([Object(evicted).code, remembered], ["unknown-outcome", later[0]]);
  assert.deepEqual([beforeFlood, afterFlood].filter((result) => result instanceof Error), []);
});

Deno.test("a directory stores each event of a producer once, whichever write or sync has failed", async () => {
  const { prototype } = Deno.FsFile;
  for (const method of ["writeSync", "sync"] as const) {
    for (let failingCall = 0, calls = 1; failingCall < calls; failingCall++) {
      using directory = temporaryDirectory();
      await using bus = new DirectoryBus(directory.path);
      await publish(bus, "a", 0);
      const publishAll = () => [1, 2, 1, 0].map((n) => publish(bus, "a", n));
      const original = prototype[method];
      calls = 0;
      Reflect.set(prototype, method, function (this: Deno.FsFile, ...args: unknown[]) {
        if (calls++ !== failingCall) return Reflect.apply(original, this, args);
        if (method === "writeSync") throw new Error("the disk has failed");
        return Promise.reject(new Error("the disk has failed"));
      });
      await Promise.allSettled(publishAll());
      Reflect.set(prototype, method, original);
      await Promise.all(publishAll());
      assert.deepEqual(readPayloads(directory.path).sort(), ["a0", "a1", "a2"], `${method} ${failingCall}`);
    }
  }
});

Deno.test("a directory answers a retry while another bus publishes for the same producer without a break", async () => {
  using directory = temporaryDirectory();
  await using busy = new DirectoryBus(directory.path);
  await using other = new DirectoryBus(directory.path);
  await publish(busy, "a", 0);
  let [last, isAnswered] = [0, false];
  const started = Promise.withResolvers<void>();
  const load = numbers(300).map(async () => {
    for (; !isAnswered; started.resolve()) await publish(busy, "a", ++last, Math.max(1, last - 1000));
  });
  await started.promise;
  const code = await publish(other, "a", 0).catch((error) => error.code);
  isAnswered = true;
  await Promise.all(load);
  assert.equal(code, "conflict");
});

Deno.test("a directory does not hold up other events while a publisher repeats one", async () => {
  for (const options of [{ producer: { id: "a", sequence: 0, oldest: 0 } }, { key: "a" }]) {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    const repeats = numbers(50).map((at) => bus[at === 0 ? "publish" : "enqueue"]("n", "repeated", options));
    const other = bus.publish("n", "other");
    await repeats[0];
    assert.deepEqual(readPayloads(directory.path), ["repeated", "other"], "they share a commit");
    assert.equal(new Set((await Promise.all([...repeats, other])).map(({ id }) => id)).size, 2);
  }
});

Deno.test("a directory keeps the order of a series when one of its events cannot be renamed", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await publish(bus, "a", 0);
  const { renameSync } = Deno;
  Deno.renameSync = () => {
    Deno.renameSync = renameSync;
    throw new Error("the disk has failed");
  };
  const enqueue = (n: number) => bus.enqueue("n", `a${n}`, { producer: { id: "a", sequence: n, oldest: 0 } });
  const failure = { code: "unknown-outcome", message: /has failed/ };
  await Promise.all([1, 1, 2].map((n) => assert.rejects(enqueue(n), failure)));
  assert.deepEqual(readPayloads(directory.path), ["a0"]);
  await enqueue(3);
  assert.deepEqual(readPayloads(directory.path), ["a0", "a1", "a2", "a3"]);
});
