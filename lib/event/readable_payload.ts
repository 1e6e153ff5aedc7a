/**
 * Reads a payload as text or as a JSON value, if it is one.
 *
 * @module
 */
import { strictTextOf } from "../encoding/bytes.ts";
import { isTooComplex, JsonText, MAX_VALUE_DEPTH } from "../encoding/json.ts";
import { unlessThrown } from "../runtime/errors.ts";

/** A payload that is text. */
export interface ReadablePayload {
  /** The payload as text. */
  readonly text: string;
  /** The JSON value of the text, with its numbers rounded to doubles; `undefined` if the text is not JSON. */
  readonly json: { readonly value: unknown } | undefined;
}

/** The characters that JSON can begin with. This test takes a tenth of the time that a failed `JSON.parse` takes. */
const BEGINS_JSON = /^[\s{["\-\dtfn]/;

/**
 * Reads a payload as text.
 *
 * @param payload any bytes
 * @returns `undefined` if the payload is not UTF-8, or looks like JSON that is too complex
 */
export function readPayload(payload: Uint8Array): ReadablePayload | undefined {
  const text = strictTextOf(payload);
  if (text === undefined || isTooComplex(text, MAX_VALUE_DEPTH)) return undefined;
  return { text, json: BEGINS_JSON.test(text) ? parsed(text) : undefined };
}

/**
 * Converts a JSON value to a payload. A string that is not JSON itself becomes that string, any other value its JSON
 * text.
 *
 * @param value a JSON value, or a {@linkcode JsonText}
 */
export function payloadOfJson(value: unknown): string {
  if (value instanceof JsonText) return value.text;
  // Half of a surrogate pair can be written in JSON, but not in UTF-8.
  const isJson = typeof value !== "string" || !value.isWellFormed() ||
    (BEGINS_JSON.test(value) && (isTooComplex(value, MAX_VALUE_DEPTH) || parsed(value) !== undefined));
  return isJson ? JSON.stringify(value) : value;
}

function parsed(text: string): { readonly value: unknown } | undefined {
  return unlessThrown(() => ({ value: JSON.parse(text) }));
}
