/**
 * Maps errors of 9P to errors of a bus, which a client recognizes by their prefixes.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import { GapError, UnreadableEventError } from "../../core/event/errors.ts";
import { BusError, prefixLocation, RefusedEventError, toErrorCode } from "../../platform/errors/bus_error.ts";
import { NinepError } from "./error.ts";

/** Prefix of the error for an event that cannot be read. The next read returns the event after it. */
export const UNREADABLE_PREFIX = "unreadable event: ";

/** Prefix of the error for an event that the bus refuses. Writing it again would not help. */
export const REFUSED_PREFIX = "refused event: ";

/** Prefix of the error for an event that may be stored. No error number says that. */
export const UNKNOWN_OUTCOME_PREFIX = "unknown outcome: ";

/** Prefix of the error for a gap. JSON follows it. */
export const GAP_PREFIX = "events are gone: ";

/**
 * Parses the error for a gap.
 *
 * @param text the text of an Rerror
 * @param address the server, with which the message of the gap begins
 * @returns the gap and the position after it; `undefined` if the error is another
 */
export function parseGap(
  text: string,
  address: string,
): { readonly gap: GapError; readonly position: Position | undefined } | undefined {
  if (!text.startsWith(GAP_PREFIX)) return undefined;
  try {
    const { after, until, time, position, message } = JSON.parse(text.slice(GAP_PREFIX.length));
    if (![until, time].every((word) => typeof word === "string")) return undefined;
    const gap = new GapError(address, {
      after: typeof after === "string" ? after : undefined,
      until: { id: until, time },
      reason: typeof message === "string" ? message : undefined,
    });
    return { gap, position: typeof position === "string" ? position : undefined };
  } catch {
    return undefined;
  }
}

/** Maps an error of the server at an address to an error of a bus. Any other error is returned as it is. */
export function toBusError(error: unknown, address: string): unknown {
  if (!(error instanceof NinepError)) return error;
  const gap = parseGap(error.message, address)?.gap;
  if (gap !== undefined) return gap;
  if (error.message.startsWith(REFUSED_PREFIX)) {
    return new RefusedEventError(prefixLocation(address, error.message.slice(REFUSED_PREFIX.length)), {
      code: error.code,
      cause: error,
    });
  }
  if (error.message.startsWith(UNREADABLE_PREFIX)) {
    return new UnreadableEventError(prefixLocation(address, error.message.slice(UNREADABLE_PREFIX.length)), {
      cause: error,
    });
  }
  const code = error.message.startsWith(UNKNOWN_OUTCOME_PREFIX) ? "unknown-outcome" : toErrorCode(error);
  return new BusError(code, prefixLocation(address, error.message), { cause: error });
}
