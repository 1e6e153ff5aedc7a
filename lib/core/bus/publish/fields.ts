/**
 * The fields with which a client publishes an event. A line of JSON, an envelope and the query of a URL all use these
 * names and values, so the same fields give the same event, or the same refusal.
 *
 * @module
 */
import { parseBase64 } from "../../../platform/encoding/base64.ts";
import { isRecord, MAX_QUOTED_LENGTH } from "../../../platform/runtime/options.ts";
import { parseDuration } from "../../../platform/time/duration.ts";
import { parseTime, resolveTime, type TimeRole } from "../../../platform/time/parse.ts";
import { type EventContent, type EventHeaders, jsonToPayload, markText } from "../../event/event.ts";
import { checkHeaders, parsePriority, PRIORITY_HEADER, PRIORITY_RANGE, RETAIN_HEADER } from "../../event/headers.ts";
import type { RawPublishOptions } from "../bus.ts";
import { isVia, MAX_HOPS } from "../identity.ts";
import { decodeKeyQuota, type KeyQuota } from "./key_quota.ts";
import {
  decodeProducer,
  isIdempotencyKey,
  isKeyForMs,
  KEY_CHARACTERS,
  KEY_FOR_RANGE,
  PRODUCER_EXPECTED,
} from "./options.ts";

/** The options that the fields of an event set. Its priority and its retention are among the headers. */
export type EventOptions = Pick<
  RawPublishOptions,
  | "headers"
  | "key"
  | "keyForMs"
  | "keyQuota"
  | "producer"
  | "due"
  | "cron"
  | "timeZone"
  | "ttlMs"
  | "time"
  | "via"
>;

/** The result of {@linkcode parseEventOptions} for an event without options. */
export const NO_OPTIONS: EventOptions = {};

/** Throws the interface's error for a field. `problem` follows the name, as in `takes true or false`. */
export type RefuseField = (name: string, problem: string) => never;

/** The value of each field, once it is parsed. */
interface FieldValues extends Required<Pick<EventOptions, "key" | "producer" | "due" | "cron" | "time" | "via">> {
  readonly headers: Readonly<Record<string, unknown>>;
  readonly key_for: number;
  readonly key_quota: KeyQuota;
  readonly tz: string;
  readonly ttl: number;
  readonly ttl_ms: number;
  readonly priority: number;
  readonly retain: boolean;
  readonly original_time: string;
}

/** The name of a field, besides those for the topic and the payload. */
export type FieldName = keyof FieldValues;

/** The valid values of a field. */
interface Syntax<Value> {
  /** Describes them, for an error. */
  readonly expected: string;
  /** Parses a JSON value, or the text of a query parameter. Returns `undefined` if it is invalid. */
  parse(value: unknown): Value | undefined;
  /** Returns why a value is invalid although it has the expected form. */
  explain?(value: unknown): string | undefined;
}

function createTextSyntax<Value>(expected: string, parse: (text: string) => Value | undefined): Syntax<Value> {
  return { expected, parse: (value) => typeof value === "string" ? parse(value) : undefined };
}

function createTimeSyntax(expected: string, role: TimeRole): Syntax<string> {
  return {
    ...createTextSyntax(expected, (text) => parseTime(text, role)),
    explain(value) {
      const time = typeof value === "string" ? resolveTime(value, role) : undefined;
      return typeof time === "object" ? time.reason : undefined;
    },
  };
}

/** Returns the syntax of a number or a Boolean, which may also be written as a text. */
function createScalarSyntax<Value>(expected: string, parse: (text: string) => Value | undefined): Syntax<Value> {
  return { expected, parse: (value) => typeof value === "object" ? undefined : parse(String(value)) };
}

