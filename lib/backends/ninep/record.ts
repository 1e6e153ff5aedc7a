/**
 * The lines of JSON that a 9P server sends from `event.json` and `pub.json`.
 *
 * @module
 */
import { isVia } from "../../core/bus/identity.ts";
import type { Position } from "../../core/bus/position/position.ts";
import { RawEvent } from "../../core/event/event.ts";
import { computeDeadline, isHeaders } from "../../core/event/headers.ts";
import { parseBase64 } from "../../platform/encoding/base64.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";

/** The fields that each event has. */
const EVENT_KEYS = ["id", "time", "topic", "payload_base64"] as const;

const utf8 = new TextDecoder();

/**
 * Parses one line of JSON from the server.
 *
 * @param keys the required fields, each a string
 * @param address the server, for the error
 * @throws {BusError} If a required field is missing.
 */
export function parseRecord<Key extends string>(
  line: Uint8Array,
  keys: readonly Key[],
  address: string,
): Record<Key, string> & Readonly<Record<string, unknown>> {
  // Text that is not JSON has no fields.
  const record: Readonly<Record<string, unknown>> | null = tryOrUndefined(() => JSON.parse(utf8.decode(line))) ?? null;
  const missing = keys.find((key) => typeof record?.[key] !== "string");
  if (missing !== undefined) {
    throw new BusError("failed", `${address} sent a line without "${missing}": it is not a bus of Ollie`);
  }
  // The check above has established the type.
  return record as Record<Key, string>;
}

/**
 * Parses a line of `event.json` that was requested with `payload=base64`.
 *
 * @param address the server, for errors
 * @returns the event, and the position after it, if the bus keeps events
 * @throws {BusError} If the line is not an event.
 */
export function parseEventRecord(line: Uint8Array, address: string): { event: RawEvent; position?: Position } {
  const record = parseRecord(line, EVENT_KEYS, address);
  const { id, time, original_time, topic, payload_base64, via, position } = record;
  const headers = isHeaders(record.headers) ? record.headers : undefined;
  const payload = parseBase64(payload_base64);
  if (payload === undefined) {
    throw new BusError("failed", `${address} sent a payload that is not base64: it is not a bus of Ollie`);
  }
  const event = new RawEvent({
    id,
    time,
    originalTime: toOptionalString(original_time),
    topic,
    payload,
    via: isVia(via) ? via : undefined,
    headers,
    deadline: computeDeadline(record.expires_in_ms, headers),
  });
  return { event, position: toOptionalString(position) };
}

/**
 * Parses the first line of `event.json` that was requested with `tell=position`.
 *
 * @param address the server, for errors
 * @returns the position where the events begin, and the end of the stored events, as far as the server reports them
 * @throws {BusError} If the line is not a JSON object.
 */
export function parseBounds(line: Uint8Array, address: string): { position?: Position; end?: Position } {
  const record = parseRecord(line, [], address);
  if (typeof record === "object" && record !== null) {
    return { position: toOptionalString(record.position), end: toOptionalString(record.end) };
  }
  throw new BusError("failed", `${address} sent a line that is not a position: it is not a bus of Ollie`);
}

function toOptionalString(field: unknown): string | undefined {
  return typeof field === "string" ? field : undefined;
}
