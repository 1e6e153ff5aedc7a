/**
 * Reads the payloads of `__subscribe` and `__unsubscribe`.
 *
 * @module
 */
import type { RawSubscribeOptions } from "../../core/bus/bus.ts";
import type { Position } from "../../core/bus/position/position.ts";
import { findIntendedOption } from "../../core/bus/subscription/near_misses.ts";
import { parsePeriod } from "../../core/bus/subscription/period.ts";
import { eventNameToTopic } from "../../core/event/topic.ts";
import { checkFilter, FilterError, isLiteral } from "../../core/filter/filter.ts";
import type { Steps } from "../../platform/async/steps.ts";
import { quoteStart } from "../../platform/runtime/options.ts";
import { type Envelope, EnvelopeError, MAX_SEARCH_TERM_LENGTH, MAX_SEARCH_TERMS } from "./envelope.ts";
import { readFields } from "./message.ts";

/**
 * Maximum characters of an `after` or an `end`, as JSON. The hub keeps it until the replay is done, and a client
 * may send 10,000 requests meanwhile.
 */
const MAX_POSITION_CHARACTERS = 1000;

/** A `__subscribe`. */
export interface SubscribeRequest {
  /** The filter, or the list of filters, that the answer repeats. */
  readonly topic: unknown;
  /** The `ref` that the answer repeats. */
  readonly ref: unknown;
  /** The filters. */
  readonly filters: readonly string[];
  /** The first event. `undefined` if the client did not name one; it then needs no answer and no positions. */
  readonly from: RawSubscribeOptions["from"];
  /** Where the subscription ends, if it does. */
  readonly until?: RawSubscribeOptions["until"];
  /** The end of the stored events when the subscription began, if the client resumes it. */
  readonly end?: Position;
  /** The texts that an event must contain, if there are some. Only a subscription with an end has them. */
  readonly texts?: readonly string[];
  /** Whether to send the buses that an event has been on. */
  readonly via: boolean;
}

/**
 * Reads the payload of a `__subscribe`, as docs/protocols/websocket.md describes it.
 *
 * @param isBasic whether the request belongs to the basic protocol, in which no id is a wildcard
 * @throws {EnvelopeError} If a field is missing or wrong.
 */
export function* parseSubscribe(payload: unknown, ref: unknown, isBasic = false): Steps<SubscribeRequest> {
  const filters = yield* parseTopic(payload, isBasic);
  const fields = readFields<"__subscribe">(payload);
  for (const name in fields) {
    refuseNearMiss(name);
    yield;
  }
  const { topic, after, before, replay, since, until, end, text, via = false } = fields;
  if (typeof via !== "boolean") throw new EnvelopeError('"via" takes true or false');
  // A list may name a filter a hundred thousand times.
  const echoedTopic = typeof topic === "string" ? topic : filters;
  const texts = text === undefined ? undefined : parseSearchTerms(text);
  if (texts !== undefined && until === undefined) throw new EnvelopeError('"text" needs an "until"');
  const options = {
    after: after === undefined ? undefined : parsePosition("after", after ?? ""),
    before: parseBefore(before),
    // A time already means all events from then on.
    replay: replay === "all" && since !== undefined ? undefined : replay,
    since,
    until,
  };
  const period = parsePeriod({
    get: (name) => name === "after" || name === "before" ? options[name] : toOptionText(options[name]),
    spell: JSON.stringify,
    refuse: (message) => new EnvelopeError(message),
  });
  const from = after === null ? "start" : period.from;
  return {
    ...period,
    from,
    topic: echoedTopic,
    ref,
    filters,
    via,
    texts,
    end: end === undefined ? end : parsePosition("end", end),
  };
}

/** Refuses a field that is meant as an option. Other unknown fields may be the client's own. */
function refuseNearMiss(name: string): void {
  const intended = findIntendedOption(name);
  if (intended === undefined || intended.name === name) return;
  throw new EnvelopeError(`${quoteStart(name)} is unknown; write "${intended.name}", which takes ${intended.expected}`);
}

