/**
 * Converts between a payload and its JSON value, for every interface. "Payload types" in `docs/reference/http.md` has
 * the rule.
 *
 * @module
 */
import { tryDecodeUtf8 } from "../../platform/encoding/bytes.ts";
import { isTooComplex, JsonText, MAX_VALUE_DEPTH } from "../../platform/encoding/json.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";

/** The header of an event that decides how its payload is read. */
type TypeHeader = { readonly "content-type"?: string };

/** A payload that is text. */
export interface ReadablePayload {
  /** The payload as text. */
  readonly text: string;
  /** The JSON value of the text, with its numbers rounded to doubles; `undefined` if it is not read as JSON. */
  readonly json: { readonly value: unknown } | undefined;
}

/** The characters that JSON can begin with. This test takes a tenth of the time that a failed `JSON.parse` takes. */
const JSON_START_PATTERN = /^[\s{["\-\dtfn]/;

/** Whether a media type is one of JSON, such as `application/json` or `application/ld+json; charset=utf-8`. */
export function isJsonMediaType(type: string): boolean {
  return /^[^/;]+\/(?:[^;]+\+)?json\s*(?:;|$)/i.test(type);
}

/** Returns a payload as text; `undefined` if it is not UTF-8. */
export function readText(payload: Uint8Array | string): string | undefined {
  return typeof payload === "string" ? payload : tryDecodeUtf8(payload);
}

/**
 * Reads a payload as text, and as JSON unless its event declares another type.
 *
 * @returns `undefined` if the payload is not UTF-8, or looks like JSON that is too complex
 */
export function readPayload(payload: Uint8Array | string, headers?: TypeHeader): ReadablePayload | undefined {
  const text = readText(payload);
  if (text === undefined) return undefined;
  const type = headers?.["content-type"];
  if (type && !isJsonMediaType(type)) return { text, json: undefined };
  if (isTooComplex(text, MAX_VALUE_DEPTH)) return undefined;
  return { text, json: JSON_START_PATTERN.test(text) ? tryParseJson(text) : undefined };
}

/**
 * Converts a JSON value to a payload. A string stays as it is, unless it would then be read as another value: a
 * publisher prevents that with `markText`. Any other value becomes its JSON text.
 *
 * @param value a JSON value, or a {@linkcode JsonText}
 */
export function jsonToPayload(value: unknown, headers?: TypeHeader): string {
  if (value instanceof JsonText) return value.text;
  if (typeof value !== "string") return JSON.stringify(value);
  const type = headers?.["content-type"];
  if (type) return isJsonMediaType(type) ? JSON.stringify(value) : value;
  // Half of a surrogate pair can be written in JSON, but not in UTF-8.
  return !value.isWellFormed() || looksLikeJson(value) ? JSON.stringify(value) : value;
}

/** Whether a text without a `content-type` is read as something other than itself. */
export function looksLikeJson(text: string): boolean {
  return JSON_START_PATTERN.test(text) && (isTooComplex(text, MAX_VALUE_DEPTH) || tryParseJson(text) !== undefined);
}

function tryParseJson(text: string): { readonly value: unknown } | undefined {
  return tryOrUndefined(() => ({ value: JSON.parse(text) }));
}
