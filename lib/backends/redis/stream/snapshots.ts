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
import type { RawEvent } from "../../../core/event/event.ts";
import { RETAIN_HEADER } from "../../../core/event/headers.ts";
import { isLiteral } from "../../../core/filter/filter.ts";
import type { Argument, RedisServer } from "../redis_server.ts";
import { type Reply, replyToArray, replyToText } from "../reply.ts";
import { parseEntries, type StreamEntry } from "./entry.ts";
import { AFTER_LAST, BEFORE_FIRST, idToTime, isAfterId } from "./id.ts";
import type { StreamKeys } from "./keys.ts";
import { MEASURE_FUNCTION, PAGE_BYTES, StreamReader } from "./reader.ts";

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
 * Returns a script that looks up one entry after another, until they fill a page. It replies to each lookup as `XRANGE`
 * does. Arguments: the bytes of a page, and the names to look up.
 *
 * @param lookUp the body of a function from `name` to a list of at most one entry
 */
function createLookupScript(lookUp: string): string {
  return `${MEASURE_FUNCTION}
local function lookUp(name) ${lookUp} end
local replies, freeBytes = {}, tonumber(ARGV[1])
for at = 2, #ARGV do
  local entries = lookUp(ARGV[at])
  replies[at - 1] = entries
  if entries[1] then freeBytes = freeBytes - measure(entries[1]) end
  if freeBytes <= 0 then break end
end
return replies`;
}

/** A script that looks up topics in the hash of retained entries. */
const READ_RETAINED_SCRIPT = createLookupScript(`
  local packed = redis.call('HGET', KEYS[1], name)
  return packed and {cmsgpack.unpack(packed)} or {}`);

/** A script that looks up ids in the stream. */
const READ_IDS_SCRIPT = createLookupScript("return redis.call('XRANGE', KEYS[1], name, name)");

/** A script that returns whether the hash has counted each event of the stream. */
const IS_HASH_COMPLETE_SCRIPT = `
if redis.call('EXISTS', KEYS[1]) == 0 then return 1 end
local info = redis.call('XINFO', 'STREAM', KEYS[1])
for at = 1, #info, 2 do
  if info[at] == 'entries-added' then return tonumber(redis.call('HGET', KEYS[2], '') or 0) == info[at + 1] and 1 or 0 end
end
return 0`;

/** Maximum number of events that are read at once, and of topics. */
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
  for (let at = 0; at < topics.length;) {
    const found = await lookUpPage(source, query, [READ_RETAINED_SCRIPT, retained], topics, at);
    at += found.length;
    const entries = found.filter((entry) => entry !== undefined).filter(({ offset }) => !isAfterId(offset, maxId));
    yield { entries: entries.map(({ content }) => ({ offset: undefined, content })), reached: undefined };
  }
}

/**
 * Finds the last event of each topic, and returns their pages, in order. Those that are removed meanwhile are a gap.
 *
 * @param head the last entry when the query began. A live query may leave out a topic with a later one
 */
export async function beginLatest(source: Source, query: LogQuery, head: string): Promise<AsyncIterable<Page<string>>> {
  const { server, keys } = source;
  const [isHashComplete, { removed }] = await Promise.all([
    send(source, query, ["EVAL", IS_HASH_COMPLETE_SCRIPT, 2, keys.stream, keys.latest]),
    new StreamReader(server, keys, query.signal).fetchState(),
  ]);
  const maxId = query.isLive ? head : AFTER_LAST;
  const idsByTopic = isHashComplete === 1 ? await findIdsByHash(source, query) : new Map<string, string>();
  // A scan of the hash misses the changes of the topics that it has passed, and has those of the others. Without the
  // entries since its start, a position would pass the missed ones.
  if (isHashComplete !== 1 || !(query.isLive || query.filters.every(isLiteral))) {
    for await (const entries of scanMatches(source, query, isHashComplete === 1 ? head : BEFORE_FIRST, maxId)) {
      for (const { offset, content } of entries) idsByTopic.set(content.topic, offset);
    }
  }
  const latest = [...idsByTopic].filter(([, id]) => !isAfterId(id, maxId))
    .sort(([, a], [, b]) => isAfterId(a, b) ? 1 : -1);
  const [topics, ids] = [latest.map(([topic]) => topic), latest.map(([, id]) => id)];
  return readLatest(source, query, { head, removed, topics, ids });
}

