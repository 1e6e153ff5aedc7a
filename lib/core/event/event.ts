/**
 * An event, as every bus delivers it, and the value of its payload.
 *
 * @module
 */
import { isTooComplex, JsonText, MAX_VALUE_DEPTH, tryParseJson } from "../../platform/encoding/json.ts";
import { isInFuture } from "../../platform/time/clock.ts";
import { correctCharset, hasOtherCharset, readLossyText, readText } from "./charset.ts";

/** The parts of an event. */
export interface EventParts {
  /**
   * The event's id, which is unique within its bus and otherwise opaque. To subscribe with `{ from: { after: id } }` is
   * to resume after this event.
   */
  readonly id: string;
  /** Time of publication: ISO 8601, UTC, nanoseconds, such as `2026-05-08T12:34:56.123456789Z`. */
  readonly time: string;
  /** If the event is a copy to which its bus gave a new date: the time of the original. */
  readonly originalTime?: string | undefined;
  /** The event's topic: segments joined by `.`, such as `session.abc123.state`. */
  readonly topic: string;
  /** The bytes that were published. */
  readonly payload: Uint8Array;
  /**
   * If a link has copied the event here: the identities of the buses that it has been on before, the first one first.
   * An event from an export may begin with `f` 32 times, for an unknown bus.
   */
  readonly via?: readonly string[] | undefined;
  /** Metadata of the payload, by names in lower case, such as `content-type`. */
  readonly headers?: EventHeaders | undefined;
  /** If a server has sent the event with a time to live: when it expires, on the clock of `programTime.now()`. */
  readonly deadline?: number | undefined;
}

const utf8 = new TextEncoder();

/**
 * One event, as every backend delivers it. Subscribers share it, so none of them may write into its payload.
 *
 * @example
 * ```ts
 * import { RawEvent } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * const payload = new TextEncoder().encode("red");
 * const event = new RawEvent({ id: "1", time: "2026-05-08T12:34:56.123456789Z", topic: "crossing", payload });
 * assert.equal(event.text(), "red");
 * ```
 */
export class RawEvent implements EventParts {
  readonly id: string;
  readonly time: string;
  readonly topic: string;
  readonly payload: Uint8Array;
  declare readonly originalTime?: string;
  declare readonly via?: readonly string[];
  declare readonly headers?: EventHeaders;
  declare readonly deadline?: number;

  /** Creates an event. A custom backend calls this to deliver one. */
  constructor({ id, time, originalTime, topic, payload, via, headers, deadline }: EventParts) {
    this.id = id;
    this.time = time;
    this.topic = topic;
    this.payload = payload;
    if (originalTime !== undefined) this.originalTime = originalTime;
    if (via !== undefined) this.via = via;
    if (headers !== undefined) this.headers = headers;
    if (deadline !== undefined) this.deadline = deadline;
  }

  /**
   * Decodes the payload in the charset that its `content-type` names, or else as UTF-8.
   *
   * @returns the text, in which U+FFFD stands for each invalid byte
   */
  text(): string {
    return readLossyText(this.payload, this.headers);
  }

  /**
   * Records that the event has been handled, where its subscription has a {@linkcode RawSubscribeOptions.cursor}.
   * Without a cursor there is nothing to record.
   *
   * @returns a promise that resolves once the cursor has stored the position
   * @throws {BusError} If the cursor cannot be written, or the subscription has been cancelled.
   */
  ack(): Promise<void> {
    return Promise.resolve();
  }
}

/** An event without its payload and headers. */
export type EventHead = EventKey & { readonly topic: string };

/** The order of events: by time, then by id. */
export type EventKey = { readonly id: string; readonly time: string };

/**
 * Whether an event supersedes the last one of its topic: it is dated later, or has the same time and a higher
 * id. Any other event replaces one that is dated in the future.
 */
export function isNewer(event: EventKey, last: EventKey): boolean {
  if (event.time === last.time) return event.id > last.id;
  return event.time > last.time || isInFuture(last.time);
}

/** Returns the id of an event that has none of its own, on a bus that keeps no events. */
export function createFallbackId(time: string): string {
  return `${time}-unmarked`;
}

// Converts between a payload and its JSON value, for every interface. "Payload types" in `docs/http.md` has
// the rule.

/** Headers of an event: text by names in lower case, such as `{ "content-type": "image/png" }`. */
export type EventHeaders = Readonly<Record<string, string>>;

/** The payload and the headers of an event that is to be published. */
export interface EventContent {
  /** The payload; a string is written as UTF-8. */
  readonly payload: Uint8Array | string;
  readonly headers?: EventHeaders;
}

/** The character with which .NET and PowerShell begin a text, and its first byte in UTF-8. */
const BYTE_ORDER_MARK = 0xfeff;
const BYTE_ORDER_MARK_START = 0xef;

/** A payload that is text. */
export interface ReadablePayload {
  /** The payload as text. If it is JSON, it has no byte order mark. */
  readonly text: string;
  /** The JSON value of the text, with its numbers rounded to doubles; `undefined` if it is not read as JSON. */
  readonly json: { readonly value: unknown } | undefined;
  /** Whether the payload is JSON after a byte order mark. */
  readonly hasDroppedMark?: boolean;
}

