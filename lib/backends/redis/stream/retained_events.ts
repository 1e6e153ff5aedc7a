/**
 * The retained events of a Redis stream. A stream is trimmed from its start, so a hash has a copy of each, by topic.
 *
 * @module
 */
import { withinLimit } from "../../../bus/event/payload.ts";
import { RETAIN_HEADER } from "../../../bus/retained.ts";
import type { Arrival } from "../../../bus/subscription/subscription.ts";
import { compileFilters, isLiteral } from "../../../filter/filter.ts";
import type { RedisServer } from "../redis_server.ts";
import { itemsOf, textOf } from "../reply.ts";
import { entriesIn } from "./entry.ts";
import type { StreamKeys } from "./keys.ts";

/**
 * A function for the script that adds entries. It copies an entry into the hash, if its headers mark it as retained.
 * JSON escapes the quotes in the value of a header, so no value looks like the mark.
 */
export const RETAIN_FUNCTION = `
local function retain(hash, id, fields)
  local entry = {}
  for at = 1, #fields, 2 do entry[fields[at]] = fields[at + 1] end
  if not string.find(entry.headers or '', '"${RETAIN_HEADER}":"true"', 1, true) then return end
  if entry.payload == '' then
    redis.call('HDEL', hash, entry.topic)
  else
    redis.call('HSET', hash, entry.topic, cmsgpack.pack({id, fields}))
  end
end`;

/** Key: the hash. Arguments: topics. Returns their entries, as `XRANGE` does. */
const READ_SCRIPT = `
local entries = {}
for _, packed in ipairs(redis.call('HMGET', KEYS[1], unpack(ARGV))) do
  if packed then entries[#entries + 1] = cmsgpack.unpack(packed) end
end
return entries`;

/** Number of events that are read at once. */
const EVENTS = 64;

/**
 * Reads the retained events.
 *
 * @param server the server
 * @param keys the stream, and what belongs to it
 * @param filters the topics
 * @param isWanted whether the events are still wanted
 */
export async function* retainedEvents(
  server: RedisServer,
  { retained }: StreamKeys,
  filters: readonly string[],
  isWanted: () => boolean,
): AsyncGenerator<Arrival> {
  const send = (...command: (string | number)[]) => server.run((connection) => connection.send(command), isWanted);
  const topics = filters.every(isLiteral)
    ? [...new Set(filters)]
    : itemsOf(await send("HKEYS", retained)).map(textOf).filter(compileFilters(filters));
  for (let at = 0; at < topics.length; at += EVENTS) {
    for (const { event } of entriesIn(await send("EVAL", READ_SCRIPT, 1, retained, ...topics.slice(at, at + EVENTS)))) {
      if (event !== undefined) yield withinLimit(server.address.shown, event);
    }
  }
}
