/**
 * The connection status that a hub reports to `GET /connections`.
 *
 * @module
 */
import { parseEpochMs } from "../../platform/time/clock.ts";

/**
 * Limits for the listed filters of a connection: their number, and their characters. One filter can have a thousand
 * characters.
 */
const MAX_LISTED_FILTERS = 100;
const MAX_LISTED_CHARACTERS = 2000;

/**
 * How a client is connected: by a WebSocket, by an event stream, by requests that wait for an event, or by requests for
 * jobs.
 */
export type ConnectionKind = "websocket" | "stream" | "poll" | "worker";

/** The state of one client connection. */
export interface ConnectionStatus {
  /** Id of the connection, unique within the hub until it restarts. */
  readonly id: string;
  /** How the client is connected. */
  readonly kind: ConnectionKind;
  /** The name that belongs to the client's token, if it has one. */
  readonly name: string | undefined;
  /** The IP address of the client, if it is known. Only clients that may do everything are shown those of others. */
  readonly address?: string | undefined;
  /** When the client connected: ISO 8601, UTC. */
  readonly since: string;
  /** The client's subscriptions: the first hundred filters, and fewer if they are long. */
  readonly filters: readonly string[];
  /** The work groups that the client works in. */
  readonly groups: readonly string[];
  /** Age of the oldest event that the client has yet to be sent, in milliseconds; 0 if it has received all. */
  readonly behindMs: number;
  /** Bytes queued for the client. An event stream has no queue. */
  readonly queuedBytes: number;
}

/** Lists the first filters of a client. */
export function truncateFilterList(filters: Iterable<string>): string[] {
  const listed: string[] = [];
  let characters = 0;
  for (const filter of filters) {
    characters += filter.length;
    if (listed.length === MAX_LISTED_FILTERS || characters > MAX_LISTED_CHARACTERS) break;
    listed.push(filter);
  }
  return listed;
}

/**
 * Returns how old an event is.
 *
 * @param time the event's time; `undefined` counts as now
 * @returns milliseconds, at least 0: the clock of its publisher may be ahead
 */
export function getAgeMs(time: string | undefined): number {
  return time === undefined ? 0 : Math.max(0, Date.now() - parseEpochMs(time));
}