/** The last events that a query has found. */
interface LatestIds {
  /** The last entry, and the last removed one, when the query began. */
  readonly head: string;
  readonly removed: string;
  /** The ids in their order, and the topic of each. */
  readonly ids: readonly string[];
  readonly topics: readonly string[];
}

async function* readLatest(
  source: Source,
  query: LogQuery,
  { head, removed, ids, topics }: LatestIds,
): AsyncGenerator<Page<string>> {
  const { server, keys } = source;
  const missingTopics = new Set<string>();
  let reached = head;
  let lastRead: string | undefined;
  let lastRemoved: string | undefined;
  for (let at = 0; at < ids.length;) {
    const entries: Entry<string>[] = [];
    for (const entry of await lookUpPage(source, query, [READ_IDS_SCRIPT, keys.stream], ids, at)) {
      if (entry === undefined && !query.isLive) missingTopics.add(topics[at]);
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
    if (entries.length === 0) continue;
    reached = entries[entries.length - 1].offset;
    yield { entries, reached };
  }
  if (missingTopics.size === 0) return;
  // A topic whose event was trimmed may have a new one. It does not move the position, which would pass other events.
  for await (const found of scanMatches(source, query, head, AFTER_LAST)) {
    const successors = found.filter(({ content }) => missingTopics.delete(content.topic));
    if (successors.length > 0) {
      yield { entries: successors.map(({ content }) => ({ offset: reached, content })), reached };
    }
    if (missingTopics.size === 0) return;
  }
}

/** Returns the entries of the names from `start` on, as many as fit into a page. */
function lookUpPage(
  source: Source,
  query: LogQuery,
  [script, key]: readonly [script: string, key: string],
  names: readonly string[],
  start: number,
): Promise<(StreamEntry | undefined)[]> {
  const bytes = Math.ceil(PAGE_BYTES * query.reservePage(PAGE_BYTES));
  const command = ["EVAL", script, 1, key, bytes, ...names.slice(start, start + EVENTS_PER_READ)];
  return source.server.largeReads.run(
    async () => replyToArray(await send(source, query, command)).map((reply) => parseEntries(reply).at(0)),
    (entries) => Math.max(...entries.map((entry) => entry?.bytes ?? 0)),
    query.signal,
  );
}

async function findIdsByHash(source: Source, query: LogQuery): Promise<Map<string, string>> {
  const { latest } = source.keys;
  if (query.filters.every(isLiteral)) {
    const ids = replyToArray(await send(source, query, ["HMGET", latest, ...query.filters])).map(replyToText);
    return new Map(query.filters.map((topic, at) => [topic, ids[at]] as const).filter(([, id]) => id !== ""));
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
  return ids;
}

/** Yields the events of a query after an entry, in pages, until it has passed another or the end of the stream. */
async function* scanMatches(
  { server, keys }: Source,
  query: LogQuery,
  after: string,
  maxId: string,
): AsyncGenerator<{ readonly offset: string; readonly content: RawEvent }[]> {
  const reader = new StreamReader(server, keys, query.signal);
  while (!isAfterId(after, maxId)) {
    const { entries, reached, isLast } = await reader.read(after, { isNew: true });
    yield entries.flatMap(({ offset, content }) =>
      content !== undefined && query.matches(content.topic) ? [{ offset, content }] : []
    );
    if (isLast) return;
    after = reached;
  }
}

function send({ server }: Source, { signal }: LogQuery, command: readonly Argument[]): Promise<Reply> {
  return server.runWithRetry((connection) => connection.send(command), () => !signal.aborted);
}
