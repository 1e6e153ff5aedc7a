/**
 * Refuses a stream of another format.
 *
 * The script that adds the first event records the format in a key. Format 1 recorded no number. Its hash of the latest
 * events distinguishes it from a stream that only other programs have written.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import type { RedisAddress } from "../address.ts";
import { StreamKeys } from "./keys.ts";

/** The number of the layout of keys, fields and values. */
export const FORMAT = 2;

/** Matches the reply of a script that has refused a format. */
export const FORMAT_REPLY = /^OLLIEFORMAT (.*)/s;

/**
 * Returns the start of a script that writes. It ends the script on a stream of another format, which may have replaced
 * the stream since the bus connected. Afterwards, the variable `format` is false if none is recorded yet.
 *
 * @param formatKey the Lua expression for the key of the format
 * @param latestKey the Lua expression for the key of the latest events
 */
export function buildFormatGuard(formatKey: string, latestKey: string): string {
  return `
local format = redis.call('GET', ${formatKey}) or redis.call('EXISTS', ${latestKey}) == 1 and '1'
if format and format ~= '${FORMAT}' then return redis.error_reply('OLLIEFORMAT ' .. format) end`;
}

/** Returns the error for a stream of another format. */
export function createFormatError({ redacted, key = "" }: RedisAddress, format: string): BusError {
  const remedy = format === "1"
    ? `stop each older Ollie that uses it, then run redis-cli SET '${new StreamKeys(key).format}' ${FORMAT}`
    : "upgrade Ollie";
  return new BusError(
    "unsupported",
    `cannot use ${redacted}: it has format ${format}, and this Ollie knows format ${FORMAT}; ${remedy}`,
  );
}
