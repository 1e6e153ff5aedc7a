/**
 * An event as an entry of a Redis stream: the fields `topic` and `payload`, and perhaps `headers` (JSON), `via`
 * (identities with spaces between them) and `original_time`. So `XADD KEY * topic color payload red` publishes an event
 * from any program.
 *
 * The payload of an event that was read is a part of a chunk from the server, and keeps the whole chunk in memory. Code
 * that keeps many events for long should copy their payloads.
 *
 * @module
 */
import type { RawPublishOptions } from "../../../core/bus/bus.ts";
import { parseVia } from "../../../core/bus/identity.ts";
import { type EventHeaders, RawEvent } from "../../../core/event/event.ts";
import { isHeaders } from "../../../core/event/headers.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { normalizeTime } from "../../../platform/time/parse.ts";
import { type Reply, replyToArray, replyToText, toUint8Array } from "../reply.ts";
import { idToTime } from "./id.ts";

/** Returns the fields of an entry besides the topic and the payload: alternating names and values. */
export function encodeOptionalFields({ headers, via, time }: RawPublishOptions): string[] {
  const fields: string[] = [];
  if (headers !== undefined) fields.push("headers", JSON.stringify(headers));
  if (via !== undefined) fields.push("via", via.join(" "));
  if (time !== undefined) fields.push("original_time", time);
  return fields;
}

/** An entry of a stream. */
export interface StreamEntry {
  /** The entry's id. */
  readonly offset: string;
  /** The event; `undefined` if the entry has no topic, so that it is not an event. */
  readonly content: RawEvent | undefined;
  /** Size of the entry's fields in bytes, without their names. */
  readonly bytes: number;
}

const NO_BYTES: Uint8Array = new Uint8Array(0);

/**
 * Maximum size of each field besides the payload, in bytes. Another program may write a field of 512 MB, and parsing
 * one of 100 MB can take a minute. The longest headers that an event can have take 60 KB as JSON.
 */
const MAX_FIELD_BYTES = 64 * 1024;

/** Reads the entries in a reply of `XRANGE`, or in that of one stream from `XREAD`. */
export function parseEntries(reply: Reply | undefined): StreamEntry[] {
  return replyToArray(reply).map((entry) => {
    const [id, fields] = replyToArray(entry);
    return parseEntry(replyToText(id), replyToArray(fields));
  });
}

function parseEntry(id: string, fields: readonly Reply[]): StreamEntry {
  let topic = "";
  let payload = NO_BYTES;
  let headers, via, originalTime;
  let bytes = 0;
  for (let at = 0; at < fields.length; at += 2) {
    const value = fields[at + 1];
    if (value instanceof Uint8Array) bytes += value.length;
    switch (decodeBoundedText(fields[at])) {
      case "topic":
        topic = decodeBoundedText(value);
        break;
      case "payload":
        if (value instanceof Uint8Array) payload = toUint8Array(value);
        break;
      case "headers":
        headers = parseHeaders(decodeBoundedText(value));
        break;
      case "via":
        via = parseVia(decodeBoundedText(value));
        break;
      case "original_time":
        originalTime = normalizeTime(decodeBoundedText(value));
    }
  }
  const time = idToTime(id);
  const event = topic === "" ? undefined : new RawEvent({ id, time, topic, payload, originalTime, via, headers });
  return { offset: id, content: event, bytes };
}

/** Returns the text of a field; an empty text if it is too long for any event. */
function decodeBoundedText(reply: Reply): string {
  return reply instanceof Uint8Array && reply.length > MAX_FIELD_BYTES ? "" : replyToText(reply);
}

/** Parses the field `headers`. Returns `undefined` for invalid headers, which other programs may write. */
function parseHeaders(text: string): EventHeaders | undefined {
  const headers: unknown = tryOrUndefined(() => JSON.parse(text));
  return isHeaders(headers) ? headers : undefined;
}
