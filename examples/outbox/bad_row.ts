/** Decides whether a relay sets a row aside. */
import { RefusedEventError, TopicError } from "@ollie/ollie";

/**
 * Returns whether the row itself is wrong: its topic breaks a rule, or its payload is too long or is not JSON.
 *
 * Any other failure could hit each row: a full disk, a server that is down, a token without the permission. The relay
 * must then wait or exit, so that the rows keep their order. `error.retryable` cannot decide this, since it is false
 * for a full disk, too.
 */
export function isBadRow(error: unknown): boolean {
  if (error instanceof RefusedEventError) return error.code === "refused" || error.code === "invalid";
  return error instanceof TopicError || error instanceof SyntaxError;
}
