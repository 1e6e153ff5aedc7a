/**
 * The events and filters that a client can exchange with a server without extensions, which knows only the basic
 * protocol. The client refuses all others itself, since such a server would ignore them without an answer.
 *
 * @module
 */
import type { FieldName } from "../../core/bus/publish/fields.ts";
import { removeTextMark } from "../../core/event/event.ts";
import { eventNameToTopic, topicToTypeAndId } from "../../core/event/topic.ts";
import { isLiteral } from "../../core/filter/filter.ts";
import { BusError, locateText, prefixLocation, RefusedEventError } from "../../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { isControl, toRecord } from "../../protocols/hub/envelope.ts";
import { formatBasicEnvelope } from "../../protocols/hub/basic.ts";
import type { ClientMessageType } from "../../protocols/hub/message.ts";
import { decodeExactPayload, type Incoming, toReceivedEnvelope, toReceivedEvent } from "./incoming.ts";

/** The extension that a request needs, by its name in errors. */
const REQUEST_EXTENSIONS: { readonly [Type in ClientMessageType]?: string } = {
  __identify: "identity",
  __history: "stored events",
  __enter: "presence",
  __work: "work groups",
};

/** The fields of an envelope that must not be left out, with their names in errors. */
const EXTENSION_FIELDS: { readonly [Name in FieldName]?: string } = {
  headers: "headers",
  due: "delayed events",
  cron: "recurring events",
  ttl_ms: "expiry",
  via: "links",
  time: "original times",
  key: "deduplication",
};

/**
 * Returns the reason and the remedy of an error about an extension.
 *
 * @param extension the name of the extension, such as `headers`
 * @param remedy a remedy that the error suggests besides using another server
 */
function formatMissingExtension(extension: string, remedy?: string): string {
  return `the server has not accepted Ollie's protocol extensions, so it does not support ${extension}; ` +
    `${remedy === undefined ? "" : `${remedy}, or `}use ollie hub`;
}

/** Returns the error for a request to a server without extensions, which answers none. */
export function createRequestRefusal(server: string, type: ClientMessageType): BusError {
  return new BusError("unsupported", prefixLocation(server, formatMissingExtension(REQUEST_EXTENSIONS[type] ?? type)));
}

/** Returns why a client cannot subscribe to a filter; `undefined` if it can. */
export function findFilterRefusal(filter: string, isFromNow: boolean): string | undefined {
  const errorPrefix = `cannot subscribe to ${JSON.stringify(filter)}`;
  if (!isFromNow) {
    return `${errorPrefix}: ${formatMissingExtension("stored events or end times", "subscribe to new events only")}`;
  }
  return isLiteral(filter) ? undefined : `${errorPrefix}: ${formatMissingExtension("wildcards", "name each topic")}`;
}

/**
 * Rewrites the envelope of an event for a server without extensions.
 *
 * @param server name of the server in errors
 * @param envelope the envelope as a hub would take it
 * @returns the frame, or the error if the server cannot carry the event
 */
export function toBasicFrame(server: string, topic: string, envelope: string): string | RefusedEventError {
  const createRefusal = (extension: string) =>
    new RefusedEventError(
      locateText(server, (bus) =>
        `cannot publish ${JSON.stringify(topic)} to ${bus}: ${formatMissingExtension(extension)}`),
      {
        code: "unsupported",
      },
    );
  const sent = toRecord(JSON.parse(envelope));
  const event = toReceivedEvent(toReceivedEnvelope(sent), envelope);
  const headers = event?.envelope.headers;
  // The quotes of a string in the frame replace the text mark.
  const fields: Record<string, unknown> = { ...sent, headers: headers && removeTextMark(headers) };
  for (const [field, extension] of Object.entries(EXTENSION_FIELDS)) {
    if (fields[field] !== undefined) return createRefusal(extension);
  }
  const payload = event && tryOrUndefined(() => decodeExactPayload(event));
  return (payload && formatBasicEnvelope({ topic, payload, headers })) ?? createRefusal("binary payloads");
}

/**
 * Reads an event. Further fields of its envelope belong to the application, even if Ollie uses their names.
 *
 * @returns `undefined` if the frame is not an envelope
 */
export function parseBasicEvent(text: string): Incoming | undefined {
  return tryOrUndefined(() => {
    const { type, id, payload } = toRecord(JSON.parse(text));
    const envelope = toReceivedEnvelope({ type, id: typeof id === "number" ? String(id) : id, payload });
    if (envelope === undefined) return undefined;
    if (isControl(envelope)) return { type: "unknown" };
    // The server compares the joined text. So the type `chat:room` with the id `7` is for subscribers of `chat:room:7`.
    const hasId = envelope.id !== "" || topicToTypeAndId(envelope.type).id !== "";
    const topic = hasId ? eventNameToTopic(`${envelope.type}:${envelope.id}`) : envelope.type;
    return { type: "event", topic, envelope, text };
  });
}
