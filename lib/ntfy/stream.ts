/**
 * Reads the subscriptions of ntfy's clients, and formats their streams: `GET /TOPIC/json`, `/sse` and `/raw`.
 *
 * @see https://docs.ntfy.sh/subscribe/api/
 * @module
 */
import { parseSince } from "../bus/subscription/period.ts";
import type { StartPosition } from "../bus/position/position.ts";
import { timeAt } from "../bus/event/time.ts";
import { HttpError } from "../internal/network/http_error.ts";
import type { StreamFormat } from "../serving/event_stream.ts";
import { withPlus } from "../serving/http_event.ts";
import { formatControl, formatMessage, textOf } from "./message.ts";
import { type ParameterName, Parameters } from "./parameters.ts";

/** What a client asks for. */
export interface NtfyRequest {
  /** Where the stream begins. */
  readonly from: StartPosition;
  /** Whether it ends after the stored messages. */
  readonly isPoll: boolean;
}

/** The parameters that select messages in ntfy. This server does not support them. */
const UNSUPPORTED = ["id", "message", "title", "priority", "tags"] as const satisfies readonly ParameterName[];

/**
 * Reads what a client subscribes to.
 *
 * @param request a `GET`
 * @throws {HttpError} If it asks for something that this server does not have.
 */
export function readSubscription(request: Request): NtfyRequest {
  const parameters = new Parameters(request);
  const unsupported = UNSUPPORTED.find((name) => parameters.get(name) !== undefined);
  if (unsupported !== undefined) {
    throw new HttpError(400, `this server does not pick messages by ${unsupported}; subscribe without it`);
  }
  const isPoll = parameters.isOn("poll");
  return { isPoll, from: startPositionOf(withPlus(parameters.get("since") ?? (isPoll ? "all" : "none"))) };
}

function startPositionOf(since: string): StartPosition {
  if (since === "all") return "start";
  if (since === "none") return "now";
  if (since === "latest") return "latest";
  // Read only long numbers as times, since short ones are ids on some buses.
  if (/^\d{9,11}$/.test(since)) return { since: timeAt(Number(since) * 1000) };
  const period = /^\d+$/.test(since) ? undefined : parseSince(since);
  return period ?? { after: since };
}

/** Formats a message. It receives the message as JSON and its text, and each format uses one of them. */
type Write = (event: string, json: string, text: string) => string;

const FORMATS: Readonly<Record<string, { readonly contentType: string; readonly write: Write }>> = {
  json: { contentType: "application/x-ndjson; charset=utf-8", write: (_event, json) => `${json}\n` },
  sse: {
    contentType: "text/event-stream; charset=utf-8",
    write: (event, json) => `${event === "message" ? "" : `event: ${event}\n`}data: ${json}\n\n`,
  },
  // Messages of the server itself have no text, so they become empty lines.
  raw: { contentType: "text/plain; charset=utf-8", write: (_event, _json, text) => `${text.replaceAll("\n", " ")}\n` },
};

const utf8 = new TextEncoder();

/**
 * Returns a format of streams.
 *
 * @param name the last part of the path
 * @param topics as the client has asked for them
 * @param isPoll whether the stream ends after the stored messages, and has no `open` before them
 * @param warn receives the kind and the text of each gap and error, since ntfy clients know neither
 * @returns `undefined` if there is no such format
 */
export function formatNamed(
  name: string,
  topics: string,
  isPoll: boolean,
  warn: (kind: string, message: string) => void,
): StreamFormat | undefined {
  if (!Object.hasOwn(FORMATS, name)) return undefined;
  const { contentType, write } = FORMATS[name];
  const control = (event: string) => utf8.encode(write(event, formatControl(event, topics), ""));
  const missed = (kind: string, reason: string) => {
    warn(kind, `a client has missed events: ${reason}`);
    return new Uint8Array();
  };
  return {
    contentType,
    begin: () => isPoll ? new Uint8Array() : control("open"),
    heartbeat: () => control("keepalive"),
    event: (event) => utf8.encode(write("message", formatMessage(event), textOf(event.payload))),
    gap: ({ message }) => missed("gap", message),
    error: (reason) => missed("error", reason),
  };
}
