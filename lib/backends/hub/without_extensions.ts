/**
 * The events and filters that a client can exchange with a server without extensions, which knows only the founding
 * protocol. The client refuses all others itself, since such a server would ignore them without an answer.
 *
 * @module
 */
import { eventNameToTopic, topicToTypeAndId, typeAndIdToTopic } from "../../core/event/type_and_id.ts";
import { isLiteral } from "../../core/filter/filter.ts";
import { ExactJson } from "../../platform/encoding/json.ts";
import { RefusedEventError } from "../../platform/errors/bus_error.ts";
import { decodeEnvelopePayload, toRecord } from "../../protocols/hub/envelope.ts";
import { formatFoundingEnvelope } from "../../protocols/hub/founding.ts";
import { type ReceivedEnvelope, toReceivedEnvelope } from "./received_envelope.ts";

const utf8 = new TextEncoder();

/** The members of an envelope that must not be left out, with their names in errors. */
const EXTENSION_MEMBERS = {
  headers: "headers",
  due: "delayed events",
  cron: "recurring events",
  via: "links",
  time: "original times",
  deduplication_id: "deduplication",
};

/**
 * Returns the reason and the remedy of an error about an extension.
 *
 * @param extension For example, `headers`.
 * @param remedy The error suggests it besides another server.
 */
export function formatMissingExtension(extension: string, remedy?: string): string {
  return `the server has not agreed to Ollie's extensions, so it has no ${extension}; ` +
    `${remedy === undefined ? "" : `${remedy}, or `}use ollie hub`;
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
 * @param envelope It has the form that a hub takes.
 * @returns the frame, or the error if the server cannot carry the event
 */
export function toFoundingFrame(server: string, topic: string, envelope: string): string | RefusedEventError {
  const createRefusal = (extension: string) =>
    new RefusedEventError(
      `cannot publish ${JSON.stringify(topic)} to ${server}: ${formatMissingExtension(extension)}`,
      {
        code: "unsupported",
      },
    );
  const members = toRecord(JSON.parse(envelope));
  for (const [member, extension] of Object.entries(EXTENSION_MEMBERS)) {
    if (member in members) return createRefusal(extension);
  }
  const payload = decodeExactPayload(envelope);
  return (payload && formatFoundingEnvelope({ topic, payload })) ?? createRefusal("binary or deeply nested payloads");
}

/** Returns the payload of an envelope, with its numbers as they were written; `undefined` if it cannot be read. */
function decodeExactPayload(envelope: string): Uint8Array | undefined {
  try {
    const json = new ExactJson(envelope);
    const received = toReceivedEnvelope(json.value);
    const payload = received &&
      decodeEnvelopePayload({ ...received, payload: json.getExactMember(received.payload, "payload") });
    return typeof payload === "string" ? utf8.encode(payload) : payload;
  } catch {
    return undefined;
  }
}

/**
 * Reads an event. Further members of its envelope belong to the application, even if Ollie uses their names.
 *
 * @param text a frame
 * @param parse parses JSON
 * @returns `undefined` if the frame is not an envelope
 */
export function parseFoundingEvent(
  text: string,
  parse: (text: string) => unknown,
): { readonly topic: string; readonly received: ReceivedEnvelope } | undefined {
  try {
    const { type, id, payload } = toRecord(parse(text));
    const received = toReceivedEnvelope({ type, id: typeof id === "number" ? String(id) : id, payload });
    if (received === undefined) return undefined;
    // The server compares the joined text. So the type `chat:room` with the id `7` is for subscribers of `chat:room:7`.
    const hasId = topicToTypeAndId(received.type).id !== "";
    return {
      topic: hasId ? eventNameToTopic(`${received.type}:${received.id}`) : typeAndIdToTopic(received),
      received,
    };
  } catch {
    return undefined;
  }
}
