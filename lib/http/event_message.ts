/**
 * An event in an HTTP message: its headers, and its payload as the body. Some headers have the same name in both. The
 * others are prefixed with {@linkcode MARK}. So the headers that a client, a proxy or a browser adds do not become
 * headers of the event, and those programs ignore the event's headers.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { LONG_BYTES, yieldForLongStep } from "../async/event_loop.ts";
import { strictTextOf } from "../encoding/bytes.ts";
import type { EventHeaders } from "../event/event.ts";
import { readPayload } from "../event/readable_payload.ts";
import { HttpError } from "../network/http_error.ts";
import { messageOf } from "../runtime/errors.ts";
import { IncompleteBytes, type MemoryBudget } from "../runtime/memory_budget.ts";

/** Begins the name of a header that is only for the event: `ollie-header-NAME`. */
const MARK = "ollie-header-";

/** The headers that need no prefix. */
const UNMARKED = /^(?:content-type|traceparent|tracestate|ce-.*)$/;

/** Content types that `curl -d` and `fetch` add to any body. To set one on an event, a client prefixes the header. */
const ADDED_BY_CLIENTS = ["application/x-www-form-urlencoded", "text/plain;charset=UTF-8"];

/** A header of an HTTP message, with its name in lower case. */
export type HttpHeader = readonly [name: string, value: string];

/**
 * Reads the headers of an event from those of a request that publishes it.
 *
 * @param headers of the request
 */
export function eventHeadersOf(headers: Iterable<HttpHeader>): EventHeaders {
  const found: Record<string, string> = {};
  for (const [name, value] of headers) {
    if (name.startsWith(MARK)) found[name.slice(MARK.length)] = decodeHeader(value);
    // A prefixed header overrides the unprefixed one.
    else if (UNMARKED.test(name) && !ADDED_BY_CLIENTS.includes(value)) found[name] ??= decodeHeader(value);
  }
  return found;
}

/**
 * Returns the headers of an event as those of a response.
 *
 * @param headers of the event
 */
export function responseHeadersOf(headers: EventHeaders = {}): Record<string, string> {
  const fields: Record<string, string> = {};
  for (const [name, value] of Object.entries(headers)) {
    fields[UNMARKED.test(name) ? name : `${MARK}${name}`] = encodeHeader(value);
  }
  return fields;
}

/**
 * Detects the media type of a payload whose event has no `content-type`.
 *
 * @param payload any bytes
 * @param read the result of `readPayload` for them
 * @returns `undefined` if it is not text
 */
export function contentTypeOf(payload: Uint8Array, read = readPayload(payload)): string | undefined {
  if (read === undefined) return undefined;
  return read.json === undefined ? "text/plain; charset=utf-8" : "application/json";
}

/** Encodes the value of a header: each byte of its UTF-8 becomes a character. */
export function encodeHeader(value: string): string {
  return Buffer.from(value).toString("latin1");
}

/**
 * Decodes the value of a header, in which each byte of the text is a character.
 *
 * @returns the value itself if it is not UTF-8
 */
export function decodeHeader(value: string): string {
  return strictTextOf(Buffer.from(value, "latin1")) ?? value;
}

/**
 * Removes from a `Priority` header what browsers and proxies add to order their requests, such as `u=3, i`.
 *
 * @returns the rest, which is the priority that the client has set; empty if there is none
 * @see https://www.rfc-editor.org/rfc/rfc9218#section-4
 */
export function withoutHttpPriority(value: string): string {
  return value.split(",").filter((member) => !/^(?:u=\d|i|i=\?[01])$/.test(member.trim())).join(",").trim();
}

/** Limits of a body. */
export interface BodyLimits {
  /** Maximum bytes of the body. */
  readonly maxBytes: number;
  /** The memory budget that incomplete bodies share. */
  readonly memory: MemoryBudget;
}

/**
 * Reads the body of a request, and decodes it if it is compressed with gzip.
 *
 * @param request with a body
 * @param limits of the body
 * @param verify receives the body before it is decoded, and rejects to refuse it
 * @throws {HttpError} If it is too large before or after that, has another encoding, or does not arrive.
 */
export async function readBody(
  request: Request,
  limits: BodyLimits,
  verify?: (sent: Uint8Array) => Promise<void>,
): Promise<Uint8Array> {
  const encoding = request.headers.get("content-encoding")?.toLowerCase() || "identity";
  if (!["identity", "gzip", "x-gzip"].includes(encoding)) {
    const message = `cannot decode a body with Content-Encoding ${JSON.stringify(encoding)}; use gzip, or no encoding`;
    throw new HttpError(415, message, { "accept-encoding": "gzip" });
  }
  const sent = await readBytes(request, limits);
  await verify?.(sent);
  if (encoding === "identity") return sent;
  const { gunzipSync } = await import("node:zlib");
  // A few kilobytes can take milliseconds to decode.
  await yieldForLongStep();
  try {
    // The result is a part of a larger buffer.
    return new Uint8Array(gunzipSync(sent, { maxOutputLength: limits.maxBytes }));
  } catch (error) {
    if (error instanceof RangeError) throw tooLarge(limits.maxBytes);
    throw new HttpError(400, `cannot decode the body as gzip: ${messageOf(error)}`);
  }
}

function tooLarge(maxBytes: number): HttpError {
  return new HttpError(413, `the event is too large: this hub accepts ${maxBytes} bytes`);
}

async function readBytes(request: Request, { maxBytes, memory }: BodyLimits): Promise<Uint8Array> {
  const tooMuch = () =>
    new HttpError(503, "too much is being received at once: send it again later", { "retry-after": "5" });
  if (Number(request.headers.get("content-length")) > maxBytes) throw tooLarge(maxBytes);
  const body = new IncompleteBytes(maxBytes, memory);
  // `for await` would release the reader, which creates two errors with their stacks: 5 % of the time of a POST.
  const reader = request.body?.getReader();
  try {
    for (let piece; (piece = (await reader?.read())?.value) !== undefined;) {
      if (body.size + piece.length > maxBytes) throw tooLarge(maxBytes);
      if (!body.add(piece)) throw tooMuch();
    }
    // The caller may parse it. Thousands of clients can complete a body at the same time, so always wait.
    if (body.size > LONG_BYTES) await yieldForLongStep();
    // The memory budget may have evicted this body meanwhile. Without this check, the event would be empty.
    if (body.isDropped) throw tooMuch();
    return body.take();
  } catch (error) {
    await reader?.cancel().catch(() => {});
    if (error instanceof HttpError) throw error;
    throw new HttpError(400, "the connection closed before the end of the body");
  } finally {
    body.clear();
  }
}

/**
 * Restores each + of a value. In a URL, it means a space, but these values have no spaces. Users who paste a value do
 * not write %2B for its +.
 */
export function withPlus(text: string): string {
  return text.replaceAll(" ", "+");
}
