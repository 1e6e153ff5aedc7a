/**
 * Converts between the messages of `node:http` and the `Request` and `Response` of a handler.
 *
 * @module
 */
import { type IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { finished } from "node:stream/promises";
import { createSizedResponse } from "../app.ts";
import { SMALL_BODY_BYTES } from "./transport.ts";

/** Maximum number of requests of a connection that wait for earlier ones. */
export const MAX_PIPELINED_REQUESTS = 32;

/** The headers of a response whose values are added to those that a middleware has set. Others replace them. */
const ADDITIVE_HEADERS = ["set-cookie", "vary"];

/** Refuses to open a WebSocket for a request that `node:http` has not emitted as `upgrade`. */
export function refuseUpgrade(): Response {
  return createBadRequestResponse("it is not a WebSocket handshake");
}

/** Refuses a request that `node:http` has emitted as `upgrade`, although it asks for no WebSocket. */
export function refuseOtherProtocol(): Response {
  return createBadRequestResponse("it offers another protocol, such as h2c; make the client use HTTP/1.1");
}

function createBadRequestResponse(reason: string): Response {
  return createSizedResponse(`cannot read this request: ${reason}\n`, { status: 400, headers: {} });
}

/** Converts a request, or returns the response that refuses it. Express shortens `url`, and keeps `originalUrl`. */
export function toRequest(
  incoming: IncomingMessage & { readonly originalUrl?: string },
  isSecure: boolean,
  signal: AbortSignal,
): Request | Response {
  const { method, originalUrl: url = incoming.url ?? "/", rawHeaders, headers: { host = "localhost" } } = incoming;
  if (incoming.readableDidRead) {
    return createBadRequestResponse("its body was already read; mount the hub before body parsers");
  }
  const scheme = isSecure || "encrypted" in incoming.socket && incoming.socket.encrypted ? "https" : "http";
  // Each character of the target is a byte.
  const target = url.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`).replace(/^\*$/, "/");
  try {
    return new Request(target.startsWith("/") ? `${scheme}://${host}${target}` : target, {
      method,
      headers: rawHeaders.flatMap((name, index): [string, string][] =>
        index % 2 === 0 ? [[name, rawHeaders[index + 1]]] : []
      ),
      body: method === "GET" || method === "HEAD" ? undefined : toBody(incoming),
      signal,
      // WORKAROUND(Deno 2.9.6): Node needs this for a stream, and Deno's types lack it.
      ...{ duplex: "half" },
    });
  } catch {
    return createBadRequestResponse("its method or its host is malformed");
  }
}

function toBody(incoming: IncomingMessage): BodyInit {
  const length = Number(incoming.headers["content-length"] ?? Infinity);
  if (length <= SMALL_BODY_BYTES && incoming.complete) return incoming.read() ?? new Uint8Array();
  // A handler that cancels the body may still respond.
  const chunks = incoming.iterator({ destroyOnReturn: false });
  return ReadableStream.from(length <= SMALL_BODY_BYTES ? joinChunks(chunks, length) : chunks);
}

/**
 * Joins the small chunks of a body. A client can send each byte by itself, and a list of such chunks would take
 * hundreds of times their size.
 */
async function* joinChunks(chunks: AsyncIterable<Uint8Array>, length: number): AsyncGenerator<Uint8Array> {
  const body = new Uint8Array(length);
  let offset = 0;
  for await (const chunk of chunks) {
    body.set(chunk, offset);
    offset += chunk.length;
  }
  yield body.subarray(0, offset);
}

/** Makes the response to an upgrade that the server refuses. It is the last one of its connection. */
export function createUpgradeRefusal(incoming: IncomingMessage, connection: Duplex): ServerResponse {
  const outgoing = new ServerResponse(incoming);
  outgoing.shouldKeepAlive = false;
  // `node:http` takes any `Duplex` in place of a socket.
  outgoing.assignSocket(connection as Socket);
  // A server emits these two events for its own responses.
  connection.on("drain", () => outgoing.emit("drain"));
  return outgoing.once("finish", () => {
    connection.end().resume();
    outgoing.emit("close");
  });
}

/**
 * Sends a response, and its body as it is produced. Cancels a body of unknown length when `disconnected` is aborted.
 * Closes the connection if the body fails, so that the client does not take it for complete.
 */
export async function sendResponse(
  { status, headers, body }: Response,
  outgoing: ServerResponse,
  disconnected: AbortSignal,
): Promise<void> {
  const reader = body?.getReader();
  const cancel = () => reader?.cancel().catch(() => {});
  try {
    // A middleware may have responded meanwhile, such as one with a timeout.
    if (outgoing.headersSent) return;
    for (const [name, value] of headers) {
      if (ADDITIVE_HEADERS.includes(name)) outgoing.appendHeader(name, value);
      else outgoing.setHeader(name, value);
    }
    outgoing.writeHead(status);
    // Middleware such as `compression` replaces `write` and `end` with methods that take no callback.
    if (reader === undefined || headers.has("content-length")) {
      // Such a body is in memory already, so it needs no backpressure.
      for (let chunk; (chunk = (await reader?.read())?.value) !== undefined;) outgoing.write(chunk);
      outgoing.end();
      return await finished(outgoing);
    }
    outgoing.flushHeaders();
    if (disconnected.aborted) cancel();
    else disconnected.addEventListener("abort", cancel);
    await writeChunks(reader, outgoing);
  } catch {
    outgoing.destroy();
  } finally {
    await cancel();
  }
}

/** Writes a body as fast as the client reads. `pipeline` would hold several kilobytes for each idle stream. */
async function writeChunks(reader: ReadableStreamDefaultReader<Uint8Array>, outgoing: ServerResponse): Promise<void> {
  let resume: (() => void) | undefined;
  const wake = () => resume?.();
  outgoing.on("drain", wake);
  outgoing.on("close", wake);
  outgoing.on("error", () => outgoing.destroy());
  for (let chunk; (chunk = (await reader.read()).value) !== undefined;) {
    if (outgoing.destroyed) return;
    if (!outgoing.write(chunk)) await new Promise<void>((resolve) => resume = resolve);
  }
  outgoing.end();
  await finished(outgoing);
}
