/**
 * An event in an HTTP message: its headers, and its payload as the body. Some headers have the same name in both. The
 * others are prefixed with {@linkcode HEADER_PREFIX}. So the headers that a client, a proxy or a browser adds do not
 * become headers of the event, and those programs ignore the event's headers.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type EventHeaders, readPayload, TEXT_MARK } from "../../core/event/event.ts";
import { LARGE_MESSAGE_BYTES, waitForLongTurn } from "../../platform/async/fair_share.ts";
import { tryDecodeUtf8 } from "../../platform/encoding/bytes.ts";
import { createOverloadError, HttpError } from "../../platform/network/http_error.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { type MemoryBudget, ReassemblyBuffer } from "../../platform/runtime/memory_budget.ts";
import type { Visitor } from "../auth/visitor.ts";
import { SMALL_BODY_BYTES } from "./transports/transport.ts";

/** Begins the name of a header that is only for the event: `ollie-header-NAME`. */
const HEADER_PREFIX = "ollie-header-";

/** The headers that need no prefix. */
const UNPREFIXED_HEADERS = /^(?:content-type|traceparent|tracestate|ce-.*)$/;

/** Content types that `curl -d` and `fetch` add to any body. To set one on an event, a client prefixes the header. */
const CLIENT_DEFAULT_CONTENT_TYPES = ["application/x-www-form-urlencoded", TEXT_MARK];

/** A header of an HTTP message, with its name in lower case. */
export type HttpHeader = readonly [name: string, value: string];

/** Reads the headers of an event from those of a request that publishes it. */
export function toEventHeaders(headers: Iterable<HttpHeader>): EventHeaders {
  const eventHeaders: Record<string, string> = {};
  for (const [name, value] of headers) {
    if (name.startsWith(HEADER_PREFIX)) eventHeaders[name.slice(HEADER_PREFIX.length)] = decodeHeader(value);
    // A prefixed header overrides the unprefixed one.
    else if (UNPREFIXED_HEADERS.test(name) && !CLIENT_DEFAULT_CONTENT_TYPES.includes(value)) {
      eventHeaders[name] ??= decodeHeader(value);
    }
  }
  return eventHeaders;
}

/** Returns the headers of an event as those of a response. */
export function toResponseHeaders(headers: EventHeaders = {}): Record<string, string> {
  const fields: Record<string, string> = {};
  for (const [name, value] of Object.entries(headers)) {
    fields[UNPREFIXED_HEADERS.test(name) ? name : `${HEADER_PREFIX}${name}`] = encodeHeader(value);
  }
  return fields;
}

/**
 * Detects the media type of a payload whose event has no `content-type`.
 *
 * @param decoded the result of `readPayload` for the payload
 * @returns `undefined` if the payload is not text
 */
export function detectContentType(payload: Uint8Array, decoded = readPayload(payload)): string | undefined {
  if (decoded === undefined) return undefined;
  return decoded.json === undefined ? "text/plain; charset=utf-8" : "application/json";
}

/** Returns the media type of a `Content-Type`, or of an item of `Accept`: in lower case, without parameters. */
export function parseMediaType(value: string | null): string {
  return (value ?? "").split(";", 1)[0].trim().toLowerCase();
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
  return tryDecodeUtf8(Buffer.from(value, "latin1")) ?? value;
}

/**
 * Removes from a `Priority` header what browsers and proxies add to order their requests, such as `u=3, i`.
 *
 * @returns the rest, which is the priority that the client has set; empty if there is none
 * @see https://www.rfc-editor.org/rfc/rfc9218#section-4
 */
export function stripHttpPriority(value: string): string {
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
 * @param request a request that has a body
 * @param verify receives the body before it is decoded, and rejects to refuse it
 * @throws {HttpError} If the body is too large before or after decoding, has another encoding, or does not arrive.
 */
export function readBody(
  request: Request,
  visitor: Visitor,
  limits: BodyLimits,
  verify?: (rawBody: Uint8Array) => Promise<void>,
): Promise<Uint8Array> {
  const read = () => readAndDecode(request, limits, verify);
  return hasSmallBody(request) && !request.headers.has("content-encoding") ? read() : visitor.limitUpload(read);
}

function hasSmallBody({ headers }: Request): boolean {
  return Number(headers.get("content-length") ?? NaN) <= SMALL_BODY_BYTES && !headers.has("transfer-encoding");
}

async function readAndDecode(
  request: Request,
  limits: BodyLimits,
  verify?: (rawBody: Uint8Array) => Promise<void>,
): Promise<Uint8Array> {
  const encoding = request.headers.get("content-encoding")?.toLowerCase() || "identity";
  if (!["identity", "gzip", "x-gzip"].includes(encoding)) {
    const message = `cannot decode a body with Content-Encoding ${JSON.stringify(encoding)}; use gzip, or no encoding`;
    throw new HttpError(415, message, { "accept-encoding": "gzip" });
  }
  const rawBody = await readBytes(request, limits);
  await verify?.(rawBody);
  if (encoding === "identity") return rawBody;
  const { gunzipSync } = await import("node:zlib");
  // A few kilobytes can take milliseconds to decode.
  await waitForLongTurn();
  try {
    // The result is a part of a larger buffer.
    return new Uint8Array(gunzipSync(rawBody, { maxOutputLength: limits.maxBytes }));
  } catch (error) {
    if (error instanceof RangeError) throw createTooLargeError(limits.maxBytes);
    throw new HttpError(400, `cannot decode the body as gzip: ${errorMessage(error)}`);
  }
}

/** Returns the error for a payload of more than `maxBytes`. */
export function createTooLargeError(maxBytes: number): HttpError {
  return new HttpError(413, `the event is too large: this hub accepts ${maxBytes} bytes`);
}

async function readBytes(request: Request, { maxBytes, memory }: BodyLimits): Promise<Uint8Array> {
  const createBudgetError = () =>
    createOverloadError("the server has no memory left for partly received messages; retry later");
  const createTruncationError = () => new HttpError(400, "the connection closed before the end of the body");
  const length = Number(request.headers.get("content-length") ?? NaN);
  if (length > maxBytes) throw createTooLargeError(maxBytes);
  if (hasSmallBody(request)) {
    // This creates no stream, which is the most expensive part of a small request.
    const bytes = await request.bytes().catch(() => Promise.reject(createTruncationError()));
    // A middleware may have replaced the body, and kept the header.
    if (bytes.length > maxBytes) throw createTooLargeError(maxBytes);
    return bytes;
  }
  const body = new ReassemblyBuffer(maxBytes, memory);
  // `for await` would release the reader, which creates two errors with their stacks: 5 % of the time of a POST.
  const reader = request.body?.getReader();
  try {
    for (let chunk; (chunk = (await reader?.read())?.value) !== undefined;) {
      if (body.size + chunk.length > maxBytes) throw createTooLargeError(maxBytes);
      if (!body.add(chunk)) throw createBudgetError();
    }
    // The caller may parse it. Thousands of clients can complete a body at the same time, so always wait.
    if (body.size > LARGE_MESSAGE_BYTES) await waitForLongTurn();
    // The memory budget may have evicted this body meanwhile. Without this check, the event would be empty.
    if (body.isDropped) throw createBudgetError();
    return body.take();
  } catch (error) {
    await reader?.cancel().catch(() => {});
    throw error instanceof HttpError ? error : createTruncationError();
  } finally {
    body.clear();
  }
}

/**
 * Restores each + of a value. In a URL, it means a space, but these values have no spaces. Users who paste a value do
 * not write %2B for its +.
 */
export function restorePlusSigns(text: string): string {
  return text.replaceAll(" ", "+");
}
