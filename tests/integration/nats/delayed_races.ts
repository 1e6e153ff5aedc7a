/** Races of several processes for the same delayed events, on the bus of a server. */
import assert from "node:assert/strict";
import type { Bus } from "../../../mod.ts";
import { ollie } from "../../support/ollie.ts";
import { until, within } from "../../support/deadline.ts";
import { storedTexts } from "../../support/reading.ts";

const EVENTS = 300;

/** Publishes events that are due at a time, and returns their ids by payload. */
async function delay(bus: Bus, due: string): Promise<Map<string, string>> {
  const events = Array.from({ length: EVENTS }, (_, number) => String(number).padStart(3, "0"));
  const published = await Promise.all(events.map((text) => bus.publish("n", text, { due })));
  return new Map(events.map((text, at) => [text, published[at].id]));
}

/**
 * Cancels events while two connections to the bus publish them. Each event must be either published or cancelled.
 *
 * @param open opens the bus
 */
export async function cancelWhenDue(open: () => Bus): Promise<void> {
  await using one = open();
  await using other = open();
  const due = Date.now() + 500;
  const events = await delay(one, new Date(due).toISOString());
  await other.later?.list();
  await until("the moment", () => Date.now() >= due - 10);
  const cancelled: string[] = [];
  const publishing = other.later?.publishDue?.();
  for (const [text, id] of events) if (await one.later?.cancel(id)) cancelled.push(text);
  await publishing;
  await until("the last event", async () => (await one.later?.list())?.length === 0);
  assert.deepEqual([...await storedTexts(one), ...cancelled].sort(), [...events.keys()]);
}

/**
 * Lets several processes publish the same delayed events. The bus must have each event once.
 *
 * @param open opens the bus
 * @param args the arguments that name the bus
 */
export async function tickAtOnce(open: () => Bus, args: readonly string[]): Promise<void> {
  const due = Date.now() + 1000;
  let events;
  {
    await using bus = open();
    events = await delay(bus, new Date(due).toISOString());
  }
  await until("the moment", () => Date.now() > due);
  const ended = await within(Promise.all(Array.from({ length: 3 }, () => ollie(["tick", "-v", ...args]))), "the ticks");
  assert.deepEqual(ended.map(({ code, stderr }) => [code, stderr]), Array(3).fill([0, ""]));
  await using bus = open();
  await until("the last event", async () => (await bus.later?.list())?.length === 0);
  assert.deepEqual(await storedTexts(bus), [...events.keys()]);
}
