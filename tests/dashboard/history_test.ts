/** The pages of stored events, from a model of a hub. `tests/stress/dashboard` takes the same walks at real ones. */
import type { PageEvent } from "../../lib/dashboard/events/ring.ts";
import type { ReadStored } from "../../lib/dashboard/events/stored.ts";
import { expectWalks } from "./walk.ts";

/** Selects events by their dates, and sends them in the order of their arrival. */
function createHub(events: readonly PageEvent[]): ReadStored {
  return ({ from, before = "9", texts = [] }, onEvent) => {
    const { since = "", last = Infinity } = from as { since?: string; last?: number };
    const inPeriod = events.filter(({ time }) => since <= time && time < before);
    const selected = new Set(
      inPeriod.toSorted((a, b) => Number(a.time > b.time) - Number(a.time < b.time)).slice(-last),
    );
    const sent = events.filter((event) => selected.has(event) && texts.every((text) => event.line.includes(text)));
    return Promise.resolve(sent.every((event) => onEvent(event)));
  };
}

Deno.test("paging in both directions visits each event once, for any order of arrival", async () => {
  for (let seed = 1; seed <= 40; seed++) {
    const events: PageEvent[] = [];
    const source = { read: createHub(events), getHubTime: () => new Date().toISOString() };
    await expectWalks(seed, source, (topic, payload, time) => {
      events.push({ id: `${events.length}`, topic, time, line: JSON.stringify({ payload }) });
      return Promise.resolve();
    });
  }
});
