/**
 * A log for faults that repeat.
 *
 * @module
 */
import { realTime } from "../time/clock.ts";

const MINUTE_MS = 60_000;

/**
 * Limits how often a message is logged. Otherwise a client could fill the disk with the log.
 *
 * @returns a function that logs a message, unless it has logged one of the same kind within the last minute
 */
export function throttleLog(log: (message: string) => void): (kind: string, message: string) => void {
  const lastLoggedAt = new Map<string, number>();
  return (kind, message) => {
    const now = realTime.now();
    if (now - (lastLoggedAt.get(kind) ?? -Infinity) < MINUTE_MS) return;
    lastLoggedAt.set(kind, now);
    log(message);
  };
}
