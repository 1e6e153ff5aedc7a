/**
 * Removes old events of a Redis stream while others are published.
 *
 * `XADD` could do it, too, but then no subscriber could find out whether it has missed an event: `XREAD` skips removed
 * entries silently, and the stream remembers the newest removed entry only if `XDEL` has removed it. So the script
 * removes the newest of them with `XDEL`.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import { parseDuration } from "../../../platform/time/duration.ts";
import type { RedisConnection } from "../redis_server.ts";
import type { StreamKeys } from "./keys.ts";

/** Number of published events, and time in milliseconds, after which old events are removed, whichever comes first. */
const TRIM_INTERVAL_EVENTS = 100;
const TRIM_INTERVAL_MS = 1000;

/**
 * The script that removes old events. Keys: the stream, and the last event of each topic. Arguments: the number of
 * events to keep, or else their age in milliseconds.
 *
 * Each run samples a few topics, and removes those without events from the hash.
 */
const TRIM_SCRIPT = `
local last
if ARGV[1] ~= '' then
  if redis.call('XLEN', KEYS[1]) <= tonumber(ARGV[1]) then return 0 end
  redis.call('XTRIM', KEYS[1], 'MAXLEN', ARGV[1] + 1)
  last = redis.call('XRANGE', KEYS[1], '-', '+', 'COUNT', 1)[1]
else
  local now = redis.call('TIME')
  local edge = string.format('%.0f', now[1] * 1000 + math.floor(now[2] / 1000) - ARGV[2])
  last = redis.call('XREVRANGE', KEYS[1], '(' .. edge .. '-0', '-', 'COUNT', 1)[1]
  if not last then return 0 end
  redis.call('XTRIM', KEYS[1], 'MINID', last[1])
end
redis.call('XDEL', KEYS[1], last[1])
local edge = tonumber(string.match(last[1], '^%d+'))
local some = redis.call('HRANDFIELD', KEYS[2], 32, 'WITHVALUES')
for at = 1, #some, 2 do
  if some[at] ~= '' and tonumber(string.match(some[at + 1], '^%d+')) < edge then redis.call('HDEL', KEYS[2], some[at]) end
end
return 1`;

/** Keeps a stream within a limit. */
export class Retention {
  readonly #keys: StreamKeys;
  readonly #arguments: readonly [count: string, ageMs: string];
  #publishedSinceTrim = TRIM_INTERVAL_EVENTS;
  #trimmedAt = 0;

  /**
   * @param limit a number of events, or an age with its unit
   * @throws {BusError} If the limit is neither a number of events nor an age.
   */
  constructor(keys: StreamKeys, limit: string) {
    this.#keys = keys;
    const duration = parseDuration(limit);
    if (/^[1-9]\d{0,14}$/.test(limit)) this.#arguments = [limit, ""];
    else if (duration?.hasUnit && duration.milliseconds >= 1) {
      this.#arguments = ["", String(Math.floor(duration.milliseconds))];
    } else {
      throw new BusError(
        "invalid",
        `cannot keep ${JSON.stringify(limit)} events: write a number such as 100000, or an age such as 7d`,
      );
    }
  }

  /**
   * Counts published events, and removes old ones if a removal is due.
   *
   * @param connection the connection on which they have been published
   */
  recordPublished(published: number, connection: RedisConnection): void {
    this.#publishedSinceTrim += published;
    if (this.#publishedSinceTrim < TRIM_INTERVAL_EVENTS && Date.now() - this.#trimmedAt < TRIM_INTERVAL_MS) return;
    this.#publishedSinceTrim = 0;
    this.#trimmedAt = Date.now();
    const { stream, latest } = this.#keys;
    // A later publish retries.
    connection.send(["EVAL", TRIM_SCRIPT, 2, stream, latest, ...this.#arguments]).catch(() => {});
  }
}
