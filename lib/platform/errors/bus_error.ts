/**
 * The errors of a bus, and their codes.
 *
 * @module
 */
import { isError, isOutOfDescriptors } from "../runtime/errors.ts";

/** The message of an error that a server may send to its clients. */
export interface PublicText {
  /** The path or address of the bus. Clients do not receive it. */
  readonly location?: string | undefined;
  /** The end of the message, such as the text of a foreign error. Clients do not receive it. */
  readonly privateReason?: string | undefined;
  /** Formats the message. A server passes no location when it formats the message for a client. */
  readonly format: (location?: string) => string;
}

/** The message of an error. A server writes a plain string only to its log, since it may name a path or an address. */
export type ErrorText = string | PublicText;

/**
 * Marks a message that clients may read. It must contain no location of a bus, and no text of a foreign error.
 *
 * @example
 * ```ts
 * import { BusError } from "@ollie/ollie";
 * import { markPublic } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * const error = new BusError("refused", markPublic("the bus takes only text"));
 * assert.equal(error.publicText?.format(), "the bus takes only text");
 * ```
 */
export function markPublic(message: string): PublicText {
  return { format: () => message };
}

/** Returns an error whose message clients may read, under the conditions of {@linkcode markPublic}. */
export function createPublicError(code: ErrorCode, message: string): BusError {
  return new BusError(code, markPublic(message));
}

/** Returns a message that clients may read, with "the bus" in place of its location. */
export function locateText(location: string, format: (bus: string) => string): PublicText {
  return { location, format: (bus = "the bus") => format(bus) };
}

/** Returns the message `LOCATION: REASON`, of which clients may read the reason. */
export function prefixLocation(location: string, reason: string): PublicText {
  return { location, format: (bus) => bus === undefined ? reason : `${bus}: ${reason}` };
}

/** Returns a new message around that of an error. It is public only if the error's message is wholly public. */
export function rewordError(error: Error, format: (message: string) => string): ErrorText {
  const text = error instanceof BusError ? error.publicText : undefined;
  if (text === undefined || text.privateReason !== undefined) return format(error.message);
  return { location: text.location, format: (bus) => format(text.format(bus)) };
}

function formatWholeText(text: ErrorText): string {
  if (typeof text === "string") return text;
  const message = text.format(text.location);
  return text.privateReason === undefined ? message : `${message}: ${text.privateReason}`;
}

/**
 * The error of a bus that has failed, or does not support a request. A program reads `code`; the message is for a
 * person.
 */
export class BusError extends Error {
  /** `"BusError"`. */
  override name = "BusError";
  /** The kind of failure. */
  readonly code: ErrorCode;
  readonly #text: ErrorText;

  /**
   * Creates an error.
   *
   * @param message a sentence with the reason and the remedy
   */
  constructor(code: ErrorCode, message: ErrorText, options?: ErrorOptions) {
    super(formatWholeText(message), options);
    this.code = code;
    this.#text = message;
  }

  /** The message for the clients of a server; `undefined` if they receive only a general sentence for the code. */
  get publicText(): PublicText | undefined {
    return typeof this.#text === "string" ? undefined : this.#text;
  }

  /** Whether the same call may succeed later, with no change by the caller or an operator. */
  get retryable(): boolean {
    return ERROR_CODES[this.code].retryable;
  }
}

/** The error for an event that a bus refuses, for example because it is too long. A retry would be refused, too. */
export class RefusedEventError extends BusError {
  /** `"RefusedEventError"`. */
  override name = "RefusedEventError";

  /** Creates an error with the code `refused`, or with a more exact one, such as `forbidden`. */
  constructor(message: ErrorText, options?: ErrorOptions & { readonly code?: ErrorCode | undefined }) {
    super(options?.code ?? "refused", message, options);
  }
}

/** Returns a refusal of an event that clients may read, under the conditions of {@linkcode markPublic}. */
export function createEventRefusal(code: ErrorCode, message: string): RefusedEventError {
  return new RefusedEventError(markPublic(message), { code });
}

/**
 * Refuses to publish an event.
 *
 * @param reason the reason and the remedy, which the clients of a server may read
 * @throws {RefusedEventError} Always.
 */
export function refuseEvent(topic: string, reason: string, code: ErrorCode = "invalid"): never {
  throw createEventRefusal(code, `cannot publish ${JSON.stringify(topic)}: ${reason}`);
}

/**
 * Returns the error for an event of which an attempt was sent, but neither acknowledged nor refused.
 *
 * @param cause why the publisher has stopped waiting
 */
export function toUnacknowledgedError(cause: Error): BusError {
  if (cause instanceof BusError && cause.code === "unknown-outcome") return cause;
  const text = rewordError(cause, (message) => `${message}; the event may or may not be stored`);
  return new BusError("unknown-outcome", text, { cause });
}

/**
 * The error for a subscriber that read too slowly on a bus that keeps no events. The subscriber has missed the events
 * after the last one that it received.
 */
export class SlowConsumerError extends BusError {
  /** `"SlowConsumerError"`. */
  override name = "SlowConsumerError";

  /** Creates an error with the code `overloaded`. */
  constructor(message: ErrorText, options?: ErrorOptions) {
    super("overloaded", message, options);
  }
}

// The codes of errors, and what each one becomes in HTTP, 9P, MQTT and the command line.

