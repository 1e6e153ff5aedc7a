/**
 * Several messages of a client in one frame, which saves both sides a system call for each.
 *
 * A record separator precedes each message, as in RFC 7464. Unlike a newline, it cannot occur in JSON, so a hub
 * recognizes a batch on any connection.
 *
 * @module
 */

const RECORD_SEPARATOR = "\x1e";

/** Maximum messages and characters of a batch. A hub handles it in one step, of about a millisecond. */
const MAX_BATCH_MESSAGES = 64;
const MAX_BATCH_LENGTH = 32 * 1024;

/** Collects the messages of one frame. */
export class MessageBatch {
  /** Number of its messages. */
  size = 0;
  #text = "";

  /** Whether a further message and the separators keep it within the limits. */
  hasRoomFor(message: string): boolean {
    return this.size < MAX_BATCH_MESSAGES && this.#text.length + message.length + 2 <= MAX_BATCH_LENGTH;
  }

  /** Adds a message. The first may have any length. */
  add(message: string): void {
    this.#text = this.size++ === 0 ? message : this.#text + RECORD_SEPARATOR + message;
  }

  /** Empties it, and returns the frame. A single message is sent as it is. */
  take(): string {
    const frame = this.size > 1 ? RECORD_SEPARATOR + this.#text : this.#text;
    this.size = 0;
    this.#text = "";
    return frame;
  }
}

/** Returns the messages of a frame; `undefined` unless it is a batch within the limits. */
export function splitBatch(frame: string): string[] | undefined {
  if (frame[0] !== RECORD_SEPARATOR || frame.length > MAX_BATCH_LENGTH) return undefined;
  const messages = frame.slice(1).split(RECORD_SEPARATOR, MAX_BATCH_MESSAGES + 1);
  return messages.length > MAX_BATCH_MESSAGES ? undefined : messages;
}

/** Returns the reason to refuse a message that is meant as a batch; `undefined` for any other. */
export function describeInvalidBatch(message: string): string | undefined {
  if (message[0] !== RECORD_SEPARATOR) return undefined;
  return `a batch is a text frame of ${MAX_BATCH_MESSAGES} messages and ${MAX_BATCH_LENGTH} characters at most; split it`;
}
