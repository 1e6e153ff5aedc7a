/**
 * The envelope: the JSON text that a hub and its clients send each other.
 *
 * ```json
 * { "type": "message.sent", "id": "conv-123", "payload": { "text": "hello" } }
 * ```
 *
 * `lib/core/event/topic.ts` converts between an event's topic and its `type` and `id`.
 *
 * A payload is a JSON value. {@linkcode decodeEnvelopeContent} makes bytes of it and {@linkcode formatEnvelope} reads
 * them, so that every JSON value and every byte string passes every interface unchanged.
 *
 * @module
 */
import {
  type EventOptions,
  NO_OPTIONS,
  parseEventContent,
  parseEventOptions,
  type RefuseField,
} from "../../core/bus/publish/fields.ts";
import { type EventContent, type EventHeaders, jsonToPayload } from "../../core/event/event.ts";
import { formatHeadersField, formatPayloadFields, type PayloadEncoding } from "../../core/event/json.ts";
import { RESERVED_PREFIX, sanitizeTopic, topicToTypeAndId } from "../../core/event/topic.ts";
import { parseBase64 } from "../../platform/encoding/base64.ts";
import {
  extractRawField,
  isMinifiedJson,
  isPortableJson,
  JsonText,
  keepJsonText,
  parseJson,
  parsePlainJson,
  stringifyJson,
} from "../../platform/encoding/json.ts";
import { type ErrorCode, markPublic, type PublicText } from "../../platform/errors/bus_error.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";

/** A parsed envelope. */
export interface Envelope extends EventOptions {
  /** Type of the event. A type that begins with `__` is a control message. */
  readonly type: string;
  /** Id that the event concerns, such as that of a user; empty if there is none. */
  readonly id: string;
  /**
   * Any JSON value. A number, an array or an object is a `JsonText`. In control messages, that is so only for a
   * `__ping`, since the answer repeats its payload.
   */
  readonly payload: unknown;
  /** The bytes of the payload in base64, where the JSON value does not determine them. */
  readonly payload_base64?: string;
  /** The exact text of the payload, in place of the JSON value. */
  readonly payload_text?: unknown;
  /** The options among these fields, if it has any. */
  readonly options?: EventOptions;
  /** Milliseconds for which the client has queued the event. The hub subtracts them from the time to live. */
  readonly age_ms?: number;
  /** `ref` of the event without which this one must not be published; `null` starts such a chain. */
  readonly follows?: number | null;
  /** Asks for an answer, which repeats the value. */
  readonly ref?: unknown;
  /** Whether this is a control message with just `type`, `"id": ""` and `payload`, as in the basic protocol. */
  readonly isBasic?: true;
}

type WritableEnvelope = { -readonly [Field in keyof Envelope]: Envelope[Field] };

/** Maximum characters of a `ref`, as JSON. The hub keeps it until it answers. */
const MAX_REF_CHARACTERS = 1000;

/** The fields of an envelope that are not options of its event. */
const OWN_FIELDS = ["type", "id", "payload", "ref", "follows", "age_ms"];

/** An envelope with `at` and `time` is one that the hub sent. A client that publishes it again publishes a new event. */
const DELIVERY_FIELDS = ["type", "id", "payload", "at", "time", "original_time"];

/** The options of a `__subscribe` whose loss its client would not notice, if it wrote them beside the payload. */
const PERIOD_FIELDS = ["replay", "since", "after", "until"];

/** The error for a text that is not an envelope. The message names the reason. */
export class EnvelopeError extends Error {
  /** `"EnvelopeError"`. */
  override name = "EnvelopeError";
  /** The code that the client receives. `@default {"invalid"}` */
  readonly code: ErrorCode;
  /** The topic or filter that is wrong, if the envelope has several. */
  readonly topic: string | undefined;
  /** The `ref` of the envelope, if the parser has read it. */
  readonly ref: unknown;

  /** @param options the topic or filter that is wrong, and the cause */
  constructor(
    message: string,
    options: ErrorOptions & { readonly topic?: string; readonly code?: ErrorCode; readonly ref?: unknown } = {},
  ) {
    super(message, options);
    this.topic = options.topic;
    this.ref = options.ref;
    this.code = options.code ?? "invalid";
  }

  /** The message for the clients of a server. It is about their own input. */
  get publicText(): PublicText {
    return markPublic(this.message);
  }
}

