/**
 * Events as messages of ntfy: the payload is the text, and headers have the rest.
 *
 * @see https://docs.ntfy.sh/subscribe/api/#json-message-format
 * @module
 */
import { type EventParts, toUtf8Payload } from "../../core/event/event.ts";
import { tryDecodeUtf8 } from "../../platform/encoding/bytes.ts";
import { decodePercentEscapes } from "../../platform/network/address.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { type Action, parseActions } from "./actions.ts";
import { NtfyError } from "./error.ts";

/** Maximum bytes of a text that ntfy clients display. */
export const MAX_TEXT_BYTES = 4096;

/** The content type of Markdown. ntfy clients know no other besides plain text. */
export const MARKDOWN = "text/markdown";

/** The header that names a notification. A later message with the same name replaces it on the client. */
export const SEQUENCE_HEADER = "sequence-id";

/** The header of an event that removes a notification. Its value is a {@linkcode Removal}. */
export const REMOVAL_HEADER = "ntfy-event";

/** The kinds of messages that remove a notification: one marks it as read, the other deletes it. */
export type Removal = "message_clear" | "message_delete";

/** A message, with the fields that its JSON has. */
export interface Message {
  readonly id: string;
  readonly sequence_id?: string;
  /** Seconds since 1970. */
  readonly time: number;
  readonly event: "message" | "open" | "keepalive" | Removal;
  readonly topic: string;
  readonly message?: string;
  readonly encoding?: "base64";
  readonly title?: string;
  readonly priority?: number;
  readonly tags?: readonly string[];
  readonly click?: string;
  readonly icon?: string;
  readonly actions?: readonly (Action & { readonly id: string })[];
  readonly attachment?: { readonly name: string; readonly url: string };
  readonly content_type?: string;
}

/** Converts an event. Any publisher can set its headers, so a malformed one is left out. */
export function toNtfyMessage({ id, time, topic, payload, headers = {} }: EventParts): Message {
  const head = { id, sequence_id: headers[SEQUENCE_HEADER], time: Math.floor(parseEpochMs(time) / 1000) };
  const { title, priority, tags, click, icon, actions, attach, filename, [REMOVAL_HEADER]: removal } = headers;
  if (removal === "message_clear" || removal === "message_delete") return { ...head, event: removal, topic };
  return {
    ...head,
    event: "message",
    topic,
    ...encodeContent(toUtf8Payload(payload, headers)),
    title,
    priority: /^[1-5]$/.test(priority ?? "") ? Number(priority) : undefined,
    tags: tags?.split(","),
    click,
    icon,
    actions: actions === undefined ? undefined : parseActionsHeader(actions),
    attachment: attach === undefined ? undefined : { name: filename ?? extractFileName(attach), url: attach },
    content_type: headers["content-type"] === MARKDOWN ? MARKDOWN : undefined,
  };
}

/**
 * Creates a message of the server itself. Its id has the form of ntfy's, since some clients resume after it.
 *
 * @param topic the topic as the client spelled it
 */
export function createControlMessage(event: "open" | "keepalive", topic: string): Message {
  return { id: `c${crypto.randomUUID().slice(-11)}`, time: Math.floor(Date.now() / 1000), event, topic };
}

/** Returns the name of the file at a URL. */
export function extractFileName(url: string): string {
  return decodePercentEscapes(URL.parse(url)?.pathname.split("/").findLast((part) => part !== "") ?? "attachment");
}

function encodeContent(payload: Uint8Array): Pick<Message, "message" | "encoding"> {
  if (payload.length > MAX_TEXT_BYTES) {
    // With `stream`, the decoder leaves out a character that the limit has cut.
    return { message: `${new TextDecoder().decode(payload.subarray(0, MAX_TEXT_BYTES), { stream: true })}…` };
  }
  const message = tryDecodeUtf8(payload);
  return message === undefined ? { message: payload.toBase64(), encoding: "base64" } : { message };
}

function parseActionsHeader(header: string): Message["actions"] {
  const actions = tryOrUndefined(() => parseActions(header), (error) => error instanceof NtfyError);
  return actions?.map((action, index) => ({ id: `action${index + 1}`, ...action }));
}
