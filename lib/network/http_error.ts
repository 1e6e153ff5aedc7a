/**
 * The error with which any part of a server refuses an HTTP request.
 *
 * @module
 */

/** A request is refused with a status. */
export class HttpError extends Error {
  /** The status of the response. */
  readonly status: number;
  /** Further headers of the response. */
  readonly headers: Readonly<Record<string, string>>;

  /**
   * @param status of the response
   * @param message its body
   * @param headers further headers
   */
  constructor(status: number, message: string, headers: Readonly<Record<string, string>> = {}) {
    super(message);
    this.status = status;
    this.headers = headers;
  }
}
