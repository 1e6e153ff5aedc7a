/**
 * Events that expire. A header has the time to live, which counts from the event's time. So the clock of a server's
 * client does not matter, each recurrence has its own expiry, and a copy expires with its original.
 *
 * @module
 */
import { parseEpochMs } from "../../platform/time/clock.ts";
import type { EventHeaders, EventParts } from "./event.ts";

/** The header with the time to live, in whole milliseconds. */
export const TTL_HEADER = "ttl-ms";

/** Maximum time to live in milliseconds: more than MQTT's 136 years. */
export const MAX_TTL_MS = 1e13;

type DatedEvent = Pick<EventParts, "time" | "originalTime" | "headers">;

/** Returns the time to live in milliseconds; `undefined` if the header is missing or malformed. */
export function readTtlMs(headers: EventHeaders | undefined): number | undefined {
  const text = headers?.[TTL_HEADER];
  return text !== undefined && /^\d{1,14}$/.test(text) ? Number(text) : undefined;
}

/** Returns headers with a time to live. A negative one counts as 0. */
export function addTtlHeader(headers: EventHeaders | undefined, ttlMs: number | undefined): EventHeaders | undefined {
  return ttlMs === undefined ? headers : { ...headers, [TTL_HEADER]: `${Math.max(0, Math.ceil(ttlMs))}` };
}

/** Returns when an event expires, in milliseconds since 1970; `undefined` if it never does. */
export function findExpiry(event: DatedEvent): number | undefined {
  const ttlMs = readTtlMs(event.headers);
  if (ttlMs === undefined) return undefined;
  // An event with a time to live of 0 has expired, even if its date is ahead of this clock.
  return ttlMs === 0 ? 0 : Math.floor(parseEpochMs(event.originalTime ?? event.time)) + ttlMs;
}

/** Whether the time of an expiry has come. */
export function hasPassed(expires: number | null | undefined): boolean {
  return typeof expires === "number" && expires <= Date.now();
}

/** Whether an event has expired. A client leaves this to its server, whose clock has dated the event. */
export function isExpired(event: DatedEvent): boolean {
  return hasPassed(findExpiry(event));
}
