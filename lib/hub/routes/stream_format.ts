/**
 * The formats of event streams: Server-Sent Events, and JSON objects on lines.
 *
 * @see https://html.spec.whatwg.org/multipage/server-sent-events.html
 * @module
 */
import type { Position } from "../../bus/position/position.ts";
import { concatenated } from "../../encoding/bytes.ts";
import { formatPortableJson } from "../../encoding/json.ts";
import type { BusEvent } from "../../event/event.ts";
import { jsonOf, safeJson } from "../../event/json.ts";
import type { StreamFormat } from "../../http/event_stream.ts";
import { gapReport } from "../../server/redaction.ts";
import { envelopeOf, withMembers } from "../protocol/envelope.ts";
import { cloudEventOf } from "./cloud_event.ts";

/**
 * Memoizes the last result of a function. Thousands of streams can send the same event one after another,
 * and to format one of a megabyte takes 20 ms.
 */
function once<Text, Options extends readonly unknown[]>(
  format: (event: BusEvent, ...options: Options) => Text,
): (event: BusEvent, ...options: Options) => Text {
  let last: { readonly event: BusEvent; readonly text: Text } | undefined;
  return (event, ...options) => {
    if (last?.event !== event) last = { event, text: format(event, ...options) };
    return last.text;
  };
}

const envelopeOnce = once((event) =>
  withMembers(envelopeOf(event), JSON.stringify({ at: event.id, time: event.time }))
);
const jsonOnce = once(jsonOf);
/** Ignores the source, since all events of a bus have the same. */
const cloudEventOnce = once(cloudEventOf);

/** How long an `EventSource` waits before it reconnects, in milliseconds. */
const RETRY_MS = 1000;

const utf8 = new TextEncoder();

/**
 * Server-Sent Events. The data of each is an envelope. An `EventSource` sends the id of the last one when it
 * reconnects.
 */
export const SERVER_SENT_EVENTS: StreamFormat = {
  contentType: "text/event-stream",
  heartbeat: (position) => utf8.encode(position === undefined ? ":\n\n" : `${idField(position)}\n`),
  // An EventSource remembers an id without data, too.
  begin: (position) => utf8.encode(`retry: ${RETRY_MS}\n${idField(position)}\n`),
  event: (event, position) => utf8.encode(`${idField(position)}data: ${envelopeOnce(event)}\n\n`),
  gap: (gap, position, isPrivate) => controlBlock("__gap", gapReport(gap, isPrivate), position),
  error: (code, reason, _event, position) => controlBlock("__error", { code, reason }, position),
};

function controlBlock(type: string, data: unknown, position?: Position): Uint8Array {
  return utf8.encode(`${idField(position)}event: ${type}\ndata: ${formatPortableJson(data)}\n\n`);
}

/** Formats an id. Without one, the client resumes after the previous id. */
function idField(id: string | undefined): string {
  // On a bus without positions it is the id of an event, which may be any text.
  return id === undefined || /[\r\n\0]/.test(id) ? "" : `id: ${id}\n`;
}

const NEWLINE = utf8.encode("\n");

/**
 * A JSON object on each line. One with a `gap` or an `error` is not an event, and has no `payload`. The position is its
 * last member.
 */
export const JSON_LINES: StreamFormat = {
  contentType: "application/x-ndjson",
  heartbeat: () => NEWLINE,
  begin: () => new Uint8Array(),
  event: (event, position) => toLine(jsonOnce(event), position),
  gap(gap, position, isPrivate) {
    const { at, time, reason } = gapReport(gap, isPrivate);
    return toLine(safeJson(JSON.stringify({ id: at || undefined, time, gap: reason })), position);
  },
  error(_code, reason, event, position) {
    return toLine(safeJson(JSON.stringify({ id: event?.id, time: event?.time, error: reason })), position);
  },
};

/** Returns the same format with each event as a CloudEvent. `source` is the attribute that names the bus. */
export function cloudEventLines(source: string): StreamFormat {
  const event: StreamFormat["event"] = (event, after) => toLine(cloudEventOnce(event, source), after, "ollieposition");
  return { ...JSON_LINES, event };
}

function toLine(json: Uint8Array, position: Position | undefined, member = "position"): Uint8Array {
  if (position === undefined) return concatenated([json, NEWLINE]);
  return concatenated([json.subarray(0, -1), safeJson(`,"${member}":${JSON.stringify(position)}}\n`)]);
}
