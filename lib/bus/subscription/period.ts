/**
 * Parses the options that select events, which are the same on all interfaces: `replay=latest`, `since=10m`,
 * `until=now`. Each interface has its own error messages.
 *
 * @module
 */
import type { SubscribeOptions } from "../bus.ts";
import { parseTime } from "../event/parse_time.ts";
import type { StartPosition } from "../position/position.ts";

/**
 * Reads how many stored events to replay.
 *
 * @param text `all`, `latest`, `retained`, or a number of events
 * @returns `undefined` if it is none of them
 */
export function parseReplay(text: string): StartPosition | undefined {
  if (text === "all") return "start";
  if (text === "latest" || text === "retained") return text;
  const last = /^\d+$/.test(text) ? Number(text) : NaN;
  if (!Number.isSafeInteger(last)) return undefined;
  return last === 0 ? "now" : { last };
}

/**
 * Reads the time from which a client wants events.
 *
 * @param text a time, or a length of time before now, such as `10m`
 * @returns `undefined` if it is neither
 */
export function parseSince(text: string): StartPosition | undefined {
  const since = parseTime(text);
  return since === undefined ? undefined : { since };
}

/**
 * Reads where a subscription ends.
 *
 * @param text `now`, or as {@linkcode parseSince} takes it
 * @returns `undefined` if it is neither
 */
export function parseUntil(text: string): SubscribeOptions["until"] {
  if (text === "now") return "now";
  const before = parseTime(text);
  return before === undefined ? undefined : { before };
}
