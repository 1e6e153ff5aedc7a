/**
 * The text of an error for the clients of a server. It names no path, and no address of the server's bus.
 *
 * @module
 */
import { type Log, logToConsole } from "../runtime/callbacks.ts";
import { errorMessage, hasCode, isDiskFull, isOutOfDescriptors, isSystemError, listCauses } from "../runtime/errors.ts";
import { throttleLog } from "../runtime/throttle_log.ts";
import { FAILED_SYNC, isDatabaseFull, isFailedSync, isIoError } from "../sqlite/sqlite.ts";
import type { UnusableDatabaseError } from "../sqlite/unusable_database.ts";
import { type BusError, type ErrorCode, toErrorCode } from "./bus_error.ts";

/** The text for an error whose message is not marked as public. */
const GENERAL_SENTENCES: Readonly<Record<ErrorCode, string>> = {
  "invalid": "the bus has refused the request as invalid",
  "unsupported": "the bus does not support the request",
  "forbidden": "the bus has denied access",
  "not-found": "the bus, or a part of it, does not exist",
  "conflict": "the request conflicts with the state of the bus",
  "refused": "the bus has refused the event",
  "gap": "events may have been missed",
  "unreadable": "cannot read a stored event",
  "overloaded": "the bus is overloaded",
  "unavailable": "the bus is unavailable",
  "timeout": "the bus has not answered in time",
  "unknown-outcome": "the bus has not confirmed the request, so its event or change may or may not be stored",
  "closed": "the bus was closed",
  "failed": "the bus has failed",
};

/** Returns the reason of an error of the system that clients may know. The system's own messages have paths. */
function findSystemReason(error: unknown): string | undefined {
  const { publicReason }: Partial<UnusableDatabaseError> = Object(error);
  if (publicReason !== undefined) return publicReason;
  if (isFailedSync(error)) return FAILED_SYNC;
  if (isDiskFull(error) || isDatabaseFull(error)) return "no space left on device";
  if (isSystemError(error, "PermissionDenied")) return "permission denied";
  if (hasCode(error, "EIO") || isIoError(error)) return "input/output error";
  if (hasCode(error, "EROFS")) return "read-only file system";
  return isOutOfDescriptors(error) ? "too many open files" : undefined;
}

/** A client can repeat a failing request, and must not fill the log that way. */
const throttledLogs = new WeakMap<Log, ReturnType<typeof throttleLog>>();

/**
 * Describes an error for a client. An error without a `publicText` becomes a general sentence for its code, so a new
 * error cannot disclose a location.
 *
 * @param log receives the whole message if the client does not, at most once a minute
 *
 * @example
 * ```ts
 * import { BusError, locateText } from "./bus_error.ts";
 * import { formatPublicError } from "./public_error.ts";
 * import assert from "node:assert/strict";
 *
 * const error = new BusError("refused", locateText("/srv/bus", (bus) => `${bus} takes no binary payloads`));
 * assert.equal(error.message, "/srv/bus takes no binary payloads");
 * assert.equal(formatPublicError(error), "the bus takes no binary payloads");
 * ```
 */
export function formatPublicError(error: unknown, log: Log = logToConsole): string {
  // The errors for topics, filters and envelopes have this property, too.
  const { publicText }: Partial<BusError> = Object(error);
  if (publicText !== undefined && publicText.privateReason === undefined) return publicText.format();
  const logThrottled = throttledLogs.getOrInsertComputed(log, throttleLog);
  logThrottled(errorMessage(error), errorMessage(error));
  const summary = publicText?.format() ?? GENERAL_SENTENCES[toErrorCode(error)];
  const reason = listCauses(error).map(findSystemReason).find(Boolean);
  return reason === undefined ? `${summary}; the operator's log has the reason` : `${summary}: ${reason}`;
}
