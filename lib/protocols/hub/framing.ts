/**
 * Maps messages to WebSocket frames: several short ones to a batch, and a long one to fragments.
 *
 * @module
 */

/** A message to send. Pass the same object to each socket, so that it is encoded once. */
export interface SocketMessage {
  /** The whole text of the message. */
  readonly text: string;
  /** The fragments to send instead of `text`, if it is long and the client accepts fragments. */
  readonly fragments?: readonly string[];
}

/** Separates the messages of a batch, in both directions. A batch saves both sides a system call for each message. */
export const BATCH_SEPARATOR = "\n";

/** Maximum messages and characters of a client's batch. A hub handles it in one step, of about a millisecond. */
const MAX_BATCH_MESSAGES = 64;
const MAX_BATCH_LENGTH = 32 * 1024;

/** Collects the messages of one frame. */
export class MessageBatch {
  /** Number of messages in the batch. */
  size = 0;
  #text = "";

  /** Whether a further message and its separator keep the batch within the limits. */
  hasRoomFor(message: string): boolean {
    return this.size < MAX_BATCH_MESSAGES && this.#text.length + message.length + 1 <= MAX_BATCH_LENGTH;
  }

  /** Adds a message. The first may have any length. */
  add(message: string): void {
    this.#text = this.size++ === 0 ? message : this.#text + BATCH_SEPARATOR + message;
  }

  /** Empties the batch, and returns its frame. */
  take(): string {
    const frame = this.#text;
    this.size = 0;
    this.#text = "";
    return frame;
  }
}

/** Returns the messages of a frame; `undefined` unless it is a batch within the limits. */
export function splitBatch(frame: string): string[] | undefined {
  if (frame.length > MAX_BATCH_LENGTH || !frame.includes(BATCH_SEPARATOR)) return undefined;
  const messages = frame.split(BATCH_SEPARATOR, MAX_BATCH_MESSAGES + 1);
  return messages.length > MAX_BATCH_MESSAGES ? undefined : messages;
}

/** Returns the reason to refuse a message that is meant as a batch; `undefined` for any other. */
export function describeInvalidBatch(message: string): string | undefined {
  if (!message.includes(BATCH_SEPARATOR)) return undefined;
  return `a batch is a text frame of ${MAX_BATCH_MESSAGES} messages and ${MAX_BATCH_LENGTH} characters at most; split it`;
}

// A `WebSocket` reports nothing until a whole message has arrived. On a slow link, a long one would look like silence,
// and the heartbeat would close the connection at each attempt. Fragments show the progress.
//
// Each fragment is a marker and a part of the text: `+` if another one follows, and `.` for the last.

/** Characters of a fragment. They take two seconds at 128 kbit/s, or up to six if they are not ASCII. */
const FRAGMENT_LENGTH = 32 * 1024;

/** Minimum characters of a fragment that is not the last. Each takes memory besides its text. */
const MIN_FRAGMENT_LENGTH = 1024;

/** Characters that are kept of an oversized message. Its end has the `ref` for the refusal. */
const TAIL_LENGTH = 100;

/** Returns the fragments of a message, or the message itself if it is short. */
export function splitMessage(text: string): string[] {
  if (text.length <= FRAGMENT_LENGTH) return [text];
  const parts = splitText(text, FRAGMENT_LENGTH);
  return parts.map((part, index) => (index < parts.length - 1 ? "+" : ".") + part);
}

/** Splits a text into parts of `length` characters at most, which must be 2 or more. Surrogate pairs stay whole. */
export function splitText(text: string, length: number): string[] {
  const parts = [];
  for (let start = 0, end; start < text.length; start = end) {
    end = start + length;
    if (/[\udc00-\udfff]/.test(text.charAt(end))) end--;
    parts.push(text.slice(start, end));
  }
  return parts;
}

/** Joins the fragments that one connection receives. */
export class MessageAssembler {
  readonly #maxSize: number;
  #text = "";
  #size = 0;

  /** @param maxSize maximum size of a message; of a larger one, only the size and the end are kept */
  constructor(maxSize: number) {
    this.#maxSize = maxSize;
  }

  /** Characters of the incomplete message so far. */
  get length(): number {
    return this.#text.length;
  }

  /** Whether a WebSocket message is the next fragment. */
  isFragment(data: string): boolean {
    return data[0] === "+" ? data.length > MIN_FRAGMENT_LENGTH : data[0] === "." && this.#size > 0;
  }

  /** Adds a fragment, whose size is in the unit of `maxSize`. Returns the message once it is complete. */
  add(fragment: string, size: number): { readonly text: string; readonly size: number } | undefined {
    this.#text += fragment.slice(1);
    this.#size += size - 1;
    // A slice alone would keep the whole text in memory.
    if (this.#size > this.#maxSize) this.#text = [...this.#text.slice(-TAIL_LENGTH)].join("");
    if (fragment[0] === "+") return undefined;
    const message = { text: this.#text, size: this.#size };
    this.clear();
    return message;
  }

  /** Drops the incomplete message. */
  clear(): void {
    this.#text = "";
    this.#size = 0;
  }
}