function createFieldTable(): { readonly [Name in FieldName]: Syntax<FieldValues[Name]> } {
  const time = createTimeSyntax("a time such as 2026-12-01T08:00:00Z", "absolute");
  const flag = createScalarSyntax("true or false", (text) => /^(true|false)$/.test(text) ? text === "true" : undefined);
  return {
    headers: { expected: "an object with a text for each name", parse: (value) => isRecord(value) ? value : undefined },
    key: { expected: `a text of ${KEY_CHARACTERS}`, parse: (value) => isIdempotencyKey(value) ? value : undefined },
    key_for: createTextSyntax(`a length of time such as "30d", ${KEY_FOR_RANGE}`, parseKeyFor),
    key_quota: { expected: 'an object with a "user" and a "limit"', parse: decodeKeyQuota },
    producer: { expected: PRODUCER_EXPECTED, parse: decodeProducer },
    due: createTimeSyntax("a time, or a length of time such as 10m", "future"),
    cron: createTextSyntax('a text such as "0 3 * * *"', String),
    tz: createTextSyntax('a text such as "Europe/Berlin"', String),
    ttl: createTextSyntax('a length of time such as "30s"', (text) => parseDuration(text)?.milliseconds),
    ttl_ms: createScalarSyntax("a number of milliseconds", (text) => /^\d/.test(text) ? parseNumber(text) : undefined),
    priority: createScalarSyntax(PRIORITY_RANGE, parsePriority),
    retain: flag,
    time,
    original_time: time,
    via: {
      expected: `a list of identities of buses, ${MAX_HOPS} at most`,
      parse: (value) => isVia(value) ? value : undefined,
    },
  };
}

function parseKeyFor(text: string): number | undefined {
  const milliseconds = parseDuration(text)?.milliseconds;
  return isKeyForMs(milliseconds) ? milliseconds : undefined;
}

function parseNumber(text: string): number | undefined {
  return Number.isFinite(Number(text)) ? Number(text) : undefined;
}

// The annotation lets the bundle of a client leave out the table.
const FIELDS = /* @__PURE__ */ createFieldTable();

/**
 * The names that people write in place of a field: those of the library's options, of `ollie pub`, and of other
 * brokers. To ignore one would publish another event than its publisher means. They lack `_` and `-` here.
 */
const NEAR_MISSES: { readonly [Name in FieldName]?: readonly string[] } = {
  due: ["due", "delay", "at", "in", "runat", "sendat", "deliverat", "publishat", "scheduledat", "notbefore"],
  ttl: ["ttl", "timetolive", "expire", "expires", "expiry", "expiration"],
  cron: ["cron", "cronexpression", "schedule"],
  tz: ["tz", "timezone"],
  key: ["key", "idempotencykey", "dedupkey", "dedupekey", "deduplicationkey", "deduplicationid"],
  key_for: ["keyfor", "keyttl", "keyexpires", "dedupwindow", "deduplicationwindow", "duplicatewindow"],
  priority: ["priority", "prio", "jobpriority"],
  retain: ["retain", "retained"],
  headers: ["headers", "header"],
  time: ["time"],
  original_time: ["originaltime"],
};

/** The end of a name such as `delayMs`, `ttl_seconds` or `expires_at`. */
const UNIT_SUFFIX = /(?:ms|millis|secs?|seconds|minutes|at|in|date|time)$/;

/** Maps each near miss to its field. A message can have a hundred thousand names. */
function indexNearMisses(): ReadonlyMap<string, FieldName> {
  const names = Object.keys(NEAR_MISSES).filter(isFieldName);
  return new Map(names.flatMap((name) => NEAR_MISSES[name]?.map((miss) => [miss, name] as const) ?? []));
}

const FIELDS_BY_NEAR_MISS = /* @__PURE__ */ indexNearMisses();

/** Returns the field that an unknown name probably means; `undefined` if it is not near any. */
export function findIntendedField(name: string): FieldName | undefined {
  const letters = name.toLowerCase().replace(/[-_]/g, "");
  return FIELDS_BY_NEAR_MISS.get(letters) ?? FIELDS_BY_NEAR_MISS.get(letters.replace(UNIT_SUFFIX, ""));
}

/**
 * Parses the options of an event. Unknown fields are allowed, since an export or a job has fields of its own.
 *
 * @param ignored names that have another meaning on this interface, or in this message
 * @returns only the options that the fields set
 * @throws {Error} The interface's error, if a value is invalid or a name is a near miss.
 */
export function parseEventOptions(
  fields: Readonly<Record<string, unknown>>,
  refuse: RefuseField,
  ignored: readonly string[],
): EventOptions {
  let values: Record<string, unknown> | undefined;
  for (const name in fields) {
    if (ignored.includes(name)) continue;
    if (isFieldName(name)) {
      const value = fields[name];
      // A client may have a field `producer` for its own use.
      if (name === "producer" && Object(value).sequence === undefined) continue;
      (values ??= {})[name] = FIELDS[name].parse(value) ?? refuse(name, describeWrongValue(name, value));
    } else {
      const intended = findIntendedField(name);
      if (intended !== undefined) refuse(quoteValue(name).slice(1, -1), `is unknown; write ${describeField(intended)}`);
    }
  }
  return values === undefined ? NO_OPTIONS : toEventOptions(values, refuse);
}

