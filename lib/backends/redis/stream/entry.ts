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
import type { PublishOptions } from "../../../bus/bus.ts";
import { parseVia } from "../../../bus/identity.ts";
import { BusEvent, type EventHeaders, type EventKey } from "../../../event/event.ts";
import { isHeaders } from "../../../event/headers.ts";
import { unlessThrown } from "../../../runtime/errors.ts";
import { canonicalTime } from "../../../time/parse.ts";
import { itemsOf, plainBytes, type Reply, textOf } from "../reply.ts";
import { readId, timeOfId } from "./id.ts";

/** Returns the fields of an entry besides the topic and the payload: alternating names and values. */
export function extraFields({ headers, via, time }: PublishOptions): string[] {
  const fields: string[] = [];
  if (headers !== undefined) fields.push("headers", JSON.stringify(headers));
  if (via !== undefined) fields.push("via", via.join(" "));
  if (time !== undefined) fields.push("original_time", time);
  return fields;
}

/** An entry of a stream. */
export interface StreamEntry {
  /** Its id. */
  readonly offset: string;
  /** The event; `undefined` if the entry has no topic, so that it is not an event. */
  readonly content: BusEvent | undefined;
  /** Size of its fields in bytes, without their names. */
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
  return itemsOf(reply).map((entry) => {
    const [id, fields] = itemsOf(entry);
    return parseEntry(parseKey(id), itemsOf(fields));
  });
}

function parseKey(reply: Reply): EventKey {
  const key = reply instanceof Uint8Array ? readId(reply) : undefined;
  if (key !== undefined) return key;
  const id = textOf(reply);
  return { id, time: timeOfId(id) };
}

function parseEntry({ id, time }: EventKey, fields: readonly Reply[]): StreamEntry {
  let topic = "";
  let payload = NO_BYTES;
  let headers, via, originalTime;
  let bytes = 0;
  for (let at = 0; at < fields.length; at += 2) {
    const value = fields[at + 1];
    if (value instanceof Uint8Array) bytes += value.length;
    switch (parseFieldName(fields[at])) {
      case "topic":
        topic = parseTopic(value);
        break;
      case "payload":
        if (value instanceof Uint8Array) payload = plainBytes(value);
        break;
      case "headers":
        headers = parseHeaders(shortText(value));
        break;
      case "via":
        via = parseVia(shortText(value));
        break;
      case "original_time":
        originalTime = canonicalTime(shortText(value));
    }
  }
  const event = topic === "" ? undefined : new BusEvent({ id, time, topic, payload, originalTime, via, headers });
  return { offset: id, content: event, bytes };
}

/** Returns the text of a field; an empty text if it is too long for any event. */
function shortText(reply: Reply): string {
  return reply instanceof Uint8Array && reply.length > MAX_FIELD_BYTES ? "" : textOf(reply);
}

const utf8 = new TextEncoder();

/** The names of the fields. To compare bytes takes a fifth of the time that it takes to decode them. */
const NAMES = ["topic", "payload", "headers", "via", "original_time"].map((name) => ({
  name,
  bytes: utf8.encode(name),
}));

function parseFieldName(reply: Reply): string | undefined {
  return NAMES.find(({ bytes }) => isSame(bytes, reply))?.name;
}

/** The last topic. The next event often has the same one. */
let last = { topic: "", bytes: NO_BYTES };

function parseTopic(reply: Reply): string {
  if (!isSame(last.bytes, reply)) last = { topic: shortText(reply), bytes: utf8.encode(shortText(reply)) };
  return last.topic;
}

function isSame(bytes: Uint8Array, reply: Reply): boolean {
  if (!(reply instanceof Uint8Array) || reply.length !== bytes.length) return false;
  for (let at = 0; at < bytes.length; at++) if (bytes[at] !== reply[at]) return false;
  return true;
}

/** Returns `undefined` for invalid headers, which other programs may write. */
function parseHeaders(text: string): EventHeaders | undefined {
  const headers: unknown = unlessThrown(() => JSON.parse(text));
  return isHeaders(headers) ? headers : undefined;
}
