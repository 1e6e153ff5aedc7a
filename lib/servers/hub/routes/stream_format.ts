/**
 * The formats of event streams: Server-Sent Events, and JSON objects on lines.
 *
 * @see https://html.spec.whatwg.org/multipage/server-sent-events.html
 * @module
 */
import type { Position } from "../../../core/bus/position/position.ts";
import type { RawEvent } from "../../../core/event/event.ts";
import { encodeEventJson, encodeTerminalSafeJson, type PayloadEncoding } from "../../../core/event/json.ts";
import { concatBytes } from "../../../platform/encoding/bytes.ts";
import { appendFields, formatEnvelope } from "../../../protocols/hub/envelope.ts";
import type { HubMessageType, HubPayload } from "../../../protocols/hub/message.ts";
import type { StreamFormat } from "../../http/event_stream.ts";
import { toGapReport } from "../../shared/redaction.ts";
import { encodeCloudEvent } from "./cloud_event.ts";

/**
 * Memoizes the last result of a function. Thousands of streams can send the same event one after another, and to format
 * one of a megabyte takes 20 ms. A record that they share also counts only once against the send budget.
 */
function memoizeLast<Text, Options extends readonly unknown[]>(
  format: (event: RawEvent, ...options: Options) => Text,
): (event: RawEvent, ...options: Options) => Text {
  let last: { readonly event: RawEvent; readonly options: Options; readonly text: Text } | undefined;
  return (event, ...options) => {
    if (last?.event !== event || last.options.some((option, at) => option !== options[at])) {
      last = { event, options, text: format(event, ...options) };
    }
    return last.text;
  };
}

const encodeCloudEventCached = memoizeLast(encodeCloudEvent);
const encodeCloudEventLine = memoizeLast((event, after: Position | undefined, source: string) =>
  toLine(encodeCloudEventCached(event, source), after, "ollieposition")
);

const utf8 = new TextEncoder();

/** The field that sets how long an `EventSource` waits before it reconnects, in milliseconds. */
const RETRY_FIELD = utf8.encode("retry: 1000\n");

/**
 * Server-Sent Events. The data of each is an envelope. An `EventSource` sends the id of the last one when it
 * reconnects. No empty line follows a lone comment or `retry`, since some clients would report an empty message.
 */
const SERVER_SENT_EVENTS: Omit<StreamFormat, "event"> = {
  contentType: "text/event-stream",
  // A position is an event with data. Firefox and npm's `eventsource` forget an id that has no data.
  heartbeat: (position) => position === undefined ? utf8.encode(":\n") : encodeControlEvent("__position", {}, position),
  begin: (position) => concatBytes([RETRY_FIELD, SERVER_SENT_EVENTS.heartbeat(position)]),
  gap: (gap, position, isPrivate) => encodeControlEvent("__gap", toGapReport(gap, isPrivate), position),
  error: (code, reason, _event, position) => encodeControlEvent("__error", { code, reason }, position),
};

function encodeControlEvent<Type extends HubMessageType>(
  type: Type,
  data: Omit<HubPayload<Type>, "ref">,
  position?: Position,
): Uint8Array {
  const fields = encodeTerminalSafeJson(`event: ${type}\ndata: ${JSON.stringify(data)}\n\n`);
  return concatBytes([utf8.encode(formatIdField(position)), fields]);
}

/** Formats an id. Without one, the client resumes after the previous id. */
function formatIdField(id: string | undefined): string {
  // On a bus without positions it is the id of an event, which may be any text.
  return id === undefined || /[\r\n\0]/.test(id) ? "" : `id: ${id}\n`;
}

const NEWLINE = utf8.encode("\n");

/**
 * A JSON object on each line. One with a `gap` or an `error` is not an event, and has no `payload`. The position is its
 * last field.
 */
const JSON_LINES: Omit<StreamFormat, "event"> = {
  contentType: "application/x-ndjson",
  heartbeat: () => NEWLINE,
  begin: () => new Uint8Array(),
  gap(gap, position, isPrivate) {
    const { at, time, reason } = toGapReport(gap, isPrivate);
    return toLine(encodeTerminalSafeJson(JSON.stringify({ id: at || undefined, time, gap: reason })), position);
  },
  error(code, reason, event, position) {
    return toLine(
      encodeTerminalSafeJson(JSON.stringify({ id: event?.id, time: event?.time, error: reason, code })),
      position,
    );
  },
};

/** The formats by the encoding of their payloads. All streams share them, and so their last formatted event. */
export const STREAM_FORMATS = {
  auto: createFormats("auto"),
  text: createFormats("text"),
  base64: createFormats("base64"),
};

function createFormats(encoding: PayloadEncoding): Readonly<Record<"sse" | "ndjson", StreamFormat>> {
  const encodeLine = memoizeLast((event) => encodeEventJson(event, encoding));
  const encodeDataField = memoizeLast((event) => {
    const envelope = appendFields(formatEnvelope(event, encoding), JSON.stringify({ at: event.id, time: event.time }));
    return encodeTerminalSafeJson(`data: ${envelope}\n\n`);
  });
  return {
    sse: {
      ...SERVER_SENT_EVENTS,
      event: memoizeLast((event, after) => concatBytes([utf8.encode(formatIdField(after)), encodeDataField(event)])),
    },
    ndjson: { ...JSON_LINES, event: memoizeLast((event, after) => toLine(encodeLine(event), after)) },
  };
}

/** Returns JSON lines with each event as a CloudEvent. `source` is the attribute that names the bus. */
export function createCloudEventFormat(source: string): StreamFormat {
  return { ...JSON_LINES, event: (event, after) => encodeCloudEventLine(event, after, source) };
}

function toLine(json: Uint8Array, position: Position | undefined, field = "position"): Uint8Array {
  if (position === undefined) return concatBytes([json, NEWLINE]);
  return concatBytes([json.subarray(0, -1), encodeTerminalSafeJson(`,"${field}":${JSON.stringify(position)}}\n`)]);
}
