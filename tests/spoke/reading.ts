/** Reads the subscriptions of a Spoke. */
import assert from "node:assert/strict";
import type { Subscription } from "../../lib/spoke/mod.ts";
import { within } from "../support/deadline.ts";

export async function next<Event>(subscription: Subscription<Event>): Promise<Event> {
  return (await within(subscription.next(), "an event")).value ?? assert.fail("the subscription has ended");
}

export async function details(subscription: Subscription, count: number): Promise<unknown[]> {
  const found = [];
  while (found.length < count) found.push((await next(subscription)).detail);
  return found;
}