/** Whether a media type is one of JSON, such as `application/json` or `application/ld+json; charset=utf-8`. */
export function isJsonMediaType(type: string): boolean {
  return /^[^/;]+\/(?:[^;]+\+)?json\s*(?:;|$)/i.test(type);
}

/**
 * Reads a payload as text, and as JSON unless its event declares another type. JSON that is too complex stays text, and
 * so does a number beyond a double, such as the commit hash `45e6789`.
 *
 * @returns `undefined` if the payload is not valid in its charset
 */
export function readPayload(payload: Uint8Array | string, headers?: EventHeaders): ReadablePayload | undefined {
  const text = readText(payload, headers);
  if (text === undefined) return undefined;
  const type = headers?.["content-type"];
  if (type && !isJsonMediaType(type)) return { text, json: undefined };
  // RFC 8259, section 8.1, lets a parser ignore the mark. Any other text keeps it.
  const hasDroppedMark = text.charCodeAt(0) === BYTE_ORDER_MARK;
  const source = hasDroppedMark ? text.slice(1) : text;
  const json = isTooComplex(source, MAX_VALUE_DEPTH) ? undefined : tryParseJson(source);
  const isText = json === undefined || (typeof json.value === "number" && !Number.isFinite(json.value));
  return isText ? { text, json: undefined } : { text: source, json, hasDroppedMark };
}

/**
 * Returns a payload for output that has no `content-type`: text as UTF-8, and JSON without a byte order mark. Any
 * other payload stays as it is.
 */
export function toUtf8Payload(payload: Uint8Array, headers: EventHeaders | undefined): Uint8Array {
  if (payload[0] !== BYTE_ORDER_MARK_START && !hasOtherCharset(headers)) return payload;
  const text = readPayload(payload, headers)?.text;
  return text === undefined ? payload : utf8.encode(text);
}

/**
 * Converts a JSON value to a payload. A string stays as it is, unless it would then be read as another value: a
 * publisher prevents that with `markText`. Any other value becomes its JSON text.
 *
 * @param value a JSON value, or a {@linkcode JsonText}
 */
export function jsonToPayload(value: unknown, headers?: EventHeaders): string {
  if (value instanceof JsonText) return value.text;
  if (typeof value !== "string") return JSON.stringify(value);
  const type = headers?.["content-type"];
  if (type) return isJsonMediaType(type) ? JSON.stringify(value) : value;
  // Half of a surrogate pair can be written in JSON, but not in UTF-8.
  return !value.isWellFormed() || looksLikeJson(value) ? JSON.stringify(value) : value;
}

/** Whether a text without a `content-type` is read as something other than itself. */
export function looksLikeJson(text: string): boolean {
  return readPayload(text)?.json !== undefined;
}

// A published string stays a string. It is stored as its bytes. If subscribers would read those as JSON, as with
// `12345`, its event gets a `content-type`: the text mark.

/** The `content-type` that marks a text. It is the one that `fetch` sends with a string. */
export const TEXT_MARK = "text/plain;charset=UTF-8";

/**
 * Returns the headers to publish a value with. Adds {@linkcode TEXT_MARK} only for a string that looks like JSON and
 * has no `content-type`.
 */
export function markText(value: unknown, headers?: EventHeaders): EventHeaders | undefined {
  return !headers?.["content-type"] && needsTextMark(value) ? { ...headers, "content-type": TEXT_MARK } : headers;
}

/** Whether a value is a string that UTF-8 can hold, and whose bytes alone would be read as JSON. */
export function needsTextMark(value: unknown): value is string {
  return typeof value === "string" && looksLikeJson(value) && value.isWellFormed();
}

/** Returns the headers without {@linkcode TEXT_MARK}; `undefined` if no others remain. */
export function removeTextMark(headers: EventHeaders | undefined): EventHeaders | undefined {
  if (headers?.["content-type"] !== TEXT_MARK) return headers;
  const { "content-type": _mark, ...others } = headers;
  return Object.keys(others).length === 0 ? undefined : others;
}

/**
 * Adapts the `content-type` of a text to its bus, so that subscribers get the same value. For a bus without headers,
 * JSON's quotes replace {@linkcode TEXT_MARK}. A string gets the charset in which it is stored.
 */
export function adaptTextMark(content: EventContent, capabilities: { readonly headers: boolean }): EventContent {
  const { payload, headers } = content;
  if (capabilities.headers || headers?.["content-type"] !== TEXT_MARK) {
    const corrected = correctCharset(payload, headers);
    return corrected === headers ? content : { payload, headers: corrected };
  }
  const text = readText(payload);
  return { payload: needsTextMark(text) ? JSON.stringify(text) : payload, headers: removeTextMark(headers) };
}

/** Compares two events or jobs by time and then by id, for a list with the oldest first. */
export function compareByTime(a: EventKey, b: EventKey): number {
  return a.time < b.time || (a.time === b.time && a.id < b.id) ? -1 : 1;
}
