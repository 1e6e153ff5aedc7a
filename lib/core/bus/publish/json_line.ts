/**
 * An event that is to be published, as JSON on a line: `{"topic","payload"}`, or the output of
 * {@linkcode encodeEventJson} or {@linkcode encodeEventBase64Json}. So the events of one bus can be published on
 * another.
 *
 * @module
 */
import { extractRawField, JsonText, minifyJson, parsePlainJson } from "../../../platform/encoding/json.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { isRecord } from "../../../platform/runtime/options.ts";
import { readText } from "../../event/charset.ts";
import type { SeriesEvent } from "./batch.ts";
import { type EventOptions, parseEventContent, parseEventOptions, type RefuseField } from "./fields.ts";
import { findOrigin, markCopy, readOrigin, removeOrigin, UNKNOWN_BUS } from "./origin.ts";

/** A line is not an event. The message says why. */
export class EventLineError extends Error {
  /** `"EventLineError"`. */
  override name = "EventLineError";
}

const FORMAT_HINT = 'an event is {"topic": ..., "payload": ...}';

/** The fields of a line that are not options. Naming them saves the search for a near miss. */
const OWN_FIELDS = ["topic", "payload", "id"];

const refuseField: RefuseField = (name, problem) => {
  throw new EventLineError(`${name} ${problem}`);
};

/** Whether a line has only white space. Each reader of lines skips it. */
export function isBlankLine(line: Uint8Array): boolean {
  return line.every((byte) => byte === 0x20 || byte === 0x09 || byte === 0x0d);
}

/**
 * Decodes lines of JSON, and drops a byte order mark.
 *
 * @param contentType may name another charset than UTF-8
 * @throws {EventLineError} If they are not valid in their charset.
 */
export function decodeEventLines(bytes: Uint8Array, contentType = ""): string {
  const text = readText(bytes, { "content-type": contentType });
  if (text !== undefined) return text.replace(/^\ufeff/, "");
  throw new EventLineError(
    "this is not UTF-8: convert it from its encoding, such as WINDOWS-1252 or UTF-16, with iconv -f ENCODING -t UTF-8; " +
      "put binary data into payload_base64",
  );
}

/**
 * Parses a line. A payload other than a string keeps the characters that it has in the line, white space included.
 *
 * @param defaults the options and headers that apply where the line has none
 * @returns the event, whose topic has not been checked. With an `id` and a time, and without a key, it is a copy
 * @throws {EventLineError} If the line is not JSON, or a field is missing or wrong.
 */
export function parseEventLine(line: string, defaults?: EventOptions): SeriesEvent {
  const fields = parseObject(line);
  const { id = null, topic, payload, payload_text, payload_base64 } = fields;
  if (typeof topic !== "string") throw new EventLineError(`the topic is missing: ${FORMAT_HINT}`);
  const options = parseEventOptions(fields, refuseField, id === null ? OWN_FIELDS : listOutputFields(fields));
  const json = typeof payload === "string" ? undefined : extractRawField(line, "payload");
  const content = parseEventContent(
    { payload: json === undefined ? payload : new JsonText(json), payload_text, payload_base64 },
    defaults?.headers === undefined ? options.headers : { ...defaults.headers, ...options.headers },
    refuseField,
  );
  const event = { topic, payload: content.payload, ...defaults, ...options };
  if (content.headers !== undefined) event.headers = content.headers;
  const { time, headers, via } = options;
  if (time === undefined) return event;
  if (id === null || options.key !== undefined) {
    return readOrigin(headers) === undefined ? event : { ...event, headers: removeOrigin(event.headers) };
  }
  // JavaScript would round an id of 64 bits.
  const exactId = typeof id === "string" ? id : new JsonText(minifyJson(extractRawField(line, "id") ?? ""));
  // A directory moves a copy by nanoseconds. Any other difference is a correction.
  const isRedated = readOrigin(headers)?.time.startsWith(time.slice(0, "2026-03-04T00:00:00".length)) === false;
  const origin = findOrigin(
    { id: exactId, time, topic, via, headers: isRedated ? removeOrigin(headers) : headers },
    UNKNOWN_BUS,
  );
  return { ...event, ...markCopy(origin, event.headers) };
}

/** Returns the fields that are not options in a line with an `id`, such as Ollie prints for an event or a job. */
function listOutputFields({ group, state }: Readonly<Record<string, unknown>>): string[] {
  // The `due` of a job is the time of its next attempt.
  return group !== undefined && state === "retrying" ? [...OWN_FIELDS, "due"] : OWN_FIELDS;
}

/** Returns an event without its time and its origin, for a bus without headers. Each line of an export has those. */
export function removeHistory(event: SeriesEvent): SeriesEvent {
  return { ...event, time: undefined, headers: removeOrigin(event.headers) };
}

function parseObject(line: string): Readonly<Record<string, unknown>> {
  if (/^\s*\[/.test(line)) {
    throw new EventLineError("this is an array: write each event on a line of its own, as jq -c '.[]' does");
  }
  let parsed: unknown;
  try {
    parsed = parsePlainJson(line);
  } catch (error) {
    throw new EventLineError(
      `this is not JSON that can be read (${
        errorMessage(error)
      }): write each event on one line of UTF-8, as jq -c does`,
    );
  }
  if (isRecord(parsed)) return parsed;
  throw new EventLineError(`this is not an object: ${FORMAT_HINT}`);
}
