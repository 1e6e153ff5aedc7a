/** The race between a client that cancels delayed events and the server that publishes them. */
import assert from "node:assert/strict";
import type { RawBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { storedTexts } from "../../../support/reading.ts";

const EVENTS = 300;

/** Publishes events that are due at a time, and returns their ids by payload. */
async function delay(bus: RawBus, due: string): Promise<Map<string, string>> {
  const events = Array.from({ length: EVENTS }, (_, number) => String(number).padStart(3, "0"));
  const published = await Promise.all(events.map((text) => bus.publish("n", text, { due })));
  return new Map(events.map((text, at) => [text, published[at].id]));
}

/**
 * Cancels events while the server publishes them. Each event must be either published or cancelled.
 *
 * @param open opens the bus
 */
export async function cancelWhenDue(open: () => RawBus): Promise<void> {
  await using one = open();
  const due = Date.now() + 500;
  const events = await delay(one, new Date(due).toISOString());
  await until("the moment", () => Date.now() >= due - 300);
  const cancelled: string[] = [];
  for (const [text, id] of events) {
    try {
      if (await one.later?.cancel(id)) cancelled.push(text);
    } catch (error) {
      // On a slow machine, one request may span the moment.
      assert.match(`${error}`, /became due meanwhile/);
      events.delete(text);
    }
  }
  await one.publish("n", "last", { due: new Date(Math.max(due, Date.now()) + 100).toISOString() });
  await until("the last event", async () => (await storedTexts(one)).includes("last"));
  const published = (await storedTexts(one)).filter((text) => events.has(text));
  assert.deepEqual([...published, ...cancelled].sort(), [...events.keys()]);
}
