/**
 * Environment variables.
 *
 * @module
 */
import { hasPermission } from "../../platform/runtime/system.ts";
import { UsageError } from "../errors.ts";

/**
 * Reads an optional variable. Call it before the process drops its `env` permission. A variable that it may not read
 * counts as unset.
 *
 * @returns `undefined` if it is unset or empty
 * @throws {UsageError} If the value is not UTF-8.
 */
export function readOptionalEnv(name: string): string | undefined {
  try {
    return hasPermission("env", name) ? Deno.env.get(name) || undefined : undefined;
  } catch (error) {
    if (!(error instanceof Deno.errors.InvalidData)) throw error;
    throw new UsageError(`cannot read $${name}: it is not UTF-8; convert it with iconv, or unset it`);
  }
}

/**
 * Checks the trace that a process or an event belongs to.
 *
 * @param text the value of `$TRACEPARENT` or of the header `traceparent`
 * @returns the text, if it has the form of W3C's Trace Context, such as
 * `00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01`
 */
export function parseTraceparent(text: string | undefined): string | undefined {
  return /^[\da-f]{2}-[\da-f]{32}-[\da-f]{16}-[\da-f]{2}$/.test(text ?? "") ? text : undefined;
}