/** Returns a field as the text of an option. A number in a string keeps its quotes, and so is refused. */
function toOptionText(value: unknown): string | undefined {
  return typeof value === "string" && !/^\d+$/.test(value) ? value : JSON.stringify(value);
}

/**
 * Reads the `before` of a request, if it has one.
 *
 * @throws {EnvelopeError} If the value cannot be the id of an event.
 */
export function parseBefore(value: unknown): string | undefined {
  if (value === undefined) return undefined;
  if (typeof value !== "string" || value === "") throw new EnvelopeError('"before" takes the id of an event');
  return parsePosition("before", value);
}

function parsePosition(field: "after" | "before" | "end", value: unknown): Position {
  if (typeof value !== "string") {
    const alternatives = field === "after" ? " or the id of an event as a string, or null" : "";
    throw new EnvelopeError(`"${field}" takes a position${alternatives}`);
  }
  if (JSON.stringify(value).length <= MAX_POSITION_CHARACTERS) return value;
  throw new EnvelopeError(`"${field}" has more than ${MAX_POSITION_CHARACTERS} characters`);
}

/** Whether a `__subscribe` or an `__unsubscribe` has exactly the form of the basic protocol. */
export function hasBasicForm({ isBasic, payload }: Envelope): boolean {
  const fields = readFields<"__subscribe" | "__unsubscribe">(payload);
  const { topic } = fields;
  return isBasic === true && typeof topic === "string" && topic.indexOf(":") > 0 &&
    Object.keys(fields).length === 1;
}

/**
 * Reads the filters of a `__subscribe` or an `__unsubscribe`. A list holds filters. A string is `type:id`, unless it
 * has a wildcard.
 *
 * @param isBasic whether the request belongs to the basic protocol, in which no id is a wildcard
 * @throws {EnvelopeError} As {@linkcode parseFilters} does.
 * @throws {TopicError} If an id is too long.
 */
export function parseTopic(payload: unknown, isBasic: boolean): Steps<readonly string[]> {
  const { topic } = readFields<"__subscribe" | "__unsubscribe">(payload);
  const isEventName = typeof topic === "string" && (isBasic || isLiteral(topic));
  return parseFilters(isEventName ? eventNameToTopic(topic) : topic);
}

/**
 * Reads a filter or a list of filters.
 *
 * @returns each filter once, at least one
 * @throws {EnvelopeError} If there are none, or one of them is not a filter.
 */
export function* parseFilters(topic: unknown): Steps<readonly string[]> {
  const filters: readonly unknown[] = Array.isArray(topic) ? topic : [topic];
  const parsed = new Set<string>();
  for (const filter of filters) {
    if (typeof filter !== "string") throw missingFiltersError();
    checkRequestedFilter(filter);
    parsed.add(filter);
    yield;
  }
  if (parsed.size === 0) throw missingFiltersError();
  return [...parsed];
}

function missingFiltersError(): EnvelopeError {
  return new EnvelopeError('its payload needs a "topic", which is a filter or a list of filters');
}

function checkRequestedFilter(filter: string): void {
  try {
    checkFilter(filter);
  } catch (error) {
    if (!(error instanceof FilterError)) throw error;
    throw new EnvelopeError(error.message, { topic: filter, cause: error });
  }
}

function parseSearchTerms(text: unknown): readonly string[] {
  const texts: readonly unknown[] = Array.isArray(text) ? text : [text];
  if (texts.length <= MAX_SEARCH_TERMS && texts.every(isSearchTerm)) return texts;
  throw new EnvelopeError(
    `"text" takes a text of 1 to ${MAX_SEARCH_TERM_LENGTH} characters, or a list of ${MAX_SEARCH_TERMS} at most`,
  );
}

function isSearchTerm(text: unknown): text is string {
  return typeof text === "string" && text !== "" && text.length <= MAX_SEARCH_TERM_LENGTH;
}
