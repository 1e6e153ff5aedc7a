/**
 * Events as messages of ntfy: the payload is the text, and headers have the rest.
 *
 * @see https://docs.ntfy.sh/subscribe/api/#json-message-format
 * @module
 */
import type { BusEvent, EventHeaders, EventParts } from "../bus/event/event.ts";
import { millisecondsOf } from "../bus/event/time.ts";

/** Maximum bytes of a text that ntfy clients display. */
const MAX_TEXT_BYTES = 4096;

/** The content type of Markdown. ntfy clients know no other besides plain text. */
export const MARKDOWN = "text/markdown";

const utf8 = new TextDecoder();
const strictUtf8 = new TextDecoder("utf-8", { fatal: true });

/**
 * Formats an event as a message.
 *
 * @param event its parts; the topic is that of the message
 * @returns a JSON object
 */
export function formatMessage({ id, time, topic, payload, headers = {} }: BusEvent | EventParts): string {
  return JSON.stringify({
    id,
    time: secondsOf(time),
    event: "message",
    topic,
    ...contentOf(payload),
    ...detailsOf(headers),
  });
}

/**
 * Formats a message of the server itself.
 *
 * @param event such as `open`
 * @param topic as the client has asked for it
 * @returns a JSON object
 */
export function formatControl(event: string, topic: string): string {
  return JSON.stringify({ id: crypto.randomUUID(), time: Math.floor(Date.now() / 1000), event, topic });
}

/**
 * Returns the payload as text. Cuts a long one.
 *
 * @param payload of an event
 */
export function textOf(payload: Uint8Array): string {
  if (payload.length <= MAX_TEXT_BYTES) return utf8.decode(payload);
  // With `stream`, the decoder leaves out a character that the limit has cut.
  return `${new TextDecoder().decode(payload.subarray(0, MAX_TEXT_BYTES), { stream: true })}…`;
}

function contentOf(payload: Uint8Array): { readonly message: string; readonly encoding?: string } {
  try {
    if (payload.length <= MAX_TEXT_BYTES) strictUtf8.decode(payload);
  } catch {
    return { message: payload.toBase64(), encoding: "base64" };
  }
  return { message: textOf(payload) };
}

function detailsOf(headers: EventHeaders): Record<string, unknown> {
  const { title, priority, tags, click, icon, attach, "content-type": type } = headers;
  return {
    title,
    priority: /^[1-5]$/.test(priority ?? "") ? Number(priority) : undefined,
    tags: tags?.split(","),
    click,
    icon,
    attachment: attach === undefined ? undefined : { name: attach.replace(/^.*\//, ""), url: attach },
    content_type: type === MARKDOWN ? type : undefined,
  };
}

function secondsOf(time: string): number {
  return Math.floor(millisecondsOf(time) / 1000);
}
