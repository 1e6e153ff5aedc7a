/**
 * Checks the headers of an event. Every interface must transmit them unchanged, also as headers of HTTP and NATS.
 *
 * @module
 */
import { RefusedEventError } from "../../platform/errors/bus_error.ts";
import type { EventHeaders } from "./event.ts";

/** Maximum characters of the names and values of an event's headers together. */
export const MAX_HEADER_CHARACTERS = 8192;

/** The header in which a server names the token that published an event. NATS reserves names with `ollie-`. */
export const PUBLISHED_BY = "published-by";

/** A name: a token of RFC 9110, section 5.6.2, in lower case. */
const NAME_PATTERN = /^[a-z0-9!#$%&'*+.^_`|~-]+$/;
/** A value without control characters, and without white space at its ends. */
// deno-lint-ignore no-control-regex
const VALUE_PATTERN = /^(?![ ])[^\0-\x1f\x7f]*(?<![ ])$/;

/**
 * Checks the headers of an event that is to be published.
 *
 * @param topic the event's topic, for the error
 * @param headers text by names, whose case does not matter
 * @returns the same with names in lower case; `undefined` if there are none
 * @throws {RefusedEventError} If a name or a value cannot be sent, or they are too long.
 */
export function normalizeHeaders(topic: string, headers: EventHeaders | undefined): EventHeaders | undefined {
  if (headers === undefined) return undefined;
  // Most headers are normal already, such as those that a server has checked.
  const copy = { ...headers };
  if (findViolation(copy) === undefined) return Object.keys(copy).length === 0 ? undefined : copy;
  const normalized = Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));
  const reason = findViolation(normalized);
  if (reason !== undefined) {
    throw new RefusedEventError(`cannot publish ${JSON.stringify(topic)}: ${reason}`, { code: "invalid" });
  }
  return normalized;
}

/**
 * Whether a value can be the headers of an event.
 *
 * @param value any value, such as one from another process
 */
export function isHeaders(value: unknown): value is EventHeaders {
  return typeof value === "object" && value !== null && !Array.isArray(value) &&
    findViolation(value as Readonly<Record<string, unknown>>) === undefined;
}

function findViolation(headers: Readonly<Record<string, unknown>>): string | undefined {
  let characters = 0;
  // Not `Object.entries`: a client can send a hundred thousand names, and the list of them would take longer than to
  // parse them.
  for (const name in headers) {
    const value = headers[name];
    if (!NAME_PATTERN.test(name)) {
      return `${JSON.stringify(name)} is not the name of a header; use letters, digits and dashes`;
    }
    if (typeof value !== "string" || !VALUE_PATTERN.test(value)) {
      return `the header ${name} needs a text without control characters, and without spaces at its ends`;
    }
    if (!value.isWellFormed()) return `the header ${name} holds half of a surrogate pair; cut text between characters`;
    characters += name.length + value.length;
    if (characters > MAX_HEADER_CHARACTERS) {
      return `its headers have more than ${MAX_HEADER_CHARACTERS} characters; put the rest into the payload`;
    }
  }
  return undefined;
}
