/**
 * The charset of a payload: the one that its `content-type` names, or else UTF-8.
 *
 * @module
 */
import { tryDecodeUtf8 } from "../../platform/encoding/bytes.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";

/** The headers of an event, by names in lower case. `event.ts` imports this module, so its type is not available. */
type EventHeaders = Readonly<Record<string, string>>;

/** The parameter `charset`, with its label as the group. It skips the usual label, which needs no new decoder. */
const CHARSET_PARAMETER = /;\s*charset\s*=\s*"?(?!utf-8)([\w.:-]+)"?/i;

/** A byte order mark that was read in the wrong byte order. Unicode reserves it, so that no text begins with it. */
const SWAPPED_BYTE_ORDER_MARK = "\ufffe";

const encoder = new TextEncoder();
const utf8 = new TextDecoder();

/** Returns a decoder for the charset of a `content-type`; `undefined` for UTF-8, and for a label that names none. */
function createDecoder(headers: EventHeaders | undefined, fatal: boolean): TextDecoder | undefined {
  const label = headers?.["content-type"]?.match(CHARSET_PARAMETER)?.[1];
  if (label === undefined) return undefined;
  const decoder = tryOrUndefined(() => new TextDecoder(label, { fatal }));
  return decoder?.encoding === "utf-8" ? undefined : decoder;
}

/**
 * Returns a payload as text. Text in UTF-8 keeps a byte order mark, since a published string may begin with U+FEFF.
 *
 * @returns `undefined` if the bytes are not valid in their charset
 */
export function readText(payload: Uint8Array | string, headers?: EventHeaders): string | undefined {
  if (typeof payload === "string") return payload;
  const decoder = createDecoder(headers, true);
  if (decoder === undefined) return tryDecodeUtf8(payload);
  const text = tryOrUndefined(() => decoder.decode(payload));
  return text?.startsWith(SWAPPED_BYTE_ORDER_MARK) ? undefined : text;
}

/** Returns a payload as text, without a byte order mark. U+FFFD stands for bytes that are not valid in their charset. */
export function readLossyText(payload: Uint8Array, headers?: EventHeaders): string {
  return (createDecoder(headers, false) ?? utf8).decode(payload);
}

/** Whether the `content-type` names a charset other than UTF-8. */
export function hasOtherCharset(headers: EventHeaders | undefined): boolean {
  return createDecoder(headers, false) !== undefined;
}

/**
 * Returns the headers to store a payload with. A string is stored as UTF-8. If the charset of its `content-type` would
 * make another text of those bytes, it becomes `utf-8`, as in `XMLHttpRequest`.
 *
 * @param headers by names in lower case
 * @returns the same object if nothing changes
 */
export function correctCharset(
  payload: Uint8Array | string,
  headers: EventHeaders | undefined,
): EventHeaders | undefined {
  if (typeof payload !== "string" || headers === undefined || !hasOtherCharset(headers)) return headers;
  if (readText(encoder.encode(payload), headers) === payload) return headers;
  return { ...headers, "content-type": headers["content-type"].replace(CHARSET_PARAMETER, "; charset=utf-8") };
}
