/**
 * CloudEvents 1.0 as JSON: the structured mode of their HTTP binding. On the bus, the attributes of a CloudEvent are
 * headers of the event, with the names and values that the binary mode gives them: `ce-id`, `ce-source` and so on, and
 * `content-type`.
 *
 * @see https://github.com/cloudevents/spec
 * @module
 */
import type { RawBus } from "../../../core/bus/bus.ts";
import { readText } from "../../../core/event/charset.ts";
import { type EventHeaders, isJsonMediaType, type RawEvent, readPayload } from "../../../core/event/event.ts";
import { MAX_HEADER_CHARACTERS } from "../../../core/event/headers.ts";
import { encodeTerminalSafeJson, toSingleLineJson } from "../../../core/event/json.ts";
import { sanitizeTopic } from "../../../core/event/topic.ts";
import { encodeBase64, parseBase64 } from "../../../platform/encoding/base64.ts";
import { isPortableJson, minifyJson, parsePlainJson, visitRawFields } from "../../../platform/encoding/json.ts";
import { decodePercentEscapes } from "../../../platform/network/address.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { detectContentType } from "../../http/event_message.ts";
import { REQUIRED_ATTRIBUTES } from "../api/events.ts";
import { getDotPath, safeParse } from "../api/valibot.ts";

/** The content of a CloudEvent, as an event has it. */
export interface CloudEventParts {
  /** The CloudEvent's data. */
  readonly payload: Uint8Array | string;
  /** The CloudEvent's attributes. */
  readonly headers: EventHeaders;
}

/** The fields that are not attributes with a header `ce-NAME`. */
const DATA_FIELDS = ["data", "data_base64", "datacontenttype"];

/**
 * Parses a CloudEvent.
 *
 * @param bodyType the `Content-Type` of the body, which may name its charset
 * @throws {HttpError} If the body is not a CloudEvent 1.0.
 */
export function parseCloudEvent(body: Uint8Array, bodyType = ""): CloudEventParts {
  const json = parseJsonBody(body, bodyType);
  const { value: decoded } = json;
  if (typeof decoded !== "object" || decoded === null || Array.isArray(decoded)) {
    throw invalidCloudEventError("it is not an object; send one event in a request");
  }
  const fields = decoded as Readonly<Record<string, unknown>>;
  // A field that is null counts as absent. Only `data` can be the JSON value null.
  const base64 = fields.data_base64 ?? undefined;
  const declaredType = fields.datacontenttype ?? undefined;
  const [issue] = safeParse(REQUIRED_ATTRIBUTES, fields, { abortEarly: true }).issues ?? [];
  if (issue !== undefined) {
    const name = getDotPath(issue);
    throw invalidCloudEventError(`"${name}" must be ${name === "specversion" ? '"1.0"' : "a text"}`);
  }
  const texts = new Map<string, string>();
  visitRawFields(json.text, (name, text) => void texts.set(name, text));
  const headers: Record<string, string> = {};
  let characters = 0;
  // Not `Object.entries`, since the list of a million fields would take longer than to parse them.
  for (const name in fields) {
    if (DATA_FIELDS.includes(name)) continue;
    const value = fields[name];
    const text = value === null ? "" : formatAttribute(name, value, texts.get(name));
    characters += name.length + text.length;
    // The bus would refuse such headers, but the hub would first encode them. For a megabyte, that could take a second.
    if (characters > MAX_HEADER_CHARACTERS) {
      throw invalidCloudEventError(
        `its attributes have more than ${MAX_HEADER_CHARACTERS} characters; put the rest into "data"`,
      );
    }
    if (value !== null) headers[`ce-${name}`] = encodeAttribute(text);
  }
  const type = declaredType === undefined ? undefined : formatAttribute("datacontenttype", declaredType);
  const payload = base64 === undefined ? serializeData(fields.data, texts.get("data"), type) : parseBase64(base64);
  if (payload === undefined) throw invalidCloudEventError('"data_base64" is not base64');
  // Data without a type is JSON in this format, but not on the bus. So the event needs a header with the type.
  const contentType = type ?? (base64 === undefined && texts.has("data") ? "application/json" : undefined);
  return { payload, headers: contentType === undefined ? headers : { ...headers, "content-type": contentType } };
}

function invalidCloudEventError(reason: string): HttpError {
  return new HttpError(400, `this is not a CloudEvent: ${reason}`);
}

