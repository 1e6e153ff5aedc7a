/**
 * Maps the failures of a server to errors of 9P. A client loads only `bus_error.ts`, which reads them.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import { GapError, UnreadableEventError } from "../../core/event/errors.ts";
import { TopicError } from "../../core/event/topic.ts";
import { FilterError } from "../../core/filter/filter.ts";
import { tryDecodeText } from "../../platform/encoding/bytes.ts";
import { BusError, ERROR_CODES, RefusedEventError } from "../../platform/errors/bus_error.ts";
import { formatPublicError } from "../../platform/errors/public_error.ts";
import type { Log } from "../../platform/runtime/callbacks.ts";
import { formatCauseChain, isOutOfDescriptors } from "../../platform/runtime/errors.ts";
import { GAP_PREFIX, REFUSED_PREFIX, UNKNOWN_OUTCOME_PREFIX, UNREADABLE_PREFIX } from "./bus_error.ts";
import { Errno, NinepError } from "./error.ts";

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
