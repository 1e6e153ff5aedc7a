/**
 * The errors of a bus.
 *
 * @module
 */
import { type EventHead, type EventKey, MAX_PAYLOAD_BYTES } from "./event/event.ts";

/** A bus failed, or does not support a request. The message is a sentence for a person; `cause` has the details. */
export class BusError extends Error {
  /** `"BusError"`. */
  override name = "BusError";
}

/** A bus refuses an event, for example because it is too long. It would refuse it again. */
export class RefusedEventError extends BusError {
  /** `"RefusedEventError"`. */
  override name = "RefusedEventError";
}

/**
 * Returns the error for an event that was sent, but neither acknowledged nor refused.
 *
 * @param cause why the publisher has stopped waiting
 */
export function toUnacknowledgedError(cause: Error): BusError {
  return new BusError(`${cause.message}; the event may or may not be stored`, { cause });
}

/** A subscription cannot read one event. It continues with the next one. */
export class UnreadableEventError extends BusError {
  /** `"UnreadableEventError"`. */
  override name = "UnreadableEventError";
  /** The event, if the bus can report it. */
  readonly event: EventHead | undefined;

  /**
   * Makes the error of one event.
   *
   * @param message a sentence that names the event and the reason
   * @param options the event, if it is known, and what was thrown
   */
  constructor(message: string, options: ErrorOptions & { readonly event?: EventHead } = {}) {
    super(message, options);
    this.event = options.event;
  }
}

/**
 * The payload of one event is longer than 10 MiB, the limit on every bus. `ollie sub -f raw` prints it from its file.
 */
export class OversizedEventError extends UnreadableEventError {
  /** `"OversizedEventError"`. */
  override name = "OversizedEventError";
  /** The event. */
  override readonly event: EventHead;
  /** Size of its payload in bytes. */
  readonly bytes: number;

  /**
   * Makes the error of one event.
   *
   * @param where the bus, for the message
   * @param event the event
   * @param bytes size of its payload
   */
  constructor(where: string, event: EventHead, bytes: number) {
    super(
      `cannot read the event ${JSON.stringify(event.id)} in ${where}: its payload has ${bytes} bytes, and ` +
        `${MAX_PAYLOAD_BYTES} are allowed; where the bus is a directory, ollie sub -f raw prints it`,
      { event },
    );
    this.event = event;
    this.bytes = bytes;
  }
}

/**
 * Events that a subscriber should have received were removed before it read them. The subscription reports the gap in
 * their place and continues after it.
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

  /**
   * Makes the error of one gap.
   *
   * @param where the bus, with which the message begins
   * @param gap the event before the gap, the last removed one, and the topics
   */
  constructor(
    where: string,
    { after, until, topics }: Pick<GapError, "after" | "until"> & Partial<Pick<GapError, "topics">>,
  ) {
    const since = after === undefined ? "" : ` after ${JSON.stringify(after)} and`;
    // A hub does not name an event that its client may not read.
    const last = until.id === "" ? until.time : JSON.stringify(until.id);
    super(`${where}: events${since} up to ${last} were removed before they were read`);
    this.after = after;
    this.until = until;
    this.topics = topics;
  }
}

/**
 * A subscriber read too slowly on a bus that keeps no events. It has missed the events after the last one that it
 * received.
 */
export class SlowConsumerError extends BusError {
  /** `"SlowConsumerError"`. */
  override name = "SlowConsumerError";
}

/**
 * Checks that a worker names the same filters as its group.
 *
 * @param group name of the group
 * @param named filters that the worker names; `undefined` stands for those of the group
 * @param known filters of the group
 * @throws {BusError} If they differ. The order does not matter.
 */
export function checkGroupFilters(
  group: string,
  named: readonly string[] | undefined,
  known: readonly string[],
): void {
  if (named === undefined || named.toSorted().join(" ") === known.toSorted().join(" ")) return;
  throw new BusError(
    `cannot work on the group ${group} with the filter ${named.join(" ")}: the group has ${known.join(" ")}; ` +
      "leave the filter out, or use another group",
  );
}

/** @throws {BusError} If a worker names another order than its group has. */
export function checkGroupOrder(group: string, named: string | undefined, known: string): void {
  if (named === undefined || named === known) return;
  throw new BusError(
    `cannot work on the group ${group} with the order "${named}": the group has "${known}"; use another group`,
  );
}

/** Returns the error for a group that a bus does not have. */
export function missingGroup(group: string): BusError {
  return new BusError(`there is no work group ${JSON.stringify(group)} on this bus; a worker creates it`);
}

/**
 * Returns the error for a group that cannot be deleted.
 *
 * @param group name of the group
 * @param workers number of its workers
 */
export function groupInUse(group: string, workers: number): BusError {
  return new BusError(`cannot delete the work group ${group}: it has ${workers} workers; stop them first`);
}

/** The reason and the remedy for a call that needs work groups, on a bus without them. */
export const NO_WORK_GROUPS =
  "this bus has no work groups; use a directory, a database, NATS with a stream, or a hub on one of them";
