/**
 * The basic protocol: the part of the protocol that every server and client knows. It has envelopes with `type`,
 * `id` and `payload` alone, and `__subscribe` and `__unsubscribe` for one `type:id`. It has no answers.
 *
 * All else is an extension. A server need not support any.
 *
 * @module
 */
import { type RawEvent, readPayload } from "../../core/event/event.ts";
import { toSingleLineJson } from "../../core/event/json.ts";
import { sanitizeTopic, topicToTypeAndId } from "../../core/event/topic.ts";
import { formatJsonEnvelope } from "./envelope.ts";

/**
 * Returns the `type:id` by which a server without extensions knows a topic.
 *
 * @param topic a filter without a wildcard
 */
export function formatTypeAndId(topic: string): string {
  const { type, id } = topicToTypeAndId(topic);
  return `${type}:${id}`;
}

/**
 * Formats an envelope that has only `type`, `id` and `payload`.
 *
 * @returns `undefined` if the payload is not text
 */
export function formatBasicEnvelope(
  { topic, payload, headers }: Pick<RawEvent, "topic" | "payload" | "headers">,
): string | undefined {
  const decoded = readPayload(payload, headers);
  if (decoded === undefined) return undefined;
  const json = decoded.json === undefined ? JSON.stringify(decoded.text) : toSingleLineJson(decoded.text);
  return formatJsonEnvelope(sanitizeTopic(topic), json);
}
