/** Reading subscriptions in tests. */
import assert from "node:assert/strict";
import type { RawSubscription } from "../../core/bus/bus.ts";
import type { RawEvent } from "../../core/event/event.ts";
import type { RawJob } from "../../core/work/job.ts";
import type { Jobs } from "../../core/work/work.ts";
import { within } from "./deadline.ts";

/** Returns a subscription or a worker once it cannot miss an event. */
export async function awaitReady<Reader extends { readonly ready: Promise<void> }>(reader: Reader): Promise<Reader> {
  await reader.ready;
  return reader;
}

/** Returns the payloads of events, as text. */
export function decodePayloads(events: readonly (RawEvent | undefined)[]): (string | undefined)[] {
  return events.map((event) => event && new TextDecoder().decode(event.payload));
}

/** Returns the next few events; fewer if the subscription ends. */
export async function take(subscription: RawSubscription, count: number): Promise<RawEvent[]> {
  const events: RawEvent[] = [];
  while (events.length < count) {
    const { value } = await within(subscription.next(), `event ${events.length + 1} of ${count}`);
    if (value === undefined) break;
    events.push(value);
  }
  return events;
}

/** Returns the payloads of the next few events, as text. */
export async function takeTexts(subscription: RawSubscription, count: number): Promise<(string | undefined)[]> {
  return decodePayloads(await take(subscription, count));
}

/** Returns the next job. */
export async function takeJob(jobs: Jobs): Promise<RawJob> {
  const { value } = await within(jobs.next(), "a job");
  assert(value !== undefined, "the worker was cancelled");
  return value;
}

export { REJECT_ON_LOSS } from "../../core/bus/subscription/subscription.ts";
