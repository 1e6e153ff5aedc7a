/**
 * Reads the message that an ntfy client publishes: with `POST /TOPIC`, with `GET /TOPIC/publish`, or as JSON with
 * `POST /`. Also reads the requests that remove a notification.
 *
 * @see https://docs.ntfy.sh/publish/
 * @module
 */
import { readLossyText, readText } from "../../core/event/charset.ts";
import type { EventHeaders } from "../../core/event/event.ts";
import { isHeaders, MAX_HEADER_CHARACTERS } from "../../core/event/headers.ts";
import { toPayloadBytes } from "../../core/event/payload.ts";
import { parsePlainJson } from "../../platform/encoding/json.ts";
import { HttpError } from "../../platform/network/http_error.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { restorePlusSigns, toEventHeaders } from "../http/event_message.ts";
import { parseActions } from "./actions.ts";
import { NtfyError } from "./error.ts";
import { extractFileName, MARKDOWN, MAX_TEXT_BYTES, type Removal, REMOVAL_HEADER, SEQUENCE_HEADER } from "./message.ts";
import { type ParameterName, Parameters, type ParameterValues, parseBoolean, parsePriority } from "./parameters.ts";
import { parseDelay } from "./time.ts";

/** An event that is to be published. */
export interface NtfyEvent {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly headers: EventHeaders | undefined;
  /** When to publish the event, if not now. */
  readonly due?: string;
}

/** The parameters that a message in JSON can have as fields. */
const JSON_FIELDS = [
  "title",
  "priority",
  "tags",
  "delay",
  "click",
  "icon",
  "attach",
  "filename",
  "markdown",
  "actions",
  "sequence_id",
  "email",
  "call",
  "cache",
] as const satisfies readonly ParameterName[];

/** Maximum number of fields of a message in JSON. To read a hundred thousand would take 0.2 s. */
const MAX_FIELDS = 1000;

/** A name that a client has chosen, or the id of an event. Those ids begin with a digit and have other characters. */
const SEQUENCE_ID_PATTERN = /^(?:[\w-]{1,64}|\d\S{0,299})$/;

/** The text of a message that the client has sent without a text. */
const DEFAULT_TEXT = "triggered";

const utf8 = new TextEncoder();

/** Whether a request is a push message for an app. Its body is encrypted, and must reach the app unchanged. */
export function isUnifiedPush(parameters: Parameters): boolean {
  return parameters.isEnabled("unifiedpush") || parameters.get("content_encoding") === "aes128gcm";
}

/**
 * Reads a message to publish from a request.
 *
 * @param body the request's body, or the text from its JSON
 * @param overrides parameters from the path or the JSON
 * @throws {HttpError} If the request is malformed, or asks for something that this server does not have.
 */
export function readMessage(
  request: Request,
  topic: string,
  body: Uint8Array | string,
  overrides?: ParameterValues,
): NtfyEvent {
  const parameters = new Parameters(request, overrides);
  refuseUnsupported(parameters);
  const get = (name: ParameterName) => {
    const value = parameters.get(name);
    if (value !== undefined && value.length > MAX_HEADER_CHARACTERS) throw createTooLongError(name);
    return value;
  };
  const read = <Value>(name: ParameterName, parse: (text: string) => Value) => {
    const text = get(name);
    return text === undefined ? undefined : parse(text);
  };
  const isMarkdown = parameters.isEnabled("markdown") || get("content_type")?.toLowerCase() === MARKDOWN;
  const sent = toEventHeaders(request.headers);
  const headers = buildHeaders({
    title: get("title"),
    priority: read("priority", parsePriority)?.toString(),
    tags: read("tags", () => parameters.list("tags").join(",")),
    click: get("click"),
    icon: read("icon", (url) => validateUrl("icon", url)),
    attach: read("attach", (url) => validateUrl("attach", url)),
    filename: get("filename"),
    actions: read("actions", formatActions),
    [SEQUENCE_HEADER]: read("sequence_id", parseSequenceId),
    "content-type": isMarkdown ? MARKDOWN : undefined,
    traceparent: sent.traceparent,
    tracestate: sent.tracestate,
  });
  const payload = buildPayload(parameters, toPayloadBytes(topic, body), typeof body === "string" ? {} : sent);
  return { topic, payload, headers, due: read("delay", parseDelay) };
}

/**
 * Reads a message that is JSON. The parameters of the request count where the JSON has none.
 *
 * @throws {HttpError} If the body is not such JSON, or asks for something that this server does not have.
 */
export function readJsonMessage(request: Request, body: Uint8Array): NtfyEvent {
  const fields = parseFields(readLossyText(body, toEventHeaders(request.headers)));
  const overrides: ParameterValues = {};
  for (const name of JSON_FIELDS) {
    const value = fields.get(name) ?? "";
    // No event can have so many tags, and to join a million would take 0.3 s.
    if (Array.isArray(value) && value.length > MAX_HEADER_CHARACTERS) throw createTooLongError(name);
    // Clients with fixed types send 0 and false for the fields that they do not set.
    if (value === 0 || (value === false && name !== "cache")) continue;
    overrides[name] = name === "tags" && Array.isArray(value)
      ? value.map(stringifyValue).join(",")
      : stringifyValue(value);
  }
  const topic = stringifyValue(fields.get("topic") ?? "");
  if (topic === "") throw new NtfyError("topic", "the topic is missing; add it to the JSON");
  return readMessage(request, topic, stringifyValue(fields.get("message") ?? "") || DEFAULT_TEXT, overrides);
}

