/** Compares the counts and the catalog of a bus with the events of the model. */
import assert from "node:assert/strict";
import type { RawBus } from "../../core/bus/bus.ts";
import type { CatalogEntry, EventCatalog } from "../../core/bus/catalog.ts";
import { type BusModel, matches, type ModelEvent } from "./bus_model.ts";

/** Compares the totals and the days of a bus, and its answers about the topics that match. */
export async function compareCounts(bus: RawBus, model: BusModel, filters: readonly string[]): Promise<void> {
  const stored = model.sortByDate(model.stored);
  const unexpired = stored.filter((event) => matches([">"], event));
  const byTopic = Map.groupBy(unexpired.filter((event) => matches(filters, event)), ({ draft }) => draft.topic);
  const counts = Array.from(byTopic, ([topic, events]) => ({ topic, ...countEvents(events) }));
  assert.deepEqual(new Set(await bus.summary?.(filters)), new Set(counts));

  const { pruned: _, ...totals } = await bus.totals?.() ?? {};
  const topics = new Set(unexpired.map(({ draft }) => draft.topic));
  assert.deepEqual(totals, { topics: topics.size, ...countEvents(unexpired) });
  assert.equal((await bus.measureStorage?.())?.events, stored.length);

  const { catalog } = bus;
  assert(catalog !== undefined);
  await compareDays(catalog, unexpired);
  for (const topic of byTopic.keys()) {
    // An expired event still replaces the earlier ones of its topic.
    const newest = stored.findLast(({ draft }) => draft.topic === topic);
    assert.equal((await catalog.findLatest?.(topic))?.id, unexpired.find((event) => event === newest)?.id);
  }
}

/** Counts events that are sorted by date. */
function countEvents(events: readonly ModelEvent[]) {
  const bytes = new TextEncoder().encode(events.map(({ draft }) => draft.payload).join("")).length;
  return { events: events.length, bytes, first: events.at(0)?.time, last: events.at(-1)?.time };
}

async function compareDays(catalog: EventCatalog, unexpired: readonly ModelEvent[]): Promise<void> {
  const listIds = (events: readonly (CatalogEntry | ModelEvent)[]) => events.map(({ id }) => id).sort();
  const byDay = Map.groupBy(unexpired, ({ time }) => time.split("T")[0]);
  assert.deepEqual(await catalog.days(), [...byDay.keys()]);
  for (const [day, events] of byDay) {
    assert.deepEqual(listIds((await Array.fromAsync(catalog.listEvents(day))).flat()), listIds(events));
  }
}
