/**
 * A request to an HTTP/1.1 server, over a connection of any kind. `fetch` makes its connections itself.
 *
 * @module
 */
import { bytesOfCharacters } from "../internal/bytes.ts";
import type { DuplexStream, Input } from "../internal/network/input.ts";
import { headLength } from "./head.ts";

/** A request. */
export interface ClientRequest {
  /** Such as `GET`. */
  readonly method: string;
  /** The path, with the query. */
  readonly path: string;
  /** More fields of the head, with their names. */
  readonly fields?: readonly string[];
  /** The body; none by default. */
  readonly body?: string;
}

/** The head of an answer. */
export interface ResponseHead {
  /** The HTTP status. */
  readonly status: number;
  /** Length of the body, if the server says it. */
  readonly length: number | undefined;
}

/** Maximum bytes of the head of an answer. Another kind of server may send without end. */
const MAX_HEAD_BYTES = 64 * 1024;

const utf8 = new TextEncoder();
const latin1 = new TextDecoder("latin1");

/**
 * Sends a request, and reads the head of the answer.
 *
 * @param stream the connection
 * @param input what is read from it; afterwards, it begins with the body
 * @param request the request
 * @throws {Error} If there is no answer, or it is not HTTP/1.1.
 */
export async function request(stream: DuplexStream, input: Input, request: ClientRequest): Promise<ResponseHead> {
  const { method, path, fields = [], body } = request;
  const content = utf8.encode(body);
  const sized = body === undefined ? [] : [`Content-Length: ${content.length}`];
  const head = [`${method} ${path} HTTP/1.1`, "Host: localhost", ...fields, ...sized, "", ""].join("\r\n");
  await writeAll(stream, bytesOfCharacters(head));
  await writeAll(stream, content);
  let length;
  while ((length = headLength(input.bytes, 0)) < 0) {
    if (input.size > MAX_HEAD_BYTES) throw new Error("the server does not speak HTTP/1.1");
    if (!await input.fill()) throw new Error("the server closed the connection without an answer");
  }
  const answer = latin1.decode(input.bytes.subarray(0, length));
  input.consume(length);
  const [, status] = /^HTTP\/1\.1 (\d{3})\b/.exec(answer) ?? [];
  if (status === undefined) throw new Error("the server does not speak HTTP/1.1");
  const [, size] = /^content-length: *(\d+)\r?$/im.exec(answer) ?? [];
  return { status: Number(status), length: size === undefined ? undefined : Number(size) };
}

/**
 * Writes all bytes to a connection.
 *
 * @param stream the connection
 * @param bytes any bytes
 */
export async function writeAll(stream: DuplexStream, bytes: Uint8Array): Promise<void> {
  for (let done = 0; done < bytes.length;) done += await stream.write(bytes.subarray(done));
}