function isFieldName(name: string): name is FieldName {
  return Object.hasOwn(FIELDS, name);
}

function describeWrongValue(name: FieldName, value: unknown): string {
  const reason = value === null ? "leave the field out" : FIELDS[name].explain?.(value);
  return `takes ${FIELDS[name].expected}, not ${quoteValue(value)}${reason === undefined ? "" : `: ${reason}`}`;
}

function describeField(name: FieldName): string {
  return `${name}, which takes ${FIELDS[name].expected}`;
}

function quoteValue(value: unknown): string {
  return JSON.stringify(typeof value === "string" ? value.slice(0, MAX_QUOTED_LENGTH) : value)
    .slice(0, MAX_QUOTED_LENGTH + '""'.length).toWellFormed();
}

function toEventOptions(values: Partial<FieldValues>, refuse: RefuseField): EventOptions {
  const { key, producer, due, cron, tz, ttl, ttl_ms, priority, retain, time, original_time, via } = values;
  if (ttl !== undefined && ttl_ms !== undefined) refuse("ttl_ms", "does not go with ttl; write one of them");
  let headers = values.headers && checkHeaders(values.headers, (reason) => refuse("headers", `are invalid: ${reason}`));
  if (priority !== undefined) headers = { ...headers, [PRIORITY_HEADER]: `${priority}` };
  if (retain) headers = { ...headers, [RETAIN_HEADER]: "true" };
  // Most events have few options, and spreading them all costs a tenth of the time of an envelope.
  const options: { -readonly [Name in keyof EventOptions]: EventOptions[Name] } = {};
  if (headers !== undefined) options.headers = headers;
  if (key !== undefined) options.key = key;
  if (values.key_for !== undefined) options.keyForMs = values.key_for;
  if (values.key_quota !== undefined) options.keyQuota = values.key_quota;
  if (producer !== undefined) options.producer = producer;
  if (due !== undefined) options.due = due;
  if (cron !== undefined) options.cron = cron;
  if (tz !== undefined) options.timeZone = tz;
  if ((ttl ?? ttl_ms) !== undefined) options.ttlMs = ttl ?? ttl_ms;
  if ((original_time ?? time) !== undefined) options.time = original_time ?? time;
  if (via !== undefined) options.via = via;
  return options;
}

/** Returns the fields of a client's checked options. Each interface adds the headers, the producer and the TTL. */
export function toEventFields(options: EventOptions): { readonly [Name in FieldName]?: unknown } {
  const { via, time, key, keyForMs, keyQuota, due, cron, timeZone: tz } = options;
  const lasting = keyForMs === undefined ? undefined : { key_for: `${Math.ceil(keyForMs)}ms`, key_quota: keyQuota };
  return { via, time, key, ...lasting, due, cron, tz };
}

/** The fields that can hold a payload. */
export interface PayloadFields {
  /** A JSON value, or a `JsonText`. */
  readonly payload?: unknown;
  readonly payload_text?: unknown;
  readonly payload_base64?: unknown;
}

/**
 * Parses the payload of an event: its `payload_base64`, else its `payload_text`, else its `payload`.
 *
 * @param headers the event's headers, which may declare the payload's type
 * @returns the payload, and the headers with the text mark if `payload` needs it
 * @throws {Error} The interface's error, if the payload is missing or malformed.
 */
export function parseEventContent(
  { payload, payload_text, payload_base64 }: PayloadFields,
  headers: EventHeaders | undefined,
  refuse: RefuseField,
): EventContent {
  if (payload_base64 !== undefined) {
    return { payload: parseBase64(payload_base64) ?? refuse("payload_base64", "is not base64"), headers };
  }
  if (payload_text !== undefined) {
    if (typeof payload_text === "string") return { payload: payload_text, headers };
    refuse("payload_text", `takes a text such as "1.10", not ${quoteValue(payload_text)}`);
  }
  if (payload === undefined) refuse("payload", "is missing; write any JSON value, or payload_base64 for bytes");
  const marked = markText(payload, headers);
  return { payload: jsonToPayload(payload, marked), headers: marked };
}
