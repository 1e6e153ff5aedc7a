/**
 * The headers of an event: their rules, and those that a bus interprets. Every interface must transmit them unchanged,
 * also as headers of HTTP and NATS.
 *
 * @module
 */
import { refuseEvent } from "../../platform/errors/bus_error.ts";
import { parseEpochMs, programTime } from "../../platform/time/clock.ts";
import type { EventHeaders, EventParts } from "./event.ts";

/** Maximum characters of the names and values of an event's headers together. */
export const MAX_HEADER_CHARACTERS = 8192;

/** The header in which a server names the token that published an event. NATS reserves names with `ollie-`. */
export const PUBLISHED_BY = "published-by";

/** The header with the origin of a copy: `bus/publish/origin.ts`. */
export const ORIGIN_HEADER = "copy-of";

/** Length of that header that does not count towards the limit, so that each event can be copied. */
const FREE_ORIGIN_CHARACTERS = 900;

/** Matches a header name: a token of RFC 9110, section 5.6.2. */
const NAME_PATTERN = /^[\w!#$%&'*+.^`|~-]+$/;
/** Matches a header value: no control characters, and no white space at its ends. */
// deno-lint-ignore no-control-regex
const VALUE_PATTERN = /^(?![ ])[^\0-\x1f\x7f]*(?<![ ])$/;

/**
 * Checks the headers of an event that is to be published.
 *
 * @param topic the event's topic, for the error
 * @param headers values by case-insensitive name
 * @returns the headers with names in lower case; `undefined` if there are none
 * @throws {RefusedEventError} If a name or a value cannot be sent, or they are too long.
 */
export function normalizeHeaders(topic: string, headers: EventHeaders | undefined): EventHeaders | undefined {
  return headers && checkHeaders({ ...headers }, (reason) => refuseEvent(topic, reason));
}

/**
 * Like {@linkcode normalizeHeaders}, but throws the caller's error, and may return the same object.
 *
 * @param refuse receives the rule that a header breaks
 */
export function checkHeaders(
  values: Readonly<Record<string, unknown>>,
  refuse: (reason: string) => never,
): EventHeaders | undefined {
  const reason = findViolation(values);
  if (reason !== undefined) refuse(reason);
  // Each value is a text now.
  const headers = values as EventHeaders;
  const names = Object.keys(headers);
  if (names.length === 0) return undefined;
  // Most headers are normal already, such as those that a server has checked.
  if (names.every(isLowerCase)) return headers;
  return Object.fromEntries(names.map((name) => [name.toLowerCase(), headers[name]]));
}

/** Whether a value can be the headers of an event. */
export function isHeaders(value: unknown): value is EventHeaders {
  return typeof value === "object" && value !== null && !Array.isArray(value) &&
    findViolation(value as Readonly<Record<string, unknown>>) === undefined && Object.keys(value).every(isLowerCase);
}

function isLowerCase(name: string): boolean {
  return name === name.toLowerCase();
}

function findViolation(headers: Readonly<Record<string, unknown>>): string | undefined {
  let characters = 0;
  // Not `Object.entries`: a client can send a hundred thousand names, and the list of them would take longer than to
  // parse them.
  for (const name in headers) {
    const value = headers[name];
    if (!NAME_PATTERN.test(name)) {
      return `${JSON.stringify(name)} is not the name of a header; use letters, digits and dashes`;
    }
    if (typeof value !== "string" || !VALUE_PATTERN.test(value)) {
      return `the header ${name} needs a text without control characters, and without spaces at its ends`;
    }
    if (!value.isWellFormed()) return `the header ${name} holds half of a surrogate pair; cut text between characters`;
    if (name !== ORIGIN_HEADER || value.length > FREE_ORIGIN_CHARACTERS) characters += name.length + value.length;
    if (characters > MAX_HEADER_CHARACTERS) {
      return `its headers have more than ${MAX_HEADER_CHARACTERS} characters; put the rest into the payload`;
    }
  }
  return undefined;
}

// Events that expire. A header has the time to live, which counts from the event's time. So each recurrence has its
// own expiry, and a copy expires with its original. The clock of a client may differ from the one that has dated the
// event. So a server sends the time that remains, and the client counts that on its monotonic clock.

/** The header with the time to live, in whole milliseconds. */
export const TTL_HEADER = "ttl-ms";

/** Maximum time to live in milliseconds: more than MQTT's 136 years. */
export const MAX_TTL_MS = 1e13;

type DatedEvent = Pick<EventParts, "time" | "originalTime" | "headers" | "deadline">;

/** Returns the time to live in milliseconds; `undefined` if the header is missing or malformed. */
export function readTtlMs(headers: EventHeaders | undefined): number | undefined {
  const text = headers?.[TTL_HEADER];
  return text !== undefined && /^\d{1,14}$/.test(text) ? Number(text) : undefined;
}

/** Returns headers with a time to live. A negative one counts as 0. */
export function addTtlHeader(headers: EventHeaders | undefined, ttlMs: number | undefined): EventHeaders | undefined {
  return ttlMs === undefined ? headers : { ...headers, [TTL_HEADER]: `${Math.max(0, Math.ceil(ttlMs))}` };
}

/**
 * Returns the {@linkcode EventParts.deadline} of an event that a server has just sent.
 *
 * @param expiresInMs the time that remains, if the server has reported it. Otherwise, the whole time to live counts
 */
export function computeDeadline(expiresInMs: unknown, headers: EventHeaders | undefined): number | undefined {
  const remainingMs = typeof expiresInMs === "number" ? expiresInMs : readTtlMs(headers);
  return remainingMs === undefined ? undefined : programTime.now() + remainingMs;
}

/** Returns the milliseconds until an expiry, as a server reports them: 0 once it has passed. */
export function computeRemainingMs(expires: number | undefined): number | undefined {
  return expires === undefined ? undefined : Math.max(0, expires - Date.now());
}

/** Returns when an event expires, in milliseconds since 1970; `undefined` if it never does. */
export function findExpiry(event: DatedEvent): number | undefined {
  if (event.deadline !== undefined) return Date.now() + Math.ceil(event.deadline - programTime.now());
  const ttlMs = readTtlMs(event.headers);
  if (ttlMs === undefined) return undefined;
  // An event with a time to live of 0 has expired, even if its date is ahead of this clock.
  return ttlMs === 0 ? 0 : Math.floor(parseEpochMs(event.originalTime ?? event.time)) + ttlMs;
}

/** Whether the time of an expiry has come. */
export function hasPassed(expires: number | null | undefined): boolean {
  return typeof expires === "number" && expires <= Date.now();
}

/** Whether an event has expired. */
export function isExpired(event: DatedEvent): boolean {
  return hasPassed(findExpiry(event));
}

// The priority of an event's jobs. It is a header, so delayed events and copies keep it.

/** The header with a job's priority. It is not `priority`, for which browsers and ntfy each have their own meaning. */
export const PRIORITY_HEADER = "job-priority";

/** The highest priority, and the negative of the lowest. A claim may visit each priority that has retries. */
export const MAX_PRIORITY = 100;

/** The valid priorities, for errors. */
export const PRIORITY_RANGE = "an integer from -100 to 100";

/** Whether a value is a valid priority. */
export function isPriority(value: unknown): value is number {
  return Number.isInteger(value) && Math.abs(Number(value)) <= MAX_PRIORITY;
}

/** Parses a priority in decimal digits. Returns `undefined` if it is invalid. */
export function parsePriority(text: string): number | undefined {
  return /^-?\d+$/.test(text) && isPriority(Number(text)) ? Number(text) : undefined;
}

/** Returns the priority of an event. An invalid header counts as 0, since any program may have written it. */
export function readPriority(headers: EventHeaders | undefined): number {
  const text = headers?.[PRIORITY_HEADER];
  return text === undefined ? 0 : parsePriority(text) ?? 0;
}

/**
 * Returns the headers of an event with its option `priority`.
 *
 * @throws {RefusedEventError} If the priority is invalid.
 */
export function addPriorityHeader(
  topic: string,
  { headers, priority }: { readonly headers?: EventHeaders; readonly priority?: number },
): EventHeaders | undefined {
  if (priority === undefined) return headers;
  if (isPriority(priority)) return { ...headers, [PRIORITY_HEADER]: `${priority}` };
  refuseEvent(topic, `priority takes ${PRIORITY_RANGE}`);
}

// Retained events: those that a publisher marks as the state of their topic, as MQTT does. A bus keeps the last one of
// each topic, whatever else it removes. One with an empty payload clears the topic.
//
// `bus.subscribe(filter, { from: "retained" })` returns them, then live events.
//
// @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html#_Toc3901104

/** The header that marks an event as retained, if its value is `true`. */
export const RETAIN_HEADER = "retain";

/** Whether the headers of an event mark it as retained. */
export function isRetained(headers: EventHeaders | undefined): boolean {
  return headers?.[RETAIN_HEADER] === "true";
}
