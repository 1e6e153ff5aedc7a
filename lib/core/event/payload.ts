/**
 * Checks of payloads: their type, and their length.
 *
 * @module
 */
import { measureUtf8 } from "../../platform/encoding/bytes.ts";
import { refuseEvent } from "../../platform/errors/bus_error.ts";
import { OversizedEventError } from "./errors.ts";
import type { RawEvent } from "./event.ts";
import { MAX_PAYLOAD_BYTES } from "./limits.ts";

const utf8 = new TextEncoder();

/**
 * Converts a payload of any length to bytes.
 *
 * @param topic the event's topic, for the error
 * @param payload a string becomes UTF-8, bytes stay as they are
 * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`, as can happen in JavaScript.
 * @throws {RefusedEventError} If the payload is a string that is not well-formed Unicode.
 */
export function toPayloadBytes(topic: string, payload: Uint8Array | string): Uint8Array {
  if (typeof payload === "string") {
    if (payload.isWellFormed()) return utf8.encode(payload);
    const remedy = "cut text between characters, or publish it as JSON";
    refuseEvent(topic, `its payload holds half of a surrogate pair, which UTF-8 cannot encode; ${remedy}`);
  }
  // Not `instanceof`: the bytes may come from another realm, such as a frame of a page.
  if (ArrayBuffer.isView(payload) && payload[Symbol.toStringTag] === "Uint8Array") return payload;
  throw new TypeError(
    `cannot publish ${JSON.stringify(topic)}: its payload is ${describeType(payload)}; ` +
      "pass a string or a Uint8Array, such as JSON.stringify(value)",
  );
}

/**
 * Converts a payload to bytes, for a bus with the length limit.
 *
 * @param topic the event's topic, for the error
 * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
 * @throws {RefusedEventError} If the payload is longer than {@linkcode MAX_PAYLOAD_BYTES}, or not well-formed Unicode.
 */
export function validatePayload(topic: string, payload: Uint8Array | string): Uint8Array {
  const bytes = toPayloadBytes(topic, payload);
  if (bytes.length <= MAX_PAYLOAD_BYTES) return bytes;
  const reason = `its payload has ${bytes.length} bytes, and ${MAX_PAYLOAD_BYTES} are allowed`;
  refuseEvent(topic, `${reason}; publish its location instead`, "refused");
}

/**
 * Checks the length of a payload before the event is delivered. Another program may have stored a longer one.
 *
 * @param busName the bus, for the error
 * @returns the event, or the error to report in its place if its payload is longer than {@linkcode MAX_PAYLOAD_BYTES}
 */
export function enforcePayloadLimit(busName: string, event: RawEvent): RawEvent | OversizedEventError {
  const { id, time, topic, payload: { length } } = event;
  return length <= MAX_PAYLOAD_BYTES ? event : new OversizedEventError(busName, { id, time, topic }, length);
}

/** Describes a value that is not a payload, such as `an Object`. */
function describeType(value: unknown): string {
  const name = Object.prototype.toString.call(value).slice("[object ".length, -1);
  return value === null || value === undefined ? String(value) : `${/^[AEIO]/.test(name) ? "an" : "a"} ${name}`;
}

/** Returns the bytes of a payload, without encoding a text. */
export function measurePayload(payload: Uint8Array | string): number {
  return typeof payload === "string" ? measureUtf8(payload) : payload.length;
}
