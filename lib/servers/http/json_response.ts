/**
 * The response in which a server returns a value as JSON.
 *
 * @module
 */
import { formatPortableJson } from "../../platform/encoding/json.ts";
import { createUncachedResponse } from "./app.ts";

/** Returns a line of JSON as a response that no cache may store. */
export function createJsonResponse(value: unknown, status?: number, headers: Record<string, string> = {}): Response {
  const response = createUncachedResponse(`${formatPortableJson(value)}\n`, "application/json", status);
  for (const [name, text] of Object.entries(headers)) response.headers.set(name, text);
  return response;
}