/**
 * Parses a frame as an envelope. If the frame has no `id`, the envelope's id is empty.
 *
 * @throws {EnvelopeError} If the text is not an envelope.
 *
 * @example
 * ```ts
 * import { EnvelopeError, parseEnvelope } from "./envelope.ts";
 * import assert from "node:assert/strict";
 *
 * assert.deepEqual(parseEnvelope('{"type":"color","payload":"red"}'), { type: "color", id: "", payload: "red" });
 * assert.throws(() => parseEnvelope('{"type":5}'), EnvelopeError);
 * ```
 */
export function parseEnvelope(text: string): Envelope {
  const decoded = parseFrameJson(text);
  if (typeof decoded !== "object" || decoded === null || Array.isArray(decoded)) {
    throw new EnvelopeError('this is not an envelope; an envelope is {"type": ..., "id": ..., "payload": ...}');
  }
  const fields = decoded as Readonly<Record<string, unknown>>;
  const { type, id = "", payload_text, payload_base64, ref } = fields;
  if (typeof type !== "string" || type === "") throw new EnvelopeError('an envelope needs a "type", which is a string');
  if (typeof id !== "string") throw new EnvelopeError('"id" takes a string');
  if (payload_base64 === undefined && payload_text === undefined && !("payload" in decoded)) {
    throw new EnvelopeError('an envelope needs a "payload", which may be null');
  }
  const isInterpretedByHub = type.startsWith(RESERVED_PREFIX) && type !== "__ping";
  const payload = isInterpretedByHub
    ? fields.payload
    : keepJsonText(fields.payload, () => extractRawField(text, "payload"));
  // Most envelopes have no further fields, and spreading them all costs a tenth of the time.
  const envelope: WritableEnvelope = { type, id, payload: payload ?? null };
  if (ref !== undefined) {
    envelope.ref = Number.isSafeInteger(ref) ? ref : parseRef(keepJsonText(ref, () => extractRawField(text, "ref")));
  }
  if (!isControl(envelope)) addEventFields(envelope, fields);
  const misplaced = type === "__subscribe" ? PERIOD_FIELDS.find((name) => name in fields) : undefined;
  if (misplaced !== undefined) refuseField(misplaced, 'is beside the payload; write it beside "topic"', envelope.ref);
  if (isInterpretedByHub && fields.id === "" && Object.keys(fields).length === 3) envelope.isBasic = true;
  return envelope;
}

/** Parses the fields that only the envelope of an event has. */
function addEventFields(envelope: WritableEnvelope, fields: Readonly<Record<string, unknown>>): void {
  const { payload_text, payload_base64, at, time, age_ms, follows } = fields;
  const refuse: RefuseField = (name, problem) => refuseField(name, problem, envelope.ref);
  const isDelivery = at !== undefined && time !== undefined;
  const options = parseEventOptions(fields, refuse, isDelivery ? DELIVERY_FIELDS : OWN_FIELDS);
  // The hub passes the options on as one value.
  if (options !== NO_OPTIONS) Object.assign(envelope, options).options = options;
  if (payload_text !== undefined) envelope.payload_text = payload_text;
  if (typeof payload_base64 === "string") envelope.payload_base64 = payload_base64;
  else if (payload_base64 !== undefined) refuse("payload_base64", "is not base64");
  if (typeof age_ms === "number" && age_ms >= 0) envelope.age_ms = age_ms;
  else if (age_ms !== undefined) refuse("age_ms", "takes a number of milliseconds");
  if (follows === null || typeof follows === "number") envelope.follows = follows;
  else if (follows !== undefined) refuse("follows", "takes a number or null");
}

function parseFrameJson(text: string): unknown {
  try {
    return parsePlainJson(text);
  } catch (error) {
    throw new EnvelopeError(`this is not JSON that can be read: ${errorMessage(error)}`);
  }
}

function refuseField(name: string, problem: string, ref?: unknown): never {
  throw new EnvelopeError(`"${name}" ${problem}`, { ref });
}

function parseRef(ref: unknown): unknown {
  const text = stringifyJson(ref);
  if (text.length > MAX_REF_CHARACTERS) throw new EnvelopeError(`"ref" has more than ${MAX_REF_CHARACTERS} characters`);
  if (!isPortableJson(text)) {
    throw new EnvelopeError('"ref" has deep nesting, a huge number or a lone surrogate; use a small number or a text');
  }
  const value = ref instanceof JsonText ? parseJson(text) : ref;
  if (typeof value !== "object" || value === null) return value;
  // As objects, a `ref` can take twenty times the memory of its JSON. `text` may be a slice that keeps its frame alive.
  const json = JSON.stringify(value);
  return { toJSON: () => parseJson(json) };
}

/** Whether an envelope is a control message, not an event. */
export function isControl({ type }: Envelope): boolean {
  return type.startsWith(RESERVED_PREFIX);
}

