/**
 * The events that a `Spoke` and a `SpokeState` dispatch, and the listeners for them.
 *
 * @module
 */
import type { ReceivedEnvelope, ReceivedEvent } from "../backends/hub/incoming.ts";
import { readPayload } from "../core/event/event.ts";
import { PUBLISHED_BY } from "../core/event/headers.ts";
import { topicToTypeAndId, type TypeAndId } from "../core/event/topic.ts";
import { decodeBase64 } from "../platform/encoding/base64.ts";
import type { BusError } from "../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../platform/runtime/errors.ts";

/** Options of `addEventListener`. The types of Node have no name for them. */
export type ListenerOptions = Parameters<EventTarget["addEventListener"]>[2];

/** Members of a {@linkcode SpokeEvent}. The types of Node have no name for those of a `CustomEvent`. */
export interface SpokeEventInit<Detail> extends NonNullable<ConstructorParameters<typeof CustomEvent<Detail>>[1]> {
  /** Topic of the event. */
  readonly topic: string;
  /** Id of the event on the bus, if the hub reports it. */
  readonly id?: string;
  /** Time of publication, if the hub reports it. */
  readonly time?: string;
  /** Headers of the event, by names in lower case. */
  readonly headers?: Readonly<Record<string, string>>;
  /** When the event expires, on the clock of `performance.now()`. */
  readonly deadline?: number;
}

/**
 * An event from a hub. Its `type` is the name or filter that the listener was added for. Its `detail` is the payload
 * as a JSON value, or `null` for bytes that are not text. A `content-type` other than JSON makes any text a string.
 *
 * @typeParam Detail type of the payload
 *
 * @example
 * ```ts
 * import type { SpokeEvent } from "@ollie/ollie/spoke";
 *
 * function show({ topic, time, detail }: SpokeEvent<{ text: string }>): void {
 *   console.log(`${time} ${topic}: ${detail.text}`);
 * }
 * ```
 */
export class SpokeEvent<Detail = unknown> extends CustomEvent<Detail> {
  /** Topic of the event on the bus, where an id may be percent-encoded: `room:Living%20Room`. */
  readonly topic: string;
  /** Type and id as the application published them: `{ type: "room", id: "Living Room" }`. */
  readonly name: TypeAndId;
  /** The user who published the event, from the header `published-by`. No client of a hub can set it. */
  readonly publisher: string | undefined;
  /** Id of the event on the bus, as `BusEvent.id`. Empty if the hub does not report it. */
  readonly id: string;
  /** Time of publication: ISO 8601, UTC. Empty if the hub does not report it. */
  readonly time: string;
  /** Headers of the event, by names in lower case, such as `content-type`. */
  readonly headers: Readonly<Record<string, string>>;
  /** If the event has a time to live: when it expires, on the clock of `performance.now()`. */
  readonly deadline: number | undefined;

  /**
   * Creates an event.
   *
   * @param type topic or filter of the listener
   */
  constructor(type: string, init: SpokeEventInit<Detail>) {
    super(type, init);
    this.topic = init.topic;
    this.id = init.id ?? "";
    this.time = init.time ?? "";
    this.headers = init.headers ?? {};
    this.deadline = init.deadline;
    this.name = topicToTypeAndId(init.topic);
    this.publisher = this.headers[PUBLISHED_BY];
  }
}

/** Returns the event of an envelope, for a receiver that has subscribed by a name. */
export function toSpokeEvent(name: string | TypeAndId, { topic, envelope }: ReceivedEvent): SpokeEvent {
  const { at, time, headers, deadline } = envelope;
  const type = typeof name === "string" ? name : `${name.type}:${name.id}`;
  return new SpokeEvent(type, { detail: readDetail(envelope), topic, id: at, time, headers, deadline });
}

/** Returns the value that was published. Only `payload_base64` has JSON that a strict parser would refuse. */
function readDetail({ payload, payload_base64, headers }: ReceivedEnvelope): unknown {
  if (payload_base64 === undefined) return payload;
  // A server without extensions passes on whatever its clients write there.
  return tryOrUndefined(() => readPayload(decodeBase64(payload_base64), headers))?.json?.value ?? payload;
}

/** The `detail` of a {@linkcode Spoke}'s status events. */
export interface SpokeStatus {
  /** A description for a person. */
  readonly reason: string;
  /** The topic or filter that the hub refused. */
  readonly topic?: string;
  /** The close code of RFC 6455 that the hub sent. */
  readonly code?: number;
  /** The error, if a filter or the renewal of a token has failed. A missing permission has the `code` `forbidden`. */
  readonly error?: BusError;
}

/** A listener, as a function or an object. */
export type SpokeListener<EventType extends Event> = ((event: EventType) => unknown) | {
  handleEvent(event: EventType): unknown;
};
