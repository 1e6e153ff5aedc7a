/** The journal of a work group on Redis, whose state can be large. */
import assert from "node:assert/strict";
import { parseRedisAddress } from "../../../lib/backends/redis/address.ts";
import { RedisServer } from "../../../lib/backends/redis/redis_server.ts";
import { type JournalCopy, RedisJournal } from "../../../lib/backends/redis/work/journal.ts";
import type { GroupRecord } from "../../../lib/work/group_state.ts";
import { until, within } from "../../support/deadline.ts";
import { steppedClock, TurnCounter } from "../../support/turns.ts";
import { TestRedis } from "./redis_server.ts";

/** Number of jobs in a large state. */
const JOBS = 100_000;

/** A copy that counts the turns in which it changes. */
class Copy implements JournalCopy {
  readonly records: GroupRecord[] = [];
  readonly changes = new TurnCounter();

  apply(record: GroupRecord): void {
    this.records.push(record);
    this.changes.count();
  }

  snapshot(): Iterable<GroupRecord> {
    return this.records;
  }
}

Deno.test("a process reads a large state in many turns, and uses it only when it is complete", async () => {
  await using redis = await TestRedis.start();
  const server = new RedisServer(parseRedisAddress(redis.url()));
  const writer = new RedisJournal(server, "g", () => new Copy());
  const add = (records: readonly GroupRecord[]) =>
    writer.change(() => {
      for (const record of records) writer.copy.apply(record);
      return { records, dead: new Map() };
    });
  await add(Array.from({ length: JOBS }, (_, i) => ["job", i, `${i}`, 1, 0, ",\n"]));
  // After a thousand changes, one entry holds the whole state.
  for (let i = 0; i < 1000; i++) await add([["done", i]]);
  assert.equal(await redis.run("XLEN", "g"), "1");

  using _clock = steppedClock(0.1);
  const reader = new RedisJournal(server, "g", () => new Copy());
  await reader.load();
  assert.deepEqual(reader.copy.records, writer.copy.records);
  const { turns } = reader.copy.changes;
  assert(turns.length > 3, `${turns.length} turns`);

  let isLoading = true;
  const loading = reader.load().finally(() => isLoading = false);
  while (isLoading) {
    assert.equal(reader.copy.records.length, writer.copy.records.length);
    await new Promise((resolve) => setTimeout(resolve));
  }
  await loading;
  server.close();
});

Deno.test("a process whose lock expires while it writes the state sees what another one has changed", async () => {
  await using redis = await TestRedis.start();
  const server = new RedisServer(parseRedisAddress(redis.url()));
  let isTaken = false;
  class SlowCopy extends Copy {
    override *snapshot(): Iterable<GroupRecord> {
      while (!isTaken) yield ["done", 0];
      yield* this.records;
    }
  }
  const slow = new RedisJournal(server, "g", () => new SlowCopy());
  const quick = new RedisJournal(server, "g", () => new Copy());
  /** Takes the first job that no worker has. */
  const take = (journal: typeof slow, worker: number) =>
    journal.change(() => {
      const { records } = journal.copy;
      const record: GroupRecord = ["take", worker, 0, records.filter(([type]) => type === "take").length + 1];
      journal.copy.apply(record);
      return { records: [record], dead: new Map() };
    });
  for (let i = 0; i < 1000; i++) {
    await slow.change(() => ({ records: [["done", i]], dead: new Map() }));
  }
  const taking = take(slow, 1);
  await until("the lock", async () => await redis.run("EXISTS", "g:lock") === "1");
  await redis.run("DEL", "g:lock");
  await take(quick, 2);
  isTaken = true;
  await within(taking, "the other change");
  await quick.load();
  assert.deepEqual(quick.copy.records.filter(([type]) => type === "take"), [["take", 2, 0, 1], ["take", 1, 0, 2]]);
  server.close();
});
