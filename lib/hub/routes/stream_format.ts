/**
 * The formats of event streams: Server-Sent Events, and JSON objects on lines.
 *
 * @see https://html.spec.whatwg.org/multipage/server-sent-events.html
 * @module
 */
import type { GapError } from "../../bus/errors.ts";
import type { BusEvent, EventKey } from "../../bus/event/event.ts";
import { jsonOf, safeJson } from "../../bus/event/json.ts";
import type { Position } from "../../bus/position/position.ts";
import { concatenated } from "../../internal/bytes.ts";
import { formatPortableJson } from "../../internal/text/json.ts";
import type { StreamFormat } from "../../serving/event_stream.ts";
import { gapReport } from "../../serving/private_texts.ts";
import { cloudEventOf } from "../protocol/cloud_event.ts";
import { envelopeOf, withMembers } from "../protocol/envelope.ts";

/**
 * Returns a function that remembers its last result. Thousands of streams can send the same event one after another,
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
  error: (reason, _event, position) => controlBlock("__error", { reason }, position),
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
export class JsonLines implements StreamFormat {
  readonly contentType = "application/x-ndjson";
  readonly #source: string | undefined;

  /** @param source of the CloudEvents, if events are written as such */
  constructor(source?: string) {
    this.#source = source;
  }

  /** Returns an empty line, which has no place for a position. */
  heartbeat(): Uint8Array {
    return NEWLINE;
  }

  /** Returns nothing: the first line is an event. */
  begin(): Uint8Array {
    return new Uint8Array();
  }

  /** Formats an event as `ollie sub -f json` does, or as a CloudEvent. */
  event(event: BusEvent, position: Position | undefined): Uint8Array {
    if (this.#source === undefined) return this.#line(jsonOnce(event), "position", position);
    return this.#line(cloudEventOnce(event, this.#source), "ollieposition", position);
  }

  /** Formats a gap with the id and the time of the last event in it. */
  gap(gap: GapError, position: Position | undefined, isPrivate: boolean): Uint8Array {
    const { at, time, reason } = gapReport(gap, isPrivate);
    return this.#line(safeJson(JSON.stringify({ id: at || undefined, time, gap: reason })), "position", position);
  }

  /** Formats an error with the id and the time of the event, if it is about one. */
  error(reason: string, event?: EventKey, position?: Position): Uint8Array {
    return this.#line(
      safeJson(JSON.stringify({ id: event?.id, time: event?.time, error: reason })),
      "position",
      position,
    );
  }

  /** Ends a JSON object with its position, and the line. */
  #line(json: Uint8Array, name = "", position?: Position): Uint8Array {
    if (position === undefined) return concatenated([json, NEWLINE]);
    return concatenated([json.subarray(0, -1), safeJson(`,"${name}":${JSON.stringify(position)}}\n`)]);
  }
}
