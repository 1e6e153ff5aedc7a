/**
 * Reads the messages of a hub. The server at an address may not be a hub, so this checks every member.
 *
 * @module
 */
import { isIdentity, isVia } from "../../core/bus/identity.ts";
import type { Position } from "../../core/bus/position/position.ts";
import type { EventParts } from "../../core/event/event.ts";
import { isHeaders } from "../../core/event/headers.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { type ErrorCode, parseErrorCode } from "../../platform/errors/error_code.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { decodeEnvelopePayload, type Envelope, EnvelopeError, toRecord } from "../../protocols/hub/envelope.ts";

const utf8 = new TextEncoder();

/** The start of the year 10000, in milliseconds since 1970. ISO 8601 writes later times in another form. */
const YEAR_10000_MS = 253_402_300_800_000;

/** An envelope from a hub or a client. */
export interface ReceivedEnvelope extends Envelope {
  /** Id of the event, if the hub sent it. */
  readonly at?: string;
  /** Time of publication, if the hub sent it. */
  readonly time?: string;
  /** The position after the event, if the hub sent it. */
  readonly position?: Position;
  /** If the event is a copy with a new date: the time of the original. */
  readonly original_time?: string;
}

/** The payload of a control envelope. */
export interface ControlPayload {
  /** The topics or filters that it concerns. */
  readonly topic?: unknown;
  /** `ref` of the request that it answers. */
  readonly ref?: unknown;
  /** A sentence that describes an error or a gap. */
  readonly reason: string;
  /** Whether the hub would refuse the same request again. */
  readonly refused: boolean;
  /** The code of an error. */
  readonly code: ErrorCode;
  /** Identity of the hub's bus. */
  readonly identity: string | undefined;
  /** Names of the features of the hub's bus. */
  readonly capabilities: readonly unknown[] | undefined;
  /** Id of the event before a gap. */
  readonly after: string | undefined;
  /** Id of the event that was published, or of the last one in a gap. */
  readonly at: string | undefined;
  /** Topics of the events in a gap, if the hub reports them. */
  readonly topics: readonly string[] | undefined;
  /** A position, if the hub reports one. */
  readonly position: Position | undefined;
  /** The end of the stored events, if a replay needs it to resume. */
  readonly end: Position | undefined;
  /** A time, whose meaning depends on the type of the envelope. */
  readonly time: string | undefined;
}

/**
 * Reads an envelope.
 *
 * @param text a frame, or a line of one
 * @param parse parses JSON
 * @returns `undefined` if it is not an envelope
 */
export function parseReceivedEnvelope(text: string, parse: (text: string) => unknown): ReceivedEnvelope | undefined {
  return toReceivedEnvelope(tryOrUndefined(() => parse(text)));
}

/**
 * Reads an envelope that has been parsed.
 *
 * @param value a JSON value
 * @returns `undefined` if it is not an envelope
 */
export function toReceivedEnvelope(value: unknown): ReceivedEnvelope | undefined {
  const members = toRecord(value);
  const { type, id = "", payload = null, payload_base64, via, headers, at, time, position, original_time, ref } =
    members;
  if (typeof type !== "string" || type === "" || typeof id !== "string") return undefined;
  if (payload_base64 !== undefined && typeof payload_base64 !== "string") return undefined;
  if (at !== undefined && typeof at !== "string") return undefined;
  if (time !== undefined && typeof time !== "string") return undefined;
  return {
    type,
    id,
    payload,
    payload_base64,
    at,
    time,
    ref: ref ?? undefined,
    ...typeof position === "string" ? { position } : {},
    ...typeof original_time === "string" ? { original_time } : {},
    ...isVia(via) ? { via } : {},
    ...isHeaders(headers) ? { headers } : {},
  };
}

/**
 * Returns the event of an envelope that has its `at` and `time`.
 *
 * @param hub name of the hub in errors
 * @throws {BusError} If the envelope is not one of a hub.
 */
export function toEventParts(hub: string, topic: string, received: ReceivedEnvelope): EventParts {
  const { at: id, time, original_time: originalTime, via, headers } = received;
  if (id === undefined || time === undefined) {
    throw new BusError("failed", `${hub} sent an event without "at" and "time", so it is not a hub`);
  }
  try {
    const payload = decodeEnvelopePayload(received);
    return {
      id,
      time,
      originalTime,
      topic,
      payload: typeof payload === "string" ? utf8.encode(payload) : payload,
      via,
      headers,
    };
  } catch (error) {
    if (!(error instanceof EnvelopeError)) throw error;
    throw new BusError("failed", `${hub}: ${error.message}, so it is not a hub`, { cause: error });
  }
}

/**
 * Reads the payload of a control envelope.
 *
 * @param payload a JSON value
 */
export function parseControlPayload(payload: unknown): ControlPayload {
  const { topic, ref, code, reason, refused, identity, capabilities, after, at, topics, position, end, time } =
    toRecord(
      payload,
    );
  return {
    topic,
    ref,
    reason: typeof reason === "string" ? reason : "it gave no reason",
    refused: refused === true,
    code: parseErrorCode(code) ?? (refused === true ? "refused" : "failed"),
    identity: isIdentity(identity) ? identity : undefined,
    capabilities: Array.isArray(capabilities) ? capabilities : undefined,
    after: typeof after === "string" ? after : undefined,
    at: typeof at === "string" ? at : undefined,
    topics: Array.isArray(topics) && topics.every((topic) => typeof topic === "string") ? topics : undefined,
    position: typeof position === "string" ? position : undefined,
    end: typeof end === "string" ? end : undefined,
    time: validateTimestamp(time),
  };
}

/** Returns a time that the client can calculate with; `undefined` if the value is not one. */
function validateTimestamp(value: unknown): string | undefined {
  if (typeof value !== "string") return undefined;
  const milliseconds = parseEpochMs(value);
  return milliseconds >= 0 && milliseconds < YEAR_10000_MS ? value : undefined;
}
