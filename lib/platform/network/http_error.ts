/**
 * The error with which any part of a server refuses an HTTP request.
 *
 * @module
 */
import { classifyHttpStatus, type ErrorCode, toErrorCode } from "../errors/bus_error.ts";

/** The error that refuses a request with an HTTP status. */
export class HttpError extends Error {
  /** The status of the response. */
  readonly status: number;
  /** The code of the cause, or else the one that the status implies. */
  readonly code: ErrorCode;
  /** Further headers of the response. */
  readonly headers: Readonly<Record<string, string>>;

  /**
   * @param message the body of the response
   * @param headers additional headers of the response
   */
  constructor(status: number, message: string, headers: Readonly<Record<string, string>> = {}, options?: ErrorOptions) {
    super(message, options);
    this.code = toErrorCode(options?.cause, classifyHttpStatus(status));
    this.status = status;
    this.headers = headers;
  }
}

/** Returns the error of a server that has no room for a request now. The client should retry in a few seconds. */
export function createOverloadError(message: string): HttpError {
  return new HttpError(503, message, { "retry-after": "5" });
}
