/**
 * Keeps a published string a string. It is stored as its bytes. If subscribers would read those as JSON, as with
 * `12345`, its event gets a `content-type`: the text mark.
 *
 * @module
 */
import type { EventHeaders } from "./event.ts";
import { looksLikeJson, readText } from "./readable_payload.ts";

/** The `content-type` that marks a text. It is the one that `fetch` sends with a string. */
export const TEXT_MARK = "text/plain;charset=UTF-8";

/** The payload and the headers of an event that is to be published. */
export interface EventContent {
  readonly payload: Uint8Array | string;
  readonly headers?: EventHeaders;
}

/** Returns the headers to publish a value with. Only a string that looks like JSON and has no type adds the mark. */
export function markText(value: unknown, headers?: EventHeaders): EventHeaders | undefined {
  return !headers?.["content-type"] && needsTextMark(value) ? { ...headers, "content-type": TEXT_MARK } : headers;
}

/** Whether a value is a string that UTF-8 can hold, and whose bytes alone would be read as JSON. */
export function needsTextMark(value: unknown): value is string {
  return typeof value === "string" && looksLikeJson(value) && value.isWellFormed();
}

/** Returns the headers other than the mark; `undefined` if there are none. */
export function removeTextMark(headers: EventHeaders | undefined): EventHeaders | undefined {
  if (headers?.["content-type"] !== TEXT_MARK) return headers;
  const { "content-type": _mark, ...others } = headers;
  return Object.keys(others).length === 0 ? undefined : others;
}

/** Replaces the mark with JSON's quotes for a bus without headers, so that its subscribers get the same value. */
export function adaptTextMark(content: EventContent, capabilities: { readonly headers: boolean }): EventContent {
  const { payload, headers } = content;
  if (capabilities.headers || headers?.["content-type"] !== TEXT_MARK) return content;
  const text = readText(payload);
  return { payload: needsTextMark(text) ? JSON.stringify(text) : payload, headers: removeTextMark(headers) };
}
