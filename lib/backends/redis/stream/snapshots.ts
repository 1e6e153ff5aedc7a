/**
 * The latest and the retained event of each topic in a Redis stream.
 *
 * Ollie's publishers keep the ids of the latest events in a hash, and count there the events that they publish. Other
 * programs do not. So if the stream has had more events than the hash has counted, the whole stream is read.
 *
 * A stream is trimmed from its start, so another hash has a copy of each retained event.
 *
 * @module
 */
import type { Entry, LogQuery, Page } from "../../../core/bus/subscription/log.ts";
import { GapError } from "../../../core/event/errors.ts";
import { RETAIN_HEADER } from "../../../core/event/headers.ts";
import { isLiteral } from "../../../core/filter/filter.ts";
import { type Argument, type RedisServer, reduceCountOnRetry } from "../redis_server.ts";
import { type Reply, replyToArray, replyToText } from "../reply.ts";
import { parseEntries } from "./entry.ts";
import { BEFORE_FIRST, idToTime, isAfterId } from "./id.ts";
import type { StreamKeys } from "./keys.ts";
import { StreamReader } from "./reader.ts";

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

/**
 * A script that returns the retained entries of some topics, as `XRANGE` does. Key: the hash. Arguments: the topics.
 */
const READ_RETAINED_SCRIPT = `
local entries = {}
for _, packed in ipairs(redis.call('HMGET', KEYS[1], unpack(ARGV))) do
  if packed then entries[#entries + 1] = cmsgpack.unpack(packed) end
end
return entries`;

/** A script that returns whether the hash has counted each event of the stream. */
const IS_HASH_COMPLETE_SCRIPT = `
if redis.call('EXISTS', KEYS[1]) == 0 then return 1 end
local info = redis.call('XINFO', 'STREAM', KEYS[1])
for at = 1, #info, 2 do
  if info[at] == 'entries-added' then return tonumber(redis.call('HGET', KEYS[2], '') or 0) == info[at + 1] and 1 or 0 end
end
return 0`;

/** Number of events that are read at once, and of topics. */
const EVENTS_PER_READ = 64;
const TOPICS_PER_SCAN = 1000;

/** The server and the keys of the events. */
interface Source {
  readonly server: RedisServer;
  readonly keys: StreamKeys;
}

/**
 * Reads the retained events.
 *
 * @param maxId the last entry to read; a topic with a later retained event is left out
 */
export async function* readRetained(source: Source, query: LogQuery, maxId: string): AsyncGenerator<Page<undefined>> {
  const { retained } = source.keys;
  const topics = query.filters.every(isLiteral)
    ? [...new Set(query.filters)]
    : replyToArray(await send(source, query, ["HKEYS", retained])).map(replyToText).filter(query.matches);
  for (let at = 0; at < topics.length; at += EVENTS_PER_READ) {
    const reply = await send(source, query, [
      "EVAL",
      READ_RETAINED_SCRIPT,
      1,
      retained,
      ...topics.slice(at, at + EVENTS_PER_READ),
    ]);
    const entries = parseEntries(reply).filter(({ offset }) => !isAfterId(offset, maxId));
    yield { entries: entries.map(({ content }) => ({ offset: undefined, content })), reached: undefined };
  }
}

/**
 * Reads the last event of each topic, in order. Those that are removed meanwhile are a gap.
 *
 * @param maxId the last entry to read; a topic with a later one may be left out
 */
export async function* readLatest(source: Source, query: LogQuery, maxId: string): AsyncGenerator<Page<string>> {
  const { server, keys } = source;
  const [isHashComplete, { removed }] = await Promise.all([
    send(source, query, ["EVAL", IS_HASH_COMPLETE_SCRIPT, 2, keys.stream, keys.latest]),
    new StreamReader(server, keys, query.signal).fetchState(),
  ]);
  const found = isHashComplete === 1 ? await findIdsByHash(source, query) : await findIdsByScan(source, query, maxId);
  const ids = found.filter((id) => !isAfterId(id, maxId)).sort((a, b) => isAfterId(a, b) ? 1 : -1);
  let lastRead: string | undefined;
  let lastRemoved: string | undefined;
  for (let at = 0; at < ids.length;) {
    const replies = await server.runWithRetry((connection, attempts) => {
      const batchIds = ids.slice(at, at + reduceCountOnRetry(EVENTS_PER_READ, attempts));
      return Promise.all(batchIds.map((id) => connection.send(["XRANGE", keys.stream, id, id])));
    }, () => !query.signal.aborted);
    const entries: Entry<string>[] = [];
    for (const reply of replies) {
      const [entry] = parseEntries(reply);
      const id = ids[at++];
      // The hash also has events that were removed earlier. `XTRIM` leaves no trace, but spares no older one.
      if (entry === undefined && lastRead !== undefined && isAfterId(id, removed)) lastRemoved = id;
      if (lastRemoved !== undefined && (entry !== undefined || at === ids.length)) {
        const until = { id: lastRemoved, time: idToTime(lastRemoved) };
        entries.push({
          offset: lastRemoved,
          content: new GapError(server.address.redacted, { after: lastRead, until }),
        });
        lastRemoved = undefined;
      }
      if (entry === undefined) continue;
      entries.push(entry);
      lastRead = id;
    }
    if (entries.length > 0) yield { entries, reached: entries[entries.length - 1].offset };
  }
}

async function findIdsByHash(source: Source, query: LogQuery): Promise<string[]> {
  const { latest } = source.keys;
  if (query.filters.every(isLiteral)) {
    const reply = await send(source, query, ["HMGET", latest, ...new Set(query.filters)]);
    return replyToArray(reply).map(replyToText).filter((id) => id !== "");
  }
  // The scan may return a topic twice.
  const ids = new Map<string, string>();
  let cursor = "0";
  do {
    const [next, found] = replyToArray(await send(source, query, ["HSCAN", latest, cursor, "COUNT", TOPICS_PER_SCAN]));
    const texts = replyToArray(found).map(replyToText);
    for (let at = 0; at < texts.length; at += 2) {
      if (texts[at] !== "" && query.matches(texts[at])) ids.set(texts[at], texts[at + 1]);
    }
    cursor = replyToText(next);
  } while (cursor !== "0");
  return [...ids.values()];
}

async function findIdsByScan({ server, keys }: Source, query: LogQuery, maxId: string): Promise<string[]> {
  const reader = new StreamReader(server, keys, query.signal);
  const ids = new Map<string, string>();
  for (let after = BEFORE_FIRST; !isAfterId(after, maxId);) {
    const { entries, reached, isLast } = await reader.read(after, { isNew: true });
    for (const { offset, content } of entries) {
      if (content !== undefined && query.matches(content.topic)) ids.set(content.topic, offset);
    }
    if (isLast) break;
    after = reached;
  }
  return [...ids.values()];
}

function send({ server }: Source, { signal }: LogQuery, command: readonly Argument[]): Promise<Reply> {
  return server.runWithRetry((connection) => connection.send(command), () => !signal.aborted);
}
