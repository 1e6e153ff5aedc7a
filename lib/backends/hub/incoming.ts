/**
 * Reads the messages of a hub. The server at an address may not be a hub, so this checks every field.
 *
 * @module
 */
import { isVia } from "../../core/bus/identity.ts";
import type { Position } from "../../core/bus/position/position.ts";
import type { EventParts } from "../../core/event/event.ts";
import { computeDeadline, isHeaders } from "../../core/event/headers.ts";
import { typeAndIdToTopic } from "../../core/event/topic.ts";
import { extractRawField, keepJsonText } from "../../platform/encoding/json.ts";
import { BusError, prefixLocation } from "../../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import {
  decodeEnvelopePayload,
  type Envelope,
  EnvelopeError,
  EXPIRY_NOTICE,
  isControl,
  toRecord,
} from "../../protocols/hub/envelope.ts";
import { type HubMessage, type HubPayload, parseHubMessage } from "../../protocols/hub/message.ts";

const utf8 = new TextEncoder();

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
  /** When the event expires, on the clock of `programTime.now()`. */
  readonly deadline?: number;
}

type FieldPath = readonly [string, ...string[]];

/** An event from a hub. */
export interface ReceivedEvent {
  readonly type: "event";
  readonly topic: string;
  readonly envelope: ReceivedEnvelope;
  /** The message that has carried the event. */
  readonly text: string;
}

/** A message from a hub. `unknown` stands for a control message of a later version. */
export type Incoming = ReceivedEvent | (HubMessage & { readonly text: string }) | { readonly type: "unknown" };

/** Reads a frame, or a line of one. Returns `undefined` if it is not an envelope. */
export function parseIncoming(text: string): Incoming | undefined {
  const envelope = toReceivedEnvelope(tryOrUndefined(() => JSON.parse(text)));
  if (envelope === undefined || !isControl(envelope)) return toReceivedEvent(envelope, text);
  if (envelope.type === EXPIRY_NOTICE) {
    return { type: "event", topic: envelope.id, envelope: { ...envelope, deadline: 0 }, text };
  }
  const message = parseHubMessage(envelope.type, envelope.payload);
  return message === undefined ? { type: "unknown" } : Object.assign(message, { text });
}

/** Returns the event of an envelope; `undefined` if it has no topic. */
export function toReceivedEvent(envelope: ReceivedEnvelope | undefined, text: string): ReceivedEvent | undefined {
  return envelope && tryOrUndefined(() => ({ type: "event", topic: typeAndIdToTopic(envelope), envelope, text }));
}

/** Returns the error that a hub has reported. The hub has written its reason for clients, so that is public. */
export function toBusError(hub: string, { code, reason, refused }: HubPayload<"__error">): BusError {
  return new BusError(code ?? (refused ? "refused" : "failed"), prefixLocation(hub, reason));
}

/**
 * Reads an envelope that has been parsed.
 *
 * @returns `undefined` if the value is not an envelope
 */
export function toReceivedEnvelope(value: unknown): ReceivedEnvelope | undefined {
  const fields = toRecord(value);
  const { type, id = "", payload = null, payload_base64, via, at, time, position, original_time, ref } = fields;
  const headers = isHeaders(fields.headers) ? fields.headers : undefined;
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
    position: typeof position === "string" ? position : undefined,
    original_time: typeof original_time === "string" ? original_time : undefined,
    via: isVia(via) ? via : undefined,
    headers,
    deadline: computeDeadline(fields.expires_in_ms, headers),
  };
}

/**
 * Returns the parts of an event that has its `at` and `time`, with each byte of its payload.
 *
 * @param hub name of the hub in errors
 * @param path the fields of the message that lead to the payload, if the envelope is nested
 * @throws {BusError} If the envelope is not one of a hub.
 */
export function toEventParts(hub: string, event: ReceivedEvent, path?: FieldPath): EventParts {
  const { at: id, time, original_time: originalTime, via, headers, deadline } = event.envelope;
  if (id === undefined || time === undefined) {
    throw new BusError("failed", `${hub} sent an event without "at" and "time", so it is not a hub`);
  }
  try {
    const payload = decodeExactPayload(event, path);
    return { id, time, originalTime, topic: event.topic, payload, via, headers, deadline };
  } catch (error) {
    if (!(error instanceof EnvelopeError)) throw error;
    throw new BusError("failed", `${hub}: ${error.message}, so it is not a hub`, { cause: error });
  }
}

/** Returns the bytes of a payload. `JSON.parse` may have changed its numbers, so it reads those from the text. */
export function decodeExactPayload({ envelope, text }: ReceivedEvent, path: FieldPath = ["payload"]): Uint8Array {
  const { payload, payload_base64, headers } = envelope;
  const readText = () => path.reduce((outer, name) => extractRawField(outer, name) ?? "", text);
  const decoded = decodeEnvelopePayload({ payload: keepJsonText(payload, readText), payload_base64, headers });
  return typeof decoded === "string" ? utf8.encode(decoded) : decoded;
}
