/**
 * The errors of a bus.
 *
 * @module
 */
import { ERROR_CODES, type ErrorCode } from "./error_code.ts";

/** A bus failed, or does not support a request. A program reads `code`; the message is for a person. */
export class BusError extends Error {
  /** `"BusError"`. */
  override name = "BusError";
  /** The kind of failure. */
  readonly code: ErrorCode;

  /**
   * Makes an error.
   *
   * @param code the kind of failure
   * @param message a sentence with the reason and the remedy
   */
  constructor(code: ErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }

  /** Whether the same call may succeed later, with no change by the caller or an operator. */
  get retryable(): boolean {
    return ERROR_CODES[this.code].retryable;
  }
}

/** A bus refuses an event, for example because it is too long. It would refuse it again. */
export class RefusedEventError extends BusError {
  /** `"RefusedEventError"`. */
  override name = "RefusedEventError";

  /** Makes an error with the code `refused`, or with a more exact one, such as `forbidden`. */
  constructor(message: string, options?: ErrorOptions & { readonly code?: ErrorCode }) {
    super(options?.code ?? "refused", message, options);
  }
}

/**
 * Returns the error for an event that was sent, but neither acknowledged nor refused.
 *
 * @param cause why the publisher has stopped waiting
 */
export function toUnacknowledgedError(cause: Error): BusError {
  return new BusError("unknown-outcome", `${cause.message}; the event may or may not be stored`, { cause });
}

/**
 * A subscriber read too slowly on a bus that keeps no events. It has missed the events after the last one that it
 * received.
 */
export class SlowConsumerError extends BusError {
  /** `"SlowConsumerError"`. */
  override name = "SlowConsumerError";

  /** Makes an error with the code `overloaded`. */
  constructor(message: string, options?: ErrorOptions) {
    super("overloaded", message, options);
  }
}
