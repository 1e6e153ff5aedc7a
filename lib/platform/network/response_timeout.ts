/**
 * The timeouts of a client for an unresponsive server.
 *
 * @module
 */
import { concatBytes } from "../encoding/bytes.ts";
import { realTime } from "../time/clock.ts";

/**
 * Maximum time for a server to accept a connection, to answer a request, or to continue a response, in milliseconds.
 */
export const RESPONSE_TIMEOUT_MS = 10_000;

/** Maximum time until an event is acknowledged, in milliseconds. It covers a failover. */
export const PUBLISH_TIMEOUT_MS = 30_000;

/** The remedy for a silent server. */
export const NO_RESPONSE_REMEDY = "check the address, and the log of the server";

/** The reason for a silent server with {@linkcode NO_RESPONSE_REMEDY}, in words that can follow a colon. */
export const NO_RESPONSE_REASON = `it does not answer; ${NO_RESPONSE_REMEDY}`;

/**
 * Waits for a response of a server.
 *
 * @throws {DOMException} A `TimeoutError` with the message {@linkcode NO_RESPONSE_REASON}, if the time is up.
 */
export async function awaitResponse<Result>(response: Promise<Result>): Promise<Result> {
  const timeout = Promise.withResolvers<never>();
  // After a pause of the process, a timer runs before the response is read. So the timeout counts several ticks, of
  // which a pause takes only one.
  const steps = 10;
  let step = 0;
  const timer = realTime.setInterval(() => {
    if (++step === steps) timeout.reject(new DOMException(NO_RESPONSE_REASON, "TimeoutError"));
  }, RESPONSE_TIMEOUT_MS / steps);
  try {
    return await Promise.race([response, timeout.promise]);
  } finally {
    realTime.clearInterval(timer);
  }
}

/**
 * Reads the body of a response. It may take any time, as long as chunks keep arriving.
 *
 * @throws {DOMException} As {@linkcode awaitResponse} does.
 */
export async function readResponseBody(body: ReadableStream<Uint8Array> | null): Promise<Uint8Array> {
  const reader = body?.getReader();
  const chunks: Uint8Array[] = [];
  for (let chunk; reader && (chunk = (await awaitResponse(reader.read())).value) !== undefined;) chunks.push(chunk);
  return concatBytes(chunks);
}

/** Whether a server has not answered in time. */
export function isTimeout(error: unknown): boolean {
  return error instanceof DOMException && error.name === "TimeoutError";
}
