/**
 * Formats an event as one line of JSON, and its parts as fields of other JSON.
 *
 * @module
 */
import { encodeBase64 } from "../../platform/encoding/base64.ts";
import { fitsParserLimits, replaceLoneSurrogates } from "../../platform/encoding/json.ts";
import { hasOtherCharset, readText } from "./charset.ts";
import {
  type EventContent,
  type EventHeaders,
  isJsonMediaType,
  jsonToPayload,
  markText,
  type RawEvent,
  readPayload,
} from "./event.ts";

/**
 * DEL, C1 control characters, and those that set the direction of text. JSON allows them in strings, but terminals obey
 * them. Also the separators of lines and paragraphs, at which Python's HTTP clients split a line.
 */
const UNSAFE_IN_JSON = /[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;
/** Characters that are replaced or escaped on a line. Alternatives would be far slower than one class. */
const CHANGED_ON_LINE = new RegExp(`[\\r\\n${UNSAFE_IN_JSON.source.slice(1)}`);
const utf8 = new TextEncoder();

/** The values of {@linkcode PayloadEncoding}. */
export const PAYLOAD_ENCODINGS = ["auto", "text", "base64"] as const;

/**
 * The field that holds a payload in JSON:
 *
 * - `auto`: `payload`, a JSON value or a string, by the event's `content-type` or else by its bytes.
 * - `text`: `payload_text`, always a string; `payload_base64` if the bytes are not that text in UTF-8.
 * - `base64`: `payload_base64`.
 */
export type PayloadEncoding = typeof PAYLOAD_ENCODINGS[number];

/**
 * Formats an event as `{"id","time","topic","payload"}`, and `"headers"` and `"original_time"` if it has them. A
 * payload that is JSON stays as it is, digit for digit. Other text becomes a string, and other bytes `null`. Control
 * characters are escaped. If `parseEventLine` could not restore each byte of the payload from that, the line also has
 * `"payload_base64"`.
 *
 * @returns the line, without a newline
 */
export function encodeEventJson(event: RawEvent, encoding?: PayloadEncoding): Uint8Array {
  return encodeEnvelope(event, formatPayloadFields(event, encoding));
}

/**
 * Formats an event for a program that needs only the bytes of the payload, not its text:
 * `{"id","time","topic","payload_base64"}`. `"headers"` and `"original_time"` are as in {@linkcode encodeEventJson}.
 * There is also `"via"` if a link has copied the event.
 *
 * @returns the line, without a newline
 */
export function encodeEventBase64Json(event: RawEvent): Uint8Array {
  const payload = formatBase64Field(event.payload);
  return encodeEnvelope(event, event.via === undefined ? payload : `${payload},"via":${JSON.stringify(event.via)}`);
}

function encodeEnvelope({ id, time, topic, headers, originalTime }: RawEvent, fields: string): Uint8Array {
  const optionalFields = `${formatHeadersField(headers)}${formatOriginalTimeField(originalTime)}`;
  return encodeTerminalSafeJson(`${JSON.stringify({ id, time, topic }).slice(0, -1)},${fields}${optionalFields}}`);
}

/**
 * Encodes JSON as UTF-8 and escapes the characters that control a terminal. They only occur in strings. Half of a
 * surrogate pair becomes U+FFFD.
 */
export function encodeTerminalSafeJson(text: string): Uint8Array {
  const json = replaceLoneSurrogates(text);
  const bytes = utf8.encode(json);
  // DEL is the only one of them in ASCII. A search for one character is far faster than the expression.
  if (bytes.length === json.length && !json.includes("\x7f")) return bytes;
  return utf8.encode(json.replace(UNSAFE_IN_JSON, toUnicodeEscape));
}

function toUnicodeEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/**
 * Formats a payload as fields of a JSON object: `"payload"`, and also `"payload_base64"` if a reader could not restore
 * each byte from the first. Strict parsers take the result: half of a surrogate pair becomes U+FFFD, and JSON beyond
 * their limits becomes a string.
 *
 * @param event the event's payload, and the headers that may declare its type
 * @param encoding selects which fields hold the payload
 * @param isLossless whether the reader restores each byte of JSON other than a string, given its text
 * `@default for the reader of encodeEventJson`
 * @returns the fields, without braces around them
 */
export function formatPayloadFields(
  { payload, headers }: EventContent,
  encoding: PayloadEncoding = "auto",
  isLossless: (text: string) => boolean = isLosslessAsJsonLine,
): string {
  if (encoding !== "auto") {
    const text = encoding === "text" ? readText(payload, headers) : undefined;
    if (text === undefined) return formatBase64Field(payload);
    const field = `"payload_text":${JSON.stringify(text)}`;
    return isTranscoded(payload, headers, text) ? `${field},${formatBase64Field(payload)}` : field;
  }
  const readable = readPayload(payload, headers);
  if (readable === undefined) return `"payload":null,${formatBase64Field(payload)}`;
  const { text, json, hasDroppedMark } = readable;
  const hasOtherBytes = hasDroppedMark || isTranscoded(payload, headers, text);
  if (json === undefined || !fitsParserLimits(text)) {
    const field = `"payload":${JSON.stringify(text)}`;
    // A reader would add quotes or the text mark to JSON that arrives as a string.
    const isMeantAsJson = json !== undefined || isJsonMediaType(headers?.["content-type"] ?? "");
    return hasOtherBytes || isMeantAsJson ? `${field},${formatBase64Field(payload)}` : field;
  }
  const { value } = json;
  const wellFormed = replaceLoneSurrogates(text);
  const field = `"payload":${toSingleLineJson(wellFormed)}`;
  const isRestorable = typeof value === "string"
    ? jsonToPayload(value, markText(value, headers)) === text
    : isLossless(text);
  return wellFormed === text && isRestorable && !hasOtherBytes ? field : `${field},${formatBase64Field(payload)}`;
}

/** Whether the text of a payload has other bytes in UTF-8 than in the payload's charset. */
function isTranscoded(payload: Uint8Array | string, headers: EventHeaders | undefined, text: string): boolean {
  return hasOtherCharset(headers) && readText(payload) !== text;
}

/** Whether `parseEventLine` returns a JSON payload unchanged. It keeps the characters that the line has. */
function isLosslessAsJsonLine(text: string): boolean {
  return text.trim().length === text.length && !CHANGED_ON_LINE.test(text);
}

/**
 * Removes the newlines of a JSON text. Parsing and writing it again could change it: 12345678901234567890 does not fit
 * a double.
 */
export function toSingleLineJson(json: string): string {
  // In JSON, a newline only occurs between tokens, where a space means the same. `includes` is the faster search.
  return json.includes("\n") || json.includes("\r") ? json.trim().replace(/[\r\n]+/g, " ") : json.trim();
}

/** Formats a payload as the field that holds each of its bytes. */
function formatBase64Field(payload: Uint8Array | string): string {
  return `"payload_base64":"${encodeBase64(typeof payload === "string" ? utf8.encode(payload) : payload)}"`;
}

/**
 * Formats headers as a field that follows others.
 *
 * @returns a comma and the field; an empty text if there are none
 */
export function formatHeadersField(headers: EventHeaders | undefined): string {
  return headers === undefined ? "" : `,"headers":${JSON.stringify(headers)}`;
}

/**
 * Formats the time of the original of a copy as a field that follows others.
 *
 * @returns a comma and the field; an empty text if there is none
 */
function formatOriginalTimeField(time: string | undefined): string {
  return time === undefined ? "" : `,"original_time":${JSON.stringify(time)}`;
}
