/**
 * Encodes the values of an application, for events, requests and answers. Bytes stay as they are, a string is its
 * text, and any other value is JSON. So a script reads what a program has written.
 *
 * @module
 */
import { type EventContent, type EventHeaders, jsonToPayload, markText, readPayload } from "../event/event.ts";

/** A value in the form in which a client of a hub can send it without a further conversion. */
export type EncodedValue =
  /** A string that must stay one, even if it looks like JSON. */
  | { readonly text: string }
  /** The JSON of a value that is not a string. */
  | { readonly json: string }
  /** Bytes, or a text whose meaning its `content-type` gives. */
  | { readonly payload: Uint8Array | string };

/**
 * Encodes a value. `undefined` counts as `null`.
 *
 * @param topic the event's topic, for the error
 * @param headers the event's headers, by names in lower case
 * @throws {TypeError} If the value has no JSON, as a `Map` has none. Values inside it are not checked.
 */
export function encodeValue(topic: string, value: unknown = null, headers?: EventHeaders): EncodedValue {
  if (typeof value === "string") return headers?.["content-type"] ? { payload: value } : { text: value };
  if (isBytes(value)) return { payload: value };
  // `JSON.stringify` writes a typed array as an object, and a `Blob`, a `Map` or a `Promise` as {}.
  const json = !ArrayBuffer.isView(value) && JSON.stringify(value);
  if (!json || (json === "{}" && getKind(value) !== "Object" && !Object(value).toJSON)) {
    const reason = `its value (${getKind(value)}) is not JSON, a string or a Uint8Array`;
    throw new TypeError(`cannot publish ${JSON.stringify(topic)}: ${reason}; convert it first`);
  }
  // The JSON of a `Date` is a string.
  return json[0] === '"' ? { text: JSON.parse(json) } : { json };
}

/** Returns the payload and the headers of a value. A hub stores the same for the envelope of that value. */
export function toEventContent(value: EncodedValue, headers: EventHeaders | undefined): EventContent {
  if (!("text" in value)) return { payload: "json" in value ? value.json : value.payload, headers };
  const marked = markText(value.text, headers);
  return { payload: jsonToPayload(value.text, marked), headers: marked };
}

/** Returns the value of an event: JSON or a string; `null` for bytes that are not text. */
export function decodeValue({ payload, headers }: EventContent): unknown {
  const readable = readPayload(payload, headers);
  return readable?.json === undefined ? readable?.text ?? null : readable.json.value;
}

// Not `instanceof`: the bytes may come from another realm, such as that of a test.
function isBytes(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && getKind(value) === "Uint8Array";
}

function getKind(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
