/** Long backlogs and long histories: the order of their jobs, and the rows that they take. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, type RawBus, SqliteBus } from "../../../../../lib/backends/mod.ts";
import { Sqlite } from "../../../../../lib/platform/sqlite/sqlite.ts";
import { until } from "../../../../support/deadline.ts";
import { pruneDatabase, pruneDirectory } from "../../../../support/prune.ts";
import { takeJob } from "../../../../support/reading.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { temporaryDatabase, testOnDatabase } from "../../../../backends/sqlite/database.ts";
import { databasePath } from "../../../../backends/store/work/database.ts";

function countRows(path: string, table: string): number {
  const sql = new Sqlite(path, { readOnly: true });
  const [[count]] = sql.allArrays<[number]>(`SELECT count(*) FROM ${table}`);
  sql.close();
  return count;
}

/** Acknowledges some jobs, one at a time, and returns their payloads. */
async function finishJobs(bus: RawBus, count: number, options: Parameters<RawBus["work"]>[2]): Promise<string[]> {
  await using jobs = bus.work("g", ">", { sync: false, ...options });
  const texts: string[] = [];
  while (texts.length < count) {
    const job = await takeJob(jobs);
    texts.push(job.text());
    await job.ack();
  }
  return texts;
}

for (const [order, bulk] of [["none", 0], ["none", -1], ["topic", 0], ["id", 0]] as const) {
  const name = `an urgent job passes a backlog of priority ${bulk} in the order ${order}, which stays in the log`;
  testOnDatabase(name, async (bus, path) => {
    await Promise.all(Array.from({ length: 3000 }, (_, at) => bus.publish(`a:${at % 2}`, "bulk", { priority: bulk })));
    await bus.publish("a:0", "behind its lane", { priority: bulk + 1 });
    await bus.publish("a:2", "urgent", { priority: bulk + 1 });
    const expected = order === "none" ? ["behind its lane", "urgent"] : ["urgent", "bulk"];
    assert.deepEqual(await finishJobs(bus, 2, { order }), expected);
    assert(countRows(path, "jobs") < 300);
    assert.equal((await bus.groups.list())[0].jobs.waiting, 3000);
  });
}

for (const order of ["none", "topic", "id"] as const) {
  Deno.test(`each job of a mixed backlog has the highest priority that the order ${order} allows`, async () => {
    using database = temporaryDatabase();
    // One lane is longer than a page.
    const events = Array.from({ length: 700 }, (_, at) => {
      const [type, id] = at % 2 === 0 ? [0, 0] : [at % 3, at % 37];
      const lane = { none: `${at}`, topic: `${type} ${id}`, id: `${id}` }[order];
      return { text: `${at}`, topic: `t${type}:${id}`, lane, priority: at % 7 === 0 ? at % 5 - 2 : 0 };
    });
    for (const open of [() => new MemoryBus(), () => new SqliteBus(database.path)]) {
      await using bus = open();
      await bus.work("g", ">", { order }).return();
      await Promise.all(events.map(({ topic, text, priority }) => bus.publish(topic, text, { priority })));
      const unfinished = new Set(events);
      for (const text of await finishJobs(bus, events.length, { order, history: 5 })) {
        const heads = [...Map.groupBy(unfinished, ({ lane }) => lane).values()].map(([head]) => head);
        const event = events[Number(text)];
        assert(heads.includes(event) && heads.every(({ priority }) => priority <= event.priority), text);
        unfinished.delete(event);
      }
      assert.equal((await bus.groups.list())[0].jobs.waiting, 0);
    }
  });
}

testOnDatabase("a SQLite bus remembers a forgotten job for as long as its event is stored", async (bus, path) => {
  await Promise.all(Array.from({ length: 400 }, () => bus.publish("bulk", "")));
  await finishJobs(bus, 20, { history: 0 });
  assert.equal(countRows(path, "forgotten"), 20);
  await bus.publish("urgent", "", { priority: 1 });
  await finishJobs(bus, 1, {});
  assert.equal(countRows(path, "forgotten"), 21);
  const { events, unfinished } = await pruneDatabase(path, { keep: 0 });
  assert.deepEqual([events, unfinished, countRows(path, "forgotten")], [21, 380, 0]);
});

Deno.test("a directory remembers a forgotten job for as long as its event is stored", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path, { sync: false });
  const events = await Promise.all(Array.from({ length: 20 }, () => bus.publish("a", "")));
  await finishJobs(bus, 20, { history: 0 });
  const countForgotten = () => countRows(databasePath(path), "forgotten");
  assert.equal(countForgotten(), 20);
  Deno.removeSync(`${path}/events/${events[0].id}`);
  await pruneDirectory(path, { keep: 10 });
  assert.equal(countForgotten(), 10);
  await using _retention = new DirectoryBus(path, { retention: { keep: 5 } });
  await until("the first run", () => countForgotten() === 5);
  await bus.publish("a", "");
  await until("a later run", () => countForgotten() === 4);
});