/**
 * Returns the payload and the headers that a hub stores for an envelope.
 *
 * @throws {EnvelopeError} If the envelope's `payload_base64` or `payload_text` is invalid.
 */
export function decodeEnvelopeContent(envelope: Envelope): EventContent {
  return parseEventContent(envelope, envelope.headers, refuseField);
}

/**
 * Returns the payload that goes with the headers of an envelope, as {@linkcode jsonToPayload} converts it.
 *
 * @throws {EnvelopeError} If the envelope's `payload_base64` is not base64.
 */
export function decodeEnvelopePayload({ payload, payload_base64, headers }: Partial<Envelope>): Uint8Array | string {
  if (payload_base64 === undefined) return jsonToPayload(payload, headers);
  const bytes = parseBase64(payload_base64);
  if (bytes === undefined) throw new EnvelopeError('"payload_base64" is not base64');
  return bytes;
}

/**
 * Formats the envelope of an event. Its payload is the JSON value of the bytes, else a string. Where
 * {@linkcode decodeEnvelopeContent} would not return the same bytes, `payload_base64` has them as well. That is so for
 * bytes that are not UTF-8, and for JSON with a byte order mark or with white space, which the hub removes.
 *
 * @param encoding the encoding of the payload `@default {"auto"}`
 * @returns the text of a frame
 */
export function formatEnvelope(
  event: EventContent & { readonly topic: string },
  encoding?: PayloadEncoding,
): string {
  const { topic, headers } = event;
  const payload = formatPayloadFields(event, encoding, isMinifiedJson);
  return `${formatEnvelopeStart(sanitizeTopic(topic))},${payload}${formatHeadersField(headers)}}`;
}

/**
 * Formats an envelope whose payload is JSON already.
 *
 * @param json the payload as JSON, on one line
 */
export function formatJsonEnvelope(topic: string, json: string, headers?: EventHeaders): string {
  return `${formatEnvelopeStart(topic)},"payload":${json}${formatHeadersField(headers)}}`;
}

/** The type of the envelope that a hub sends in place of an expired event. Its `id` is the topic of that event. */
export const EXPIRY_NOTICE = "__expired";

/** Formats the opening brace of an envelope, and its fields `type` and `id`. */
function formatEnvelopeStart(topic: string): string {
  const { type, id } = topicToTypeAndId(topic);
  return `{"type":${JSON.stringify(type)},"id":${JSON.stringify(id)}`;
}

/**
 * Adds fields to an envelope.
 *
 * @param envelope a result of {@linkcode formatEnvelope}
 * @param fields a JSON object
 */
export function appendFields(envelope: string, fields: string): string {
  return fields === "{}" ? envelope : `${envelope.slice(0, -1)},${fields.slice(1)}`;
}

/** Maximum number of texts that a hub searches for at once. */
export const MAX_SEARCH_TERMS = 10;
/** Maximum characters of each search term. */
export const MAX_SEARCH_TERM_LENGTH = 100;

/**
 * The `payload_base64` of an envelope. In the text that is searched, only the envelope's `headers` can follow it. If
 * the payload itself has a field `payload_base64` with `headers` after it, that matches, too.
 */
const BASE64_FIELD_PATTERN = /,"payload_base64":"[\w+/=]*"(?=$|,"headers":)/;

/**
 * Finds the payload in an envelope as the hub writes it, with the headers that follow it. It does not parse the
 * envelope, since the dashboard searches thousands of them each time that the user presses a key.
 *
 * The hub and the dashboard share it.
 *
 * @param line an envelope with `at` and `time`
 */
export function extractSearchableText(line: string): string {
  // Within a string, the quotes would have backslashes.
  const start = line.indexOf(',"payload":') + ',"payload":'.length;
  const end = line.lastIndexOf(',"at":"');
  return decodeJsonEscapes(line.slice(start, end < start ? -1 : end).replace(BASE64_FIELD_PATTERN, ""));
}

/** Replaces the escapes that JSON allows and does not need, such as Python's `\u00fc`, and the `\/` of PHP. */
export function decodeJsonEscapes(json: string): string {
  const escapes = /\\\\|(?:\\u[\da-fA-F]{4}|\\\/){1,1000}/g;
  return json.replace(
    escapes,
    (found) => found === "\\\\" ? found : JSON.stringify(JSON.parse(`"${found}"`)).slice(1, -1),
  );
}

/** Returns the fields of a JSON value; none, if it is not an object. */
export function toRecord(value: unknown): Readonly<Record<string, unknown>> {
  // The fields of any object have names.
  return typeof value === "object" && value !== null ? value as Readonly<Record<string, unknown>> : {};
}
