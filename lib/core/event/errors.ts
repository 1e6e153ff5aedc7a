/**
 * The errors that a subscription reports in place of events.
 *
 * @module
 */
import {
  BusError,
  type ErrorText,
  locateText,
  prefixLocation,
  type PublicText,
} from "../../platform/errors/bus_error.ts";
import type { EventHead, EventKey } from "./event.ts";
import { MAX_PAYLOAD_BYTES } from "./limits.ts";

/** The error for an event that a subscription cannot read. The subscription continues with the next event. */
export class UnreadableEventError extends BusError {
  /** `"UnreadableEventError"`. */
  override name = "UnreadableEventError";
  /** The event, if the bus can report it. */
  readonly event: EventHead | undefined;

  /**
   * Creates the error for an unreadable event.
   *
   * @param options the event, if it is known, and the cause
   */
  constructor(message: ErrorText, options: ErrorOptions & { readonly event?: EventHead | undefined } = {}) {
    super("unreadable", message, options);
    this.event = options.event;
  }
}

/** Returns the message for an event that a store cannot read. The reason may name a file, so it is private. */
export function describeUnreadableEvent(busName: string, id: string, privateReason: string): PublicText {
  return { ...locateText(busName, (bus) => `cannot read the event ${JSON.stringify(id)} in ${bus}`), privateReason };
}

/**
 * The error for an event whose payload is longer than 10 MiB, the limit on every bus. `ollie sub -f raw` prints it from
 * its file.
 */
export class OversizedEventError extends UnreadableEventError {
  /** `"OversizedEventError"`. */
  override name = "OversizedEventError";
  /** The event. */
  override readonly event: EventHead;
  /** Size of the event's payload in bytes. */
  readonly bytes: number;

  /**
   * Creates the error for an oversized event.
   *
   * @param bytes size of the event's payload
   */
  constructor(busName: string, event: EventHead, bytes: number) {
    super(
      locateText(
        busName,
        (bus) =>
          `cannot read the event ${JSON.stringify(event.id)} in ${bus}: its payload has ${bytes} bytes, and ` +
          `${MAX_PAYLOAD_BYTES} are allowed; where the bus is a directory, ollie sub -f raw prints it`,
      ),
      { event },
    );
    this.event = event;
    this.bytes = bytes;
  }
}

/**
 * The error for a gap: events that a subscriber should have received were removed before it read them. The subscription
 * reports the gap in their place and continues after it.
 */
export class GapError extends BusError {
  /** `"GapError"`. */
  override name = "GapError";
  /** The id of the event before the gap, if it is known. */
  readonly after: string | undefined;
  /** The last removed event that is known. */
  readonly until: EventKey;
  /** The topics of the removed events; `undefined` if the bus does not know them. */
  readonly topics: readonly string[] | undefined;
  /** The cause, if it is not the removal of events. It names no location, since the clients of a server read it. */
  readonly reason: string | undefined;

  /**
   * Creates the error for a gap.
   *
   * @param busName the bus, with which the message begins
   * @param gap the event before the gap, the last removed one, the topics, and the reason
   */
  constructor(
    busName: string,
    { after, until, topics, reason }: Pick<GapError, "after" | "until"> & Partial<Pick<GapError, "topics" | "reason">>,
  ) {
    const since = after === undefined ? "" : ` after ${JSON.stringify(after)} and`;
    // A hub does not name an event that its client may not read.
    const last = until.id === "" ? until.time : JSON.stringify(until.id);
    super("gap", prefixLocation(busName, reason ?? `events${since} up to ${last} were removed before they were read`));
    this.after = after;
    this.until = until;
    this.topics = topics;
    this.reason = reason;
  }
}