/**
 * The kind of a failure. It is the same through every interface. A message may change between versions; a code does
 * not.
 *
 * - `invalid`: an address, topic, filter, id or option is wrong.
 * - `unsupported`: this backend, server or runtime lacks the feature.
 * - `forbidden`: a token or login is missing or wrong, or lacks the permission.
 * - `not-found`: the bus, stream, group or event does not exist.
 * - `conflict`: the request contradicts the current state, such as the filter of a group.
 * - `refused`: the bus does not take this event, for example because it is too long.
 * - `gap`: a subscriber has missed events, or may have.
 * - `unreadable`: one stored event cannot be read.
 * - `overloaded`: a queue is full, or a resource is used up. Retryable.
 * - `unavailable`: the server cannot be reached, or is not ready. Retryable.
 * - `timeout`: a request has got no reply in time. Retryable.
 * - `unknown-outcome`: the operation did not complete, but may have taken effect. A retry may store an event twice.
 * - `closed`: the bus, connection or job was closed or cancelled on purpose.
 * - `failed`: any other failure, such as a full disk or a peer that breaks the protocol.
 */
export type ErrorCode =
  | "invalid"
  | "unsupported"
  | "forbidden"
  | "not-found"
  | "conflict"
  | "refused"
  | "gap"
  | "unreadable"
  | "overloaded"
  | "unavailable"
  | "timeout"
  | "unknown-outcome"
  | "closed"
  | "failed";

/** For each code: whether a retry can help, the HTTP status, the errno, the MQTT 5 reason and the exit status. */
export const ERROR_CODES = {
  "invalid": { retryable: false, http: 400, errno: "EINVAL", mqtt: "implementationSpecificError", exit: 1 },
  "unsupported": { retryable: false, http: 501, errno: "EOPNOTSUPP", mqtt: "implementationSpecificError", exit: 1 },
  "forbidden": { retryable: false, http: 403, errno: "EACCES", mqtt: "notAuthorized", exit: 1 },
  // 404 means that a lookup has found nothing. A client must not take a missing group or stream for that.
  "not-found": { retryable: false, http: 409, errno: "ENOENT", mqtt: "serverUnavailable", exit: 1 },
  "conflict": { retryable: false, http: 409, errno: "EINVAL", mqtt: "implementationSpecificError", exit: 1 },
  "refused": { retryable: false, http: 413, errno: "EINVAL", mqtt: "implementationSpecificError", exit: 1 },
  "gap": { retryable: false, http: 410, errno: "EPIPE", mqtt: "serverUnavailable", exit: 1 },
  "unreadable": { retryable: false, http: 500, errno: "EIO", mqtt: "serverUnavailable", exit: 1 },
  "overloaded": { retryable: true, http: 503, errno: "ENOBUFS", mqtt: "serverUnavailable", exit: 1 },
  "unavailable": { retryable: true, http: 503, errno: "EIO", mqtt: "serverUnavailable", exit: 1 },
  "timeout": { retryable: true, http: 504, errno: "EIO", mqtt: "serverUnavailable", exit: 124 },
  "unknown-outcome": { retryable: false, http: 503, errno: "EIO", mqtt: "serverUnavailable", exit: 1 },
  "closed": { retryable: false, http: 503, errno: "EIO", mqtt: "serverUnavailable", exit: 1 },
  "failed": { retryable: false, http: 503, errno: "EIO", mqtt: "serverUnavailable", exit: 1 },
} as const satisfies Record<ErrorCode, unknown>;

/** Parses a code from the network. Returns `undefined` unless this version knows it. */
export function parseErrorCode(value: unknown): ErrorCode | undefined {
  return isErrorCode(value) ? value : undefined;
}

function isErrorCode(value: unknown): value is ErrorCode {
  return typeof value === "string" && Object.hasOwn(ERROR_CODES, value);
}

/**
 * Finds the code of an error, or of the nearest cause that has one. An error that wraps another one uses it.
 *
 * @param fallback the code of a foreign error
 */
export function toErrorCode(error: unknown, fallback: ErrorCode = "failed"): ErrorCode {
  for (let cause = error; isError(cause); cause = cause.cause) {
    if ("code" in cause && isErrorCode(cause.code)) return cause.code;
  }
  return isOutOfDescriptors(error) ? "overloaded" : fallback;
}

/** Returns an error with a message for the user, and with the code of its cause. */
export function wrapError(cause: unknown, message: ErrorText): BusError {
  return new BusError(toErrorCode(cause), message, { cause });
}

/** The header of an HTTP response that has the code of its error. */
export const ERROR_CODE_HEADER = "ollie-error-code";

const ERROR_CODE_BY_HTTP_STATUS: Readonly<Record<number, ErrorCode | undefined>> = {
  401: "forbidden",
  403: "forbidden",
  404: "not-found",
  408: "timeout",
  409: "conflict",
  413: "refused",
  429: "overloaded",
  501: "unsupported",
  502: "unavailable",
  503: "unavailable",
  504: "unavailable",
};

/** Infers the code from the status of an HTTP response that names none, such as that of a proxy. */
export function classifyHttpStatus(status: number): ErrorCode {
  return ERROR_CODE_BY_HTTP_STATUS[status] ?? (status >= 400 && status < 500 ? "invalid" : "failed");
}
