/**
 * Reads the message that an ntfy client publishes: with `POST /TOPIC`, with `GET /TOPIC/publish`, or as JSON with
 * `POST /`.
 *
 * @see https://docs.ntfy.sh/publish/
 * @module
 */
import type { PublishOptions } from "../bus/bus.ts";
import { parseDue } from "../bus/event/parse_time.ts";
import type { EventHeaders } from "../bus/event/event.ts";
import { MAX_HEADER_CHARACTERS } from "../bus/event/headers.ts";
import { timeAt } from "../bus/event/time.ts";
import { HttpError } from "../internal/network/http_error.ts";
import { eventHeadersOf } from "../serving/http_event.ts";
import { parsePlainJson } from "../internal/text/json.ts";
import { MARKDOWN } from "./message.ts";
import { type ParameterName, Parameters } from "./parameters.ts";

/** A message that is to be published. */
export interface NtfyMessage {
  /** Where to publish it. */
  readonly topic: string;
  /** The text. */
  readonly payload: Uint8Array | string;
  /** Headers, and when to publish it. */
  readonly options: PublishOptions;
}

/** The priorities by their names. Each can be a number, too. */
const PRIORITIES: Readonly<Record<string, string>> = {
  min: "1",
  low: "2",
  default: "3",
  high: "4",
  max: "5",
  urgent: "5",
};

/**
 * Parameters of ntfy that this server does not support. It refuses them: if it ignored them, the client would not
 * notice.
 */
const UNSUPPORTED = ["actions", "filename", "email", "call", "template"] as const satisfies readonly ParameterName[];

/** The text of a message that the client has sent without a text. */
const NO_TEXT = "triggered";

/** Returns the value of a parameter, if there is one. */
type Get = (name: ParameterName) => string | undefined;

/**
 * Reads a message whose topic is in the path.
 *
 * @param request its headers and its URL
 * @param topic in the path
 * @param body of the request
 * @throws {HttpError} If it asks for something that this server does not have.
 */
export function readMessage(request: Request, topic: string, body: Uint8Array): NtfyMessage {
  const parameters = new Parameters(request);
  const isMarkdown = parameters.isOn("markdown") || request.headers.get("content-type") === MARKDOWN;
  // In a parameter, clients write a line break as \n.
  const text = parameters.get("message")?.replaceAll("\\n", "\n");
  if (text !== undefined && body.length > 0) {
    throw new HttpError(400, "the message is both in the body and in a parameter; use one of them");
  }
  const payload = text ?? (body.length > 0 ? body : NO_TEXT);
  return messageOf(request, topic, payload, (name) => parameters.get(name), isMarkdown);
}

/**
 * Reads a message that is JSON.
 *
 * @param request its headers
 * @param body of the request
 * @throws {HttpError} If it is not such JSON, or asks for something that this server does not have.
 */
export function readJsonMessage(request: Request, body: Uint8Array): NtfyMessage {
  const members = parseObject(new TextDecoder().decode(body));
  const get = (name: string) => {
    const value = members[name];
    if (value === undefined || value === null || value === "") return undefined;
    // No event can have so many tags, and to join a million would take 0.3 s.
    if (Array.isArray(value) && value.length > MAX_HEADER_CHARACTERS) throw tooLong(name);
    const text = Array.isArray(value) ? value.map(textOf).join(",") : textOf(value);
    if (name !== "message" && text.length > MAX_HEADER_CHARACTERS) throw tooLong(name);
    return text || undefined;
  };
  const topic = get("topic");
  if (topic === undefined) throw new HttpError(400, "the topic is missing; add it to the JSON");
  return messageOf(request, topic, get("message") ?? NO_TEXT, get, members.markdown === true);
}

function tooLong(name: string): HttpError {
  return new HttpError(413, `${JSON.stringify(name)} has more than ${MAX_HEADER_CHARACTERS} characters; shorten it`);
}

/** Converts a value to text. The `toString` of an object from a client may be anything. */
function textOf(value: unknown): string {
  return typeof value === "object" ? JSON.stringify(value) : String(value);
}

function parseObject(text: string): Readonly<Record<string, unknown>> {
  try {
    const value = parsePlainJson(text);
    // A copy of a hundred thousand members would take 0.2 s. The names of JSON members are always strings.
    if (typeof value === "object" && value !== null) return value as Readonly<Record<string, unknown>>;
  } catch {
    // The text is not JSON. Refuse it below, like JSON that is not an object.
  }
  throw new HttpError(400, "the body is not a JSON object; to publish text, send it to /TOPIC");
}

function messageOf(
  request: Request,
  topic: string,
  payload: Uint8Array | string,
  get: Get,
  isMarkdown: boolean,
): NtfyMessage {
  const unsupported = UNSUPPORTED.find((name) => get(name) !== undefined);
  if (unsupported !== undefined) {
    throw new HttpError(400, `this server has no ${unsupported}; publish the message without it`);
  }
  if (get("cache") === "no") throw new HttpError(400, 'this server keeps each message; leave out "Cache: no"');
  const { traceparent, tracestate } = eventHeadersOf(request.headers);
  const headers = {
    title: get("title"),
    priority: priorityOf(get("priority")),
    tags: get("tags")?.split(",").map((tag) => tag.trim()).join(","),
    click: get("click"),
    icon: get("icon"),
    attach: get("attach"),
    "content-type": isMarkdown ? MARKDOWN : undefined,
    traceparent,
    tracestate,
  };
  return { topic, payload, options: { headers: definedOf(headers), due: dueOf(get("delay")) } };
}

function definedOf(headers: Readonly<Record<string, string | undefined>>): EventHeaders | undefined {
  const defined = Object.entries(headers).flatMap(([name, value]) => value === undefined ? [] : [[name, value]]);
  return defined.length === 0 ? undefined : Object.fromEntries(defined);
}

function priorityOf(text: string | undefined): string | undefined {
  if (text === undefined) return undefined;
  const priority = PRIORITIES[text.toLowerCase()] ?? text;
  if (/^[1-5]$/.test(priority)) return priority;
  throw new HttpError(400, `a priority is 1 to 5, min, low, default, high or max; not ${JSON.stringify(text)}`);
}

/** Reads when to publish: a length of time, seconds since 1970, or a time. */
function dueOf(text: string | undefined): string | undefined {
  if (text === undefined) return undefined;
  const due = /^\d{9,11}$/.test(text) ? timeAt(Number(text) * 1000) : parseDue(text);
  if (due !== undefined) return due;
  throw new HttpError(400, `a delay is a length of time such as 30m, or a time; not ${JSON.stringify(text)}`);
}
