/**
 * The timeouts of a client for an unresponsive server.
 *
 * @module
 */
import { concatenated } from "../encoding/bytes.ts";

/** Maximum time for a server to accept a connection, to answer a request, or to continue a response, in milliseconds. */
export const ANSWER_TIMEOUT_MS = 10_000;

/** Maximum time until an event is acknowledged, in milliseconds. It covers a failover. */
export const PUBLISH_TIMEOUT_MS = 30_000;

/** The remedy for a silent server. */
export const SILENCE_REMEDY = "check the address, and the log of the server";

/** The reason and that remedy, in words that can follow a colon. */
export const NO_ANSWER = `it does not answer; ${SILENCE_REMEDY}`;

/**
 * Waits for a response of a server.
 *
 * @param answer the promise of the response
 * @throws {DOMException} A `TimeoutError` with the message {@linkcode NO_ANSWER}, if the time is up.
 */
export async function awaitAnswer<Answer>(answer: Promise<Answer>): Promise<Answer> {
  const late = Promise.withResolvers<never>();
  // After a pause of the process, a timer runs before the response is read. So the timeout counts several ticks, of which a pause takes only one.
  const steps = 10;
  let step = 0;
  const timer = setInterval(() => {
    if (++step === steps) late.reject(new DOMException(NO_ANSWER, "TimeoutError"));
  }, ANSWER_TIMEOUT_MS / steps);
  try {
    return await Promise.race([answer, late.promise]);
  } finally {
    clearInterval(timer);
  }
}

/**
 * Reads the body of a response. It may take any time, as long as chunks keep arriving.
 *
 * @throws {DOMException} As {@linkcode awaitAnswer} does.
 */
export async function readAnswer(body: ReadableStream<Uint8Array> | null): Promise<Uint8Array> {
  const reader = body?.getReader();
  const pieces: Uint8Array[] = [];
  for (let piece; reader && (piece = (await awaitAnswer(reader.read())).value) !== undefined;) pieces.push(piece);
  return concatenated(pieces);
}

/** Whether a server has not answered in time. */
export function isTimeout(error: unknown): boolean {
  return error instanceof DOMException && error.name === "TimeoutError";
}
