/**
 * An event that is to be published, as JSON on a line: `{"topic","payload"}`, or the output of
 * {@linkcode encodeEventJson} or {@linkcode encodeEventBase64Json}. So the events of one bus can be published on
 * another.
 *
 * @module
 */
import { parseBase64 } from "../../../platform/encoding/base64.ts";
import { extractRawField, parsePlainJson } from "../../../platform/encoding/json.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { parseDuration } from "../../../platform/time/duration.ts";
import { normalizeTime, parseDue } from "../../../platform/time/parse.ts";
import { type EventContent, type EventHeaders, jsonToPayload, markText } from "../../event/event.ts";
import { addPriorityHeader, isHeaders, isPriority, PRIORITY_RANGE } from "../../event/headers.ts";
import { isVia, MAX_HOPS } from "../identity.ts";
import type { SeriesEvent } from "./batch.ts";
import { decodeProducer, isIdempotencyKey, MAX_KEY_CHARACTERS } from "./options.ts";

/** A line is not an event. The message says why. */
export class EventLineError extends Error {
  /** `"EventLineError"`. */
  override name = "EventLineError";
}

const TIME_EXPECTED = "a time such as 2026-12-01T08:00:00Z";
const TTL_EXPECTED = 'a length of time such as "30s"';
const FORMAT_HINT = 'an event is {"topic": ..., "payload": ...}, or has "payload_base64" in place of "payload"';

/** Whether a line with an `id` and a time may repeat a stored event. */
export type CopyTest = (id: unknown, event: SeriesEvent) => boolean;

/**
 * Parses a line. Unknown fields are ignored.
 *
 * @param isCopy decides for each line with an `id` and a time `@default` all such lines are copies
 * @returns the event; its topic has not been checked
 * @throws {EventLineError} If the line is not JSON, or a field is missing or wrong.
 */
export function parseEventLine(line: string, isCopy: CopyTest = () => true): SeriesEvent {
  let parsed: unknown;
  try {
    parsed = parsePlainJson(line);
  } catch (error) {
    throw new EventLineError(`this is not JSON, or too complex: ${FORMAT_HINT}`, { cause: errorMessage(error) });
  }
  const fields = typeof parsed === "object" && parsed !== null ? parsed as Readonly<Record<string, unknown>> : {};
  const { id, topic, via, headers, time, original_time = time, key, due, ttl, cron, tz, priority } = fields;
  if (typeof topic !== "string") throw new EventLineError(`the topic is missing: ${FORMAT_HINT}`);
  if (via !== undefined && !isVia(via)) {
    throw new EventLineError(`via takes a list of identities of buses, ${MAX_HOPS} at most`);
  }
  if (headers !== undefined && !isHeaders(headers)) {
    throw new EventLineError("headers takes an object with a text for each name in lower case");
  }
  if (key !== undefined && !isIdempotencyKey(key)) {
    throw new EventLineError(`key takes a text of 1 to ${MAX_KEY_CHARACTERS} characters`);
  }
  const producer = decodeProducer(fields.producer, EventLineError);
  if (priority !== undefined && !isPriority(priority)) throw new EventLineError(`priority takes ${PRIORITY_RANGE}`);
  const content = extractLineContent(line, fields, addPriorityHeader(topic, { headers, priority }));
  const timeName = original_time === time ? "time" : "original_time";
  const event: SeriesEvent = {
    topic,
    payload: content.payload,
    ...via === undefined ? {} : { via },
    ...content.headers === undefined ? {} : { headers: content.headers },
    ...original_time !== undefined && { time: parseField(timeName, original_time, normalizeTime, TIME_EXPECTED) },
    ...key !== undefined && { key },
    ...producer && { producer },
    ...due !== undefined && { due: parseField("due", due, parseDue, "a time, or a length of time such as 10m") },
    ...ttl !== undefined && { ttlMs: parseField("ttl", ttl, parseDuration, TTL_EXPECTED).milliseconds },
    ...cron !== undefined && { cron: parseField("cron", cron, String, 'a text such as "0 3 * * *"') },
    ...tz !== undefined && { timeZone: parseField("tz", tz, String, 'a text such as "Europe/Berlin"') },
  };
  const hasIdentity = original_time !== undefined && id !== undefined && id !== null;
  return hasIdentity && isCopy(id, event) ? { ...event, copy: true } : event;
}

/**
 * Returns the payload of a line: its `payload_base64`, else its `payload_text`, else its `payload`. JSON other than a
 * string keeps the characters that it has in the line, white space included.
 *
 * @param line the JSON of an object
 * @param headers the event's headers, which may declare the payload's type
 * @returns the payload, and the headers with the text mark if `payload` needs it
 * @throws {EventLineError} If the payload is missing or malformed.
 */
export function extractLineContent(
  line: string,
  { payload, payload_text, payload_base64 }: Readonly<Record<string, unknown>>,
  headers: EventHeaders | undefined,
): EventContent {
  if (payload_base64 !== undefined) {
    const bytes = parseBase64(payload_base64);
    if (bytes === undefined) throw new EventLineError("payload_base64 is not base64");
    return { payload: bytes, headers };
  }
  if (payload_text !== undefined) {
    return { payload: parseField("payload_text", payload_text, String, 'a text such as "1.10"'), headers };
  }
  if (typeof payload === "string") {
    const marked = markText(payload, headers);
    return { payload: jsonToPayload(payload, marked), headers: marked };
  }
  const json = extractRawField(line, "payload");
  if (json === undefined) throw new EventLineError(`the payload is missing: ${FORMAT_HINT}`);
  return { payload: json, headers };
}

/** Parses a field that must be a text. */
function parseField<Value>(name: string, text: unknown, parse: (text: string) => Value | undefined, expected: string) {
  const value = typeof text === "string" ? parse(text) : undefined;
  if (value !== undefined) return value;
  throw new EventLineError(`${name} takes ${expected}, not ${JSON.stringify(text)}`);
}
