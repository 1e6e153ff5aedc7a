/**
 * The error class for invalid filters. It has its own module, so that `ollie pub` can report errors without loading the
 * filters.
 *
 * @module
 */
import { markPublic, type PublicText } from "../../platform/errors/bus_error.ts";

/** The error for an invalid filter. The message names the filter and the remedy. */
export class FilterError extends Error {
  /** `"FilterError"`. */
  override name = "FilterError";
  /** The kind of failure, as in a `BusError`. */
  readonly code = "invalid";
  /** Whether a retry can help. */
  readonly retryable = false;

  /** The message for the clients of a server. It is about their own input. */
  get publicText(): PublicText {
    return markPublic(this.message);
  }
}
