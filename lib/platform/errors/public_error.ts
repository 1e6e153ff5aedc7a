/**
 * The text of an error for the clients of a server. It names no path, and no address of the server's bus.
 *
 * @module
 */
import { errorReason } from "../runtime/errors.ts";
import { BusError } from "./bus_error.ts";

/**
 * A text in quotes as the first group, or a location: a URL, an address of 9P, a host with its port, or a path. A path
 * may have spaces, so it takes the rest of its clause.
 */
const LOCATION_PATTERN = new RegExp(
  [
    /("(?:[^"\\]|\\.)*")/,
    /(?<=^|[\s('=])(?:(?:redis\+)?unix:|dir:|\.{1,2}|[a-z]:(?=\\))?[/\\].*?(?=[:;] |$)/,
    /(?<=^|[\s('=])sqlite:.*?(?=[:;] |$)/,
    /(?<=^|[\s('=])(?:[a-z+]+:\/\/|unix:|tcp:)\S+?(?=[):;,]*(?: |$))/,
    /(?<=^|[\s('=])(?:[\w.-]+|\[[\da-f:.]+\]):\d+(?=[):;,]*(?: |$))/,
  ].map(({ source }) => source).join("|"),
  "gis",
);

/**
 * Describes an error for a client. The first location in its message becomes "the bus", and a clause with a further one
 * ends the text. Locations are found by their form, so a new error or another spelling of a path needs no care. Text in
 * quotes stays: it is a topic, an id, or the client's own input.
 *
 * @example
 * ```ts
 * import { formatPublicError } from "./public_error.ts";
 * import assert from "node:assert/strict";
 *
 * const error = new Error("cannot publish to /srv/my bus: the disk is full; prune /srv/my bus/events");
 * assert.equal(formatPublicError(error), "cannot publish to the bus: the disk is full");
 * ```
 */
export function formatPublicError(error: unknown): string {
  // The system quotes its paths. A list of processes has their command lines.
  const [message] = (error instanceof BusError ? error.message : errorReason(error)).split(/; [^;]*\n {2}process /);
  const [first, second] = message.matchAll(LOCATION_PATTERN).filter(([, quoted]) => quoted === undefined);
  if (first === undefined) return message;
  const rest = message.slice(first.index + first[0].length, second?.index);
  const publicRest = second === undefined ? rest : rest.slice(0, Math.max(0, rest.search(/[:;] (?!.*[:;] )/s)));
  return `${message.slice(0, first.index)}the bus${publicRest}`.replace(/^the bus: /, "");
}
