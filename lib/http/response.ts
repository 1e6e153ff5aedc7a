/**
 * HTTP/1.1 responses as bytes.
 *
 * @module
 */
import { bytesOfCharacters } from "../internal/bytes.ts";

/** Minimum bytes of a large body. It is sent without making copies of it. */
export const LARGE_BYTES = 256 * 1024;

/** Reason phrases of the statuses that this server uses. */
const REASONS: Readonly<Record<number, string>> = {
  101: "Switching Protocols",
  200: "OK",
  201: "Created",
  204: "No Content",
  304: "Not Modified",
  400: "Bad Request",
  401: "Unauthorized",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  408: "Request Timeout",
  409: "Conflict",
  413: "Content Too Large",
  415: "Unsupported Media Type",
  426: "Upgrade Required",
  431: "Request Header Fields Too Large",
  500: "Internal Server Error",
  501: "Not Implemented",
  503: "Service Unavailable",
};

const utf8 = new TextEncoder();

/**
 * Encodes the head of a response.
 *
 * @param status such as 200
 * @param fields names and values; each character of a value is a byte
 * @param minor version of the request
 */
export function encodeHead(status: number, fields: Iterable<readonly [string, string]>, minor: 0 | 1 = 1): Uint8Array {
  let text = `HTTP/1.${minor} ${status} ${REASONS[status] ?? ""}\r\n`;
  for (const [name, value] of fields) text += `${name}: ${value}\r\n`;
  return bytesOfCharacters(`${text}\r\n`);
}

/**
 * Encodes a chunk of a body.
 *
 * @param bytes at least one
 */
export function encodeChunk(bytes: Uint8Array): Uint8Array {
  const size = utf8.encode(`${bytes.length.toString(16)}\r\n`);
  const chunk = new Uint8Array(size.length + bytes.length + 2);
  chunk.set(size);
  chunk.set(bytes, size.length);
  chunk[chunk.length - 2] = 13;
  chunk[chunk.length - 1] = 10;
  return chunk;
}

/** The end of a chunked body. */
export const LAST_CHUNK: Uint8Array = utf8.encode("0\r\n\r\n");

/**
 * Makes a response of one line.
 *
 * @param status such as 400
 * @param line without its end
 * @param headers further headers
 */
export function textResponse(status: number, line: string, headers: Readonly<Record<string, string>> = {}): Response {
  return sizedResponse(`${line}\n`, { status, headers: { "content-type": "text/plain; charset=utf-8", ...headers } });
}

/**
 * Makes a response with a `Content-Length`, so that its body is not chunked.
 *
 * @param body of the response
 * @param init its status and headers
 */
export function sizedResponse(
  body: string | Uint8Array,
  init: { readonly status?: number; readonly headers: Readonly<Record<string, string>> },
): Response {
  const bytes = typeof body === "string" ? utf8.encode(body) : body;
  const content = bytes.length < LARGE_BYTES ? new Uint8Array(bytes) : new ReadableStream({
    start(controller) {
      controller.enqueue(bytes);
      controller.close();
    },
  });
  return new Response(content, { ...init, headers: { ...init.headers, "content-length": String(bytes.length) } });
}
