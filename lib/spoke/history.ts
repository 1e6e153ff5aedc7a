/**
 * The pages of stored events that `Spoke.history` returns.
 *
 * @module
 */
import type { HubClient } from "../backends/hub/hub_client.ts";
import { toReceivedEnvelope, toReceivedEvent } from "../backends/hub/incoming.ts";
import { type BusEvent, TypedEvent } from "../core/typed/event.ts";
import { type AnyName, nameToFilter } from "../core/typed/names.ts";
import { ID_HINT } from "../core/typed/options.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import {
  acceptAny,
  checkOptions,
  NUMBER,
  OBJECT,
  type OptionRules,
  SIGNAL,
  TEXT,
} from "../platform/runtime/options.ts";
import { EnvelopeEvent } from "./event.ts";

/** Options of {@linkcode Spoke.history}. */
export interface SpokeHistoryOptions {
  /**
   * The event that follows the page, or its id: the first event of a subscription, or of the previous page.
   *
   * @default the page ends with the newest event
   */
  readonly before?: string | { readonly id: string } | undefined;
  /**
   * Maximum number of events, from 1 to 1000. A page has fewer if they exceed 512 KiB together.
   *
   * @default {50}
   */
  readonly limit?: number | undefined;
  /** Rejects the call with its reason when it is aborted. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * A page of stored events.
 *
 * @typeParam Event type of the events
 */
export interface SpokeHistoryPage<Event = BusEvent> {
  /** The events in the order of the bus, the oldest first. */
  readonly events: readonly Event[];
  /** Whether there are older events. To read them, pass the first of `events` as `before`. */
  readonly hasMore: boolean;
  /** Number of events that belong on this page, but that the hub cannot read. */
  readonly unreadable: number;
}

const RULES: OptionRules<SpokeHistoryOptions> = {
  before: acceptAny(TEXT, OBJECT),
  // The hub checks the range.
  limit: NUMBER,
  signal: SIGNAL,
};

/** Reads a page, as {@linkcode Spoke.history} describes it. */
export async function fetchHistoryPage(
  client: HubClient,
  name: AnyName,
  options: SpokeHistoryOptions,
): Promise<SpokeHistoryPage> {
  checkOptions("read older events", options, RULES, ID_HINT);
  const { before, limit, signal } = options;
  const request = { topic: nameToFilter(name), before: typeof before === "object" ? before.id : before, limit };
  const page = await client.request("__history", request, signal);
  const events = page.events.map((envelope) => toReceivedEvent(toReceivedEnvelope(envelope), JSON.stringify(envelope)));
  if (!events.every((event) => event !== undefined)) {
    throw new BusError("failed", `${client.name} sent a page without envelopes, so it is not a hub`);
  }
  const { has_more: hasMore, unreadable } = page;
  return { events: events.map((event) => new TypedEvent(new EnvelopeEvent(event))), hasMore, unreadable };
}
