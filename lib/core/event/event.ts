/**
 * An event, as every bus delivers it.
 *
 * @module
 */
import { isInFuture } from "../../platform/time/clock.ts";
import { type EventContent, type EventHeaders, readPayload } from "./readable_payload.ts";

/** The parts of an event. */
export interface EventParts {
  /**
   * Unique within its bus and otherwise opaque. To subscribe with `{ from: { after: id } }` is to resume after this
   * event.
   */
  readonly id: string;
  /** Time of publication: ISO 8601, UTC, nanoseconds, such as `2026-05-08T12:34:56.123456789Z`. */
  readonly time: string;
  /** If the event is a copy to which its bus gave a new date: the time of the original. */
  readonly originalTime?: string;
  /** Segments joined by `.`, such as `session.abc123.state`. */
  readonly topic: string;
  /** The bytes that were published. */
  readonly payload: Uint8Array;
  /**
   * If a link has copied the event here: the identities of the buses that it has been on before, the first one first.
   */
  readonly via?: readonly string[];
  /** Metadata of the payload, by names in lower case, such as `content-type`. */
  readonly headers?: EventHeaders;
}

export type { EventContent, EventHeaders };

const utf8 = new TextDecoder();

/**
 * One event, as every bus delivers it. Subscribers share it, so none of them may write into its payload.
 *
 * @example
 * ```ts
 * import { BusEvent } from "@ollie/ollie";
 * import assert from "node:assert/strict";
 *
 * const payload = new TextEncoder().encode('{"light":"red"}');
 * const event = new BusEvent({ id: "1", time: "2026-05-08T12:34:56.123456789Z", topic: "crossing", payload });
 * assert.equal(event.text(), '{"light":"red"}');
 * assert.equal(event.json<{ light: string }>().light, "red");
 * assert.deepEqual(event.value(), { light: "red" });
 * ```
 */
export class BusEvent implements EventParts {
  readonly id: string;
  readonly time: string;
  readonly topic: string;
  readonly payload: Uint8Array;
  declare readonly originalTime?: string;
  declare readonly via?: readonly string[];
  declare readonly headers?: EventHeaders;

  /** Makes an event, as a bus of your own delivers it. */
  constructor({ id, time, originalTime, topic, payload, via, headers }: EventParts) {
    this.id = id;
    this.time = time;
    this.topic = topic;
    this.payload = payload;
    if (originalTime !== undefined) this.originalTime = originalTime;
    if (via !== undefined) this.via = via;
    if (headers !== undefined) this.headers = headers;
  }

  /**
   * Decodes the payload as UTF-8.
   *
   * @returns the text, in which U+FFFD stands for each byte that is not UTF-8
   */
  text(): string {
    return utf8.decode(this.payload);
  }

  /**
   * Parses the payload as JSON.
   *
   * @returns the value; whether it is a `Value` is not checked
   * @throws {SyntaxError} If the payload is not JSON.
   */
  json<Value = unknown>(): Value {
    return JSON.parse(this.text());
  }

  /**
   * Returns the value that was published, as `SpokeEvent.detail` has it. Unlike {@linkcode BusEvent.json}, it follows
   * the `content-type`, and never throws.
   *
   * @returns a JSON value or a string; `null` for bytes that are not UTF-8, and for JSON that is too complex. Whether
   * it is a `Value` is not checked
   */
  value<Value = unknown>(): Value {
    const readable = readPayload(this.payload, this.headers);
    // Only the caller knows the type of its events.
    return (readable?.json === undefined ? readable?.text ?? null : readable.json.value) as Value;
  }

  /**
   * Records that the event has been handled, where its subscription has a {@linkcode SubscribeOptions.cursor}. Without
   * a cursor there is nothing to record.
   *
   * @returns once the cursor has it
   * @throws {BusError} If the cursor cannot be written, or the subscription has been cancelled.
   */
  ack(): Promise<void> {
    return Promise.resolve();
  }
}

/** An event without its payload and headers. */
export type EventHead = Pick<EventParts, "id" | "time" | "topic">;

/** The order of events: by time, then by id. */
export type EventKey = Pick<EventParts, "id" | "time">;

/**
 * Whether an event supersedes the last one of its topic: it is dated later, or has the same time and a higher
 * id. Any other event replaces one that is dated in the future.
 */
export function isNewer(event: EventKey, last: EventKey): boolean {
  if (event.time === last.time) return event.id > last.id;
  return event.time > last.time || isInFuture(last.time);
}

/** Returns the id of an event that has none of its own, on a bus that keeps no events. */
export function createFallbackId(time: string): string {
  return `${time}-unmarked`;
}