/**
 * Creates the event that removes a notification.
 *
 * @param removal how the clients remove it
 * @param sequenceId the notification's sequence id, or the id of its message
 * @throws {HttpError} If the request is malformed.
 */
export function createRemovalEvent(removal: Removal, topic: string, sequenceId: string): NtfyEvent {
  const headers = buildHeaders({ [REMOVAL_HEADER]: removal, [SEQUENCE_HEADER]: parseSequenceId(sequenceId) });
  return { topic, payload: new Uint8Array(), headers };
}

/** Refuses the features of ntfy that this server lacks. If it ignored them, the client would not notice. */
function refuseUnsupported(parameters: Parameters): void {
  const has = (name: ParameterName) => parameters.get(name) !== undefined;
  const formatUnsupported = (feature: string, remedy: string) =>
    `cannot publish: this server has no ${feature}; ${remedy}`;
  if (has("email")) throw new NtfyError("email", formatUnsupported("e-mail notifications", "leave out Email"));
  if (has("call")) throw new NtfyError("call", formatUnsupported("phone calls", "leave out Call"));
  if (has("filename") && !has("attach")) throw createUploadError("Filename without Attach");
  if (has("poll_id")) throw new HttpError(400, formatUnsupported("poll requests for iOS", "leave out Poll-ID"));
  if (parseBoolean(parameters.get("template") ?? "no") !== false) {
    throw new HttpError(400, formatUnsupported("templates", "send the finished text, without Template"));
  }
  if (has("cache") && !parameters.isEnabled("cache")) {
    throw new HttpError(
      400,
      formatUnsupported("uncached messages", "leave out the Cache header, or serve a mem: bus, which stores nothing"),
    );
  }
}

function createUploadError(cause: string): NtfyError {
  return new NtfyError("upload", `cannot publish ${cause}: this server has no uploads; send the file's URL in Attach`);
}

/** @param headers their `content-type` may name the charset of the body */
function buildPayload(parameters: Parameters, body: Uint8Array, headers: EventHeaders): Uint8Array {
  if (isUnifiedPush(parameters)) {
    if (body.length <= MAX_TEXT_BYTES) return body.length > 0 ? body : utf8.encode(DEFAULT_TEXT);
    throw new HttpError(413, `cannot publish ${body.length} bytes by UnifiedPush: send ${MAX_TEXT_BYTES} at most`);
  }
  const attach = parameters.get("attach");
  // In a parameter, clients write a line break as \n.
  const text = body.length > 0
    ? readText(body, headers)?.trim()
    : parameters.get("message")?.replaceAll("\\n", "\n") ?? "";
  if (text === undefined) {
    if (attach === undefined) throw createUploadError("a body that is not UTF-8");
    throw new NtfyError("text", "cannot publish: the body is not UTF-8; with the Attach header, the body must be text");
  }
  if (text !== "" || attach === undefined) return utf8.encode(text || DEFAULT_TEXT);
  return utf8.encode(`You received a file: ${parameters.get("filename") ?? extractFileName(attach)}`);
}

function buildHeaders(values: Readonly<Record<string, string | undefined>>): EventHeaders | undefined {
  const headers: Record<string, string> = {};
  for (const [name, value] of Object.entries(values)) {
    if (!value) continue;
    if (name.length + value.length > MAX_HEADER_CHARACTERS) throw createTooLongError(name);
    if (!isHeaders({ [name]: value })) {
      const fault = value.isWellFormed() ? "a line break or another control character" : "half of a surrogate pair";
      throw new HttpError(400, `cannot publish: the ${name} has ${fault}; remove it`);
    }
    headers[name] = value;
  }
  return Object.keys(headers).length === 0 ? undefined : headers;
}

function formatActions(text: string): string | undefined {
  const actions = parseActions(text);
  return actions.length === 0 ? undefined : JSON.stringify(actions);
}

function validateUrl(name: "icon" | "attach", url: string): string {
  if (/^https?:\/\//.test(url)) return url;
  throw new NtfyError(name, `cannot publish: ${name} is not a URL; begin it with http:// or https://`);
}

function parseSequenceId(text: string): string {
  const id = restorePlusSigns(text);
  if (SEQUENCE_ID_PATTERN.test(id)) return id;
  throw new NtfyError(
    "sequence",
    `${JSON.stringify(text)} is not a sequence id; use the id of a message, or up to 64 letters, digits, - and _`,
  );
}

function createTooLongError(name: string): HttpError {
  return new HttpError(413, `${JSON.stringify(name)} has more than ${MAX_HEADER_CHARACTERS} characters; shorten it`);
}

/** Converts a value to text. The `toString` of an object from a client may be anything. */
function stringifyValue(value: unknown): string {
  return typeof value === "object" ? JSON.stringify(value) : String(value);
}

/** Returns the fields of a JSON object by their names in lower case, since ntfy ignores the case. */
function parseFields(text: string): ReadonlyMap<string, unknown> {
  const value = tryOrUndefined(() => parsePlainJson(text));
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new NtfyError("json", "the body is not a JSON object; to publish text, send it to /TOPIC");
  }
  if (Object.keys(value).length > MAX_FIELDS) {
    throw new HttpError(413, `the JSON has more than ${MAX_FIELDS} fields; send only those of a message`);
  }
  return new Map(Object.entries(value).map(([name, field]) => [name.toLowerCase(), field]));
}
