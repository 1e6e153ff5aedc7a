/**
 * The errors of a bus.
 *
 * @module
 */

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

/**
 * A subscriber read too slowly on a bus that keeps no events. It has missed the events after the last one that it
 * received.
 */
export class SlowConsumerError extends BusError {
  /** `"SlowConsumerError"`. */
  override name = "SlowConsumerError";
}
