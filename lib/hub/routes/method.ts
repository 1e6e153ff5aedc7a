/**
 * Checks the method of a request.
 *
 * @module
 */
import { HttpError } from "../../http/head.ts";

/** A method that a path of the hub can take. */
export type Method = "GET" | "POST" | "DELETE";

/**
 * Returns the method of a request, `GET` for a `HEAD`.
 *
 * @param request any
 * @param allowed the methods that the path takes
 * @throws {HttpError} If it is another one.
 */
export function methodOf(request: Request, ...allowed: readonly Method[]): Method {
  const method = request.method === "HEAD" ? "GET" : request.method;
  const found = allowed.find((allowed) => allowed === method);
  if (found !== undefined) return found;
  throw new HttpError(405, `this path takes ${allowed.join(" or ")}, not ${request.method}`, {
    allow: allowed.flatMap((method) => method === "GET" ? ["GET", "HEAD"] : [method]).join(", "),
  });
}

/**
 * Checks that a request has the method of a path that takes only one.
 *
 * @returns the request
 * @throws {HttpError} If it has another one.
 */
export function only(method: Method, request: Request): Request {
  methodOf(request, method);
  return request;
}
