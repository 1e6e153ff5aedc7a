/** Queries by topic among more events than the model of a bus publishes, with late copies and removals between them. */
import assert from "node:assert/strict";
import { compileFilters } from "../../../../lib/core/filter/filter.ts";
import { openRawBus, type RawBus, type RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import type { Published } from "../../../../mod.ts";
import { pruneDatabase, pruneDirectory } from "../../../support/prune.ts";
import { Random } from "../../../../tools/bench/soak/random.ts";
import { temporaryDatabase } from "../../../backends/sqlite/database.ts";

interface StoredEvent extends Published {
  readonly topic: string;
  readonly bytes: number;
}

const sortByDate = (events: readonly StoredEvent[]) => events.toSorted((a, b) => a.time < b.time ? -1 : 1);

/** Publishes events on frequent and rare topics. Some are copies, each with a time of its own. */
function publishRound(bus: RawBus, random: Random, round: number, startedAt: number): Promise<StoredEvent[]> {
  return Promise.all(Array.from({ length: 1700 }, async (_, n) => {
    const topic = random.chance(0.01)
      ? `rare.${random.between(0, 30)}`
      : random.chance(round % 3 === 0 ? 0.7 : 0.01)
      ? `id.${round}.${n}`
      : `busy.${random.between(0, 5)}`;
    const date = new Date(random.between(startedAt - 100, Date.now() - 5)).toISOString();
    const time = random.chance(0.1) ? date.replace("Z", `${500_000 + round * 2000 + n}Z`) : undefined;
    const bytes = random.between(0, 20);
    return { topic, bytes, ...await bus.publish(topic, "x".repeat(bytes), { time }) };
  }));
}

async function readIds(bus: RawBus, filter: string, options: RawSubscribeOptions): Promise<string[]> {
  return await Array.fromAsync(bus.subscribe(filter, { until: "now", onGap() {}, ...options }), ({ id }) => id);
}

async function checkQueries(bus: RawBus, stored: readonly StoredEvent[], { time }: StoredEvent): Promise<void> {
  const byId = new Map(stored.map((event) => [event.id, event]));
  const arrived = (await readIds(bus, ">", { from: "start", resumable: true })).flatMap((id) => byId.get(id) ?? []);
  assert.equal(arrived.length, stored.length);
  for (const filter of ["busy.1", "rare.*", "*.2", "id.>", "id.*.7"]) {
    const check = async (options: RawSubscribeOptions, events: readonly StoredEvent[]) =>
      assert.deepEqual([options, await readIds(bus, filter, options)], [options, events.map(({ id }) => id)]);
    const matches = compileFilters([filter]);
    const byArrival = arrived.filter(({ topic }) => matches(topic));
    const byDate = sortByDate(byArrival);
    await check({ from: "start", resumable: true }, byArrival);
    await check({ from: { last: 300 }, resumable: true }, byArrival.slice(-300));
    await check({ from: "start" }, byDate);
    await check({ from: { since: time } }, byDate.filter((event) => event.time >= time));
    await check({ from: { last: 300 }, until: { before: time } }, byDate.filter((e) => e.time < time).slice(-300));
    await check({ from: "latest" }, sortByDate([...new Map(byDate.map((event) => [event.topic, event])).values()]));
  }
  const counts = Array.from(Map.groupBy(sortByDate(stored), ({ topic }) => topic), ([topic, events]) => {
    const bytes = events.reduce((sum, { bytes }) => sum + bytes, 0);
    return { topic, events: events.length, bytes, first: events[0].time, last: events.at(-1)?.time };
  });
  assert.deepEqual(new Set(await bus.summary?.()), new Set(counts));
  const { events, topics, first, last } = await bus.totals?.() ?? {};
  const dates = sortByDate(stored).map(({ time }) => time);
  assert.deepEqual([events, topics, first, last], [stored.length, counts.length, dates[0], dates.at(-1)]);
}

for (const store of ["directory", "database"]) {
  Deno.test(`a ${store} finds and counts the events of a topic among thousands, while it is pruned`, async () => {
    using database = temporaryDatabase();
    const [address, prune] = store === "database" ? [database.address, pruneDatabase] : [database.path, pruneDirectory];
    await using bus = await openRawBus(address, { sync: false });
    const [random, startedAt] = [new Random(1), Date.now()];
    let stored: StoredEvent[] = [];
    const rules = [["busy.1", 100], [">", 3000], ["rare.*", 20], ["*.2", 0], [">", 4500], ["busy.*", 900]] as const;
    for (const [round, [filter, keep]] of rules.entries()) {
      stored.push(...await publishRound(bus, random, round, startedAt));
      await checkQueries(bus, stored, random.pick(stored));
      const matches = compileFilters([filter]);
      const removed = new Set(sortByDate(stored.filter(({ topic }) => matches(topic))).reverse().slice(keep));
      assert.equal((await prune(database.path, { filter, keep })).events, removed.size);
      stored = stored.filter((event) => !removed.has(event));
      await checkQueries(bus, stored, random.pick(stored));
    }
  });
}
