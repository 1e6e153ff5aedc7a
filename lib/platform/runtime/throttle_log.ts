/**
 * A log for faults that repeat.
 *
 * @module
 */
import { realTime } from "../time/clock.ts";

const MINUTE_MS = 60_000;

/** Maximum number of messages in a minute. A kind may name a client, and clients choose their names. */
const MAX_MESSAGES = 100;

/**
 * Limits how often a message is logged. Otherwise a client could fill the disk with the log.
 *
 * @returns a function that logs a message, unless it has logged one of the same kind within the last minute
 */
export function throttleLog(log: (message: string) => void): (kind: string, message: string) => void {
  const lastLoggedAt = new Map<string, number>();
  return (kind, message) => {
    const now = realTime.now();
    for (const [earlier, loggedAt] of lastLoggedAt) if (now - loggedAt >= MINUTE_MS) lastLoggedAt.delete(earlier);
    if (lastLoggedAt.has(kind) || lastLoggedAt.size === MAX_MESSAGES) return;
    lastLoggedAt.set(kind, now);
    log(message);
  };
}
