/**
 * Maps errors of a bus to errors of 9P, and back where a client needs to recognize them.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import { GapError, UnreadableEventError } from "../../core/event/errors.ts";
import { TopicError } from "../../core/event/topic.ts";
import { FilterError } from "../../core/filter/filter.ts";
import { tryDecodeText } from "../../platform/encoding/bytes.ts";
import {
  BusError,
  ERROR_CODES,
  prefixLocation,
  RefusedEventError,
  toErrorCode,
} from "../../platform/errors/bus_error.ts";
import type { Log } from "../../platform/runtime/callbacks.ts";
import { formatPublicError } from "../../platform/errors/public_error.ts";
import { formatCauseChain, isOutOfDescriptors } from "../../platform/runtime/errors.ts";
import { Errno, NinepError } from "./error.ts";

/** Prefix of the error for an event that cannot be read. The next read returns the event after it. */
export const UNREADABLE_PREFIX = "unreadable event: ";

/** Prefix of the error for an event that the bus refuses. Writing it again would not help. */
export const REFUSED_PREFIX = "refused event: ";

/** Prefix of the error for an event that may be stored. No error number says that. */
const UNKNOWN_OUTCOME_PREFIX = "unknown outcome: ";

/** Prefix of the error for a gap. JSON follows it. */
export const GAP_PREFIX = "events are gone: ";

/**
 * Decodes text that a client wrote.
 *
 * @param label the name of the text in the error
 * @throws {NinepError} If the text is not UTF-8.
 */
export function decodeClientText(bytes: Uint8Array, label: string): string {
  const text = tryDecodeText(bytes);
  if (text === undefined) throw new NinepError(`${label} is not UTF-8`, Errno.EINVAL);
  return text;
}

/**
 * Maps an error of a bus to an error of 9P.
 *
 * @param log receives the message of an error that the client may not read
 * @returns the error of 9P; a fault that is not an error of a bus is returned as it is
 */
export function toNinepError(error: unknown, log?: Log): unknown {
  if (error instanceof TopicError || error instanceof FilterError) {
    return new NinepError(error.message, Errno.EINVAL, { cause: error });
  }
  if (error instanceof UnreadableEventError || error instanceof RefusedEventError) {
    const prefix = error instanceof RefusedEventError ? REFUSED_PREFIX : UNREADABLE_PREFIX;
    return new NinepError(`${prefix}${formatPublicError(error, log)}`, Errno[ERROR_CODES[error.code].errno], {
      cause: error,
    });
  }
  if (error instanceof GapError) return gapToNinepError(error);
  if (!(error instanceof BusError)) return error;
  const prefix = error.code === "unknown-outcome" ? UNKNOWN_OUTCOME_PREFIX : "";
  return new NinepError(`${prefix}${formatPublicError(error, log)}`, toErrno(error), { cause: error });
}

/** Returns the number for a failure of a bus. A program can act on those of a directory's file system. */
function toErrno(error: BusError): number {
  if (isOutOfDescriptors(error)) return Errno.EMFILE;
  const causes = formatCauseChain(error).split("\n");
  const codes = ["ENOSPC", "EDQUOT", "EROFS", "EACCES"] as const;
  return Errno[
    codes.find((code) => causes.some((cause) => cause.startsWith(`${code} `))) ?? ERROR_CODES[error.code].errno
  ];
}

/**
 * Maps a gap to an error of 9P.
 *
 * @param position the position after the gap, if the client has asked for positions
 */
export function gapToNinepError(gap: GapError, position?: Position): NinepError {
  const { after, until: { id, time } } = gap;
  // A client can make the usual message from the other members.
  const message = gap.reason;
  const json = JSON.stringify({ after, until: id, time, position, message });
  return new NinepError(`${GAP_PREFIX}${json}`, Errno.EPIPE, { cause: gap });
}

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