function parseJsonBody(body: Uint8Array, type: string): { readonly value: unknown; readonly text: string } {
  const text = readText(body, { "content-type": type })?.replace(/^\ufeff/, "");
  if (text === undefined) throw invalidCloudEventError("it is not UTF-8");
  try {
    return { value: parsePlainJson(text), text };
  } catch (error) {
    throw invalidCloudEventError(`it is not JSON: ${errorMessage(error)}`);
  }
}

/** @param json the value's original JSON text, which keeps every digit of a number */
function formatAttribute(name: string, value: unknown, json = JSON.stringify(value)): string {
  if (!/^[a-z0-9]+$/.test(name)) {
    throw invalidCloudEventError(`the name ${JSON.stringify(name)} must have only letters in lower case and digits`);
  }
  const text = typeof value === "string" ? value : json;
  if (!text.isWellFormed()) throw invalidCloudEventError(`${JSON.stringify(name)} holds half of a surrogate pair`);
  if (typeof value === "string" || /^(?:true|false|-?\d+)$/.test(text)) return text;
  throw invalidCloudEventError(`${JSON.stringify(name)} must be a text, a whole number, true or false`);
}

function serializeData(data: unknown, json: string | undefined, type = "application/json"): string {
  if (json === undefined) return "";
  if (isJsonMediaType(type)) return minifyJson(json);
  if (data === null) return "";
  if (typeof data !== "string") {
    throw invalidCloudEventError(`"data" must be a text, since "datacontenttype" is not JSON`);
  }
  return data;
}

/**
 * Returns the source of the events of a bus that were not published as CloudEvents.
 *
 * @throws {BusError} If the bus cannot report its identity.
 */
export async function getCloudEventSource(bus: RawBus): Promise<string> {
  return `ollie:${await bus.identity()}`;
}

/**
 * Formats an event as a CloudEvent. An event that was not published as one gets its attributes from the bus.
 * `ollietopic` is its topic, if that is not its type.
 *
 * @param source the CloudEvent `source` for an event that has none of its own
 * @returns JSON on one line, without a newline
 */
export function encodeCloudEvent({ id, time, topic, payload, headers = {} }: RawEvent, source: string): Uint8Array {
  const type = sanitizeTopic(topic);
  const attributes: Record<string, string> = { specversion: "1.0", id, source, type, time };
  for (const [name, value] of Object.entries(headers)) {
    const [, attribute] = /^ce-(?!(?:specversion|data|datacontenttype)$)([a-z0-9]+)$/.exec(name) ?? [];
    if (attribute !== undefined) attributes[attribute] = decodeAttribute(value);
  }
  if (attributes.type !== type) attributes.ollietopic = type;
  const data = formatDataFields(payload, headers["content-type"]);
  return encodeTerminalSafeJson(`${JSON.stringify(attributes).slice(0, -1)}${data}}`);
}

/** Formats the data and its type as fields that follow others. */
function formatDataFields(payload: Uint8Array, declaredType: string | undefined): string {
  const formatTypeField = (type: string | undefined) =>
    type === undefined ? "" : `,"datacontenttype":${JSON.stringify(type)}`;
  if (payload.length === 0) return formatTypeField(declaredType);
  const readable = readPayload(payload, { "content-type": declaredType ?? "" });
  const type = declaredType ?? detectContentType(payload, readable);
  if (readable !== undefined && type !== undefined) {
    if (isJsonMediaType(type)) {
      if (readable.json !== undefined && isPortableJson(readable.text)) {
        return `${formatTypeField(type)},"data":${toSingleLineJson(readable.text)}`;
      }
    } else return `${formatTypeField(type)},"data":${JSON.stringify(readable.text)}`;
  }
  return `${formatTypeField(declaredType)},"data_base64":"${encodeBase64(payload)}"`;
}

/** Encodes an attribute for a header: a space, `"`, `%`, and all that is not printable ASCII. */
function encodeAttribute(text: string): string {
  return text.replace(/[^\x21\x23\x24\x26-\x7e]/gu, encodeURIComponent);
}

/**
 * Decodes the value of a `ce-` header.
 *
 * @param value the percent-encoded value, which older clients also put in quotes
 * @returns the value itself if it cannot be decoded
 */
export function decodeAttribute(value: string): string {
  const [, quoted] = /^"(.*)"$/s.exec(value) ?? [];
  return decodePercentEscapes(quoted === undefined ? value : quoted.replace(/\\(.)/gs, "$1"));
}
