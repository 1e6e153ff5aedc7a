/**
 * Reads a payload as text or as a JSON value, if it is one.
 *
 * @module
 */
import { tryDecodeUtf8 } from "../encoding/bytes.ts";
import { isTooComplex, JsonText, MAX_VALUE_DEPTH } from "../encoding/json.ts";
import { tryOrUndefined } from "../runtime/errors.ts";

/** A payload that is text. */
export interface ReadablePayload {
  /** The payload as text. */
  readonly text: string;
  /** The JSON value of the text, with its numbers rounded to doubles; `undefined` if the text is not JSON. */
  readonly json: { readonly value: unknown } | undefined;
}

/** The characters that JSON can begin with. This test takes a tenth of the time that a failed `JSON.parse` takes. */
const JSON_START_PATTERN = /^[\s{["\-\dtfn]/;

/**
 * Reads a payload as text.
 *
 * @param payload any bytes
 * @returns `undefined` if the payload is not UTF-8, or looks like JSON that is too complex
 */
export function readPayload(payload: Uint8Array): ReadablePayload | undefined {
  const text = tryDecodeUtf8(payload);
  if (text === undefined || isTooComplex(text, MAX_VALUE_DEPTH)) return undefined;
  return { text, json: JSON_START_PATTERN.test(text) ? tryParseJson(text) : undefined };
}

/**
 * Converts a JSON value to a payload. A string that is not JSON itself becomes that string, any other value its JSON
 * text.
 *
 * @param value a JSON value, or a {@linkcode JsonText}
 */
export function jsonToPayload(value: unknown): string {
  if (value instanceof JsonText) return value.text;
  // Half of a surrogate pair can be written in JSON, but not in UTF-8.
  const isJson = typeof value !== "string" || !value.isWellFormed() ||
    (JSON_START_PATTERN.test(value) && (isTooComplex(value, MAX_VALUE_DEPTH) || tryParseJson(value) !== undefined));
  return isJson ? JSON.stringify(value) : value;
}

function tryParseJson(text: string): { readonly value: unknown } | undefined {
  return tryOrUndefined(() => ({ value: JSON.parse(text) }));
}
