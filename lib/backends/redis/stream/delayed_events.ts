/**
 * The delayed events of a Redis stream. Each is a hash with the fields of its entry. A sorted set has their ids, in the
 * order in which they are due.
 *
 * A script moves the events that are due into the stream. The server runs it as a whole or not at all, by its own
 * clock. So an event is published once, even if several processes try, or one is killed.
 *
 * @module
 */
import { type DelayedEvents, dueOfDelayedId, DueTimer } from "../../../bus/delayed.ts";
import type { EventHead } from "../../../bus/event/event.ts";
import { millisecondsOf, timeAt } from "../../../bus/event/time.ts";
import { FORBIDDEN, isRefusal } from "../errors.ts";
import type { RedisServer } from "../redis_server.ts";
import { itemsOf, textOf } from "../reply.ts";
import type { StreamKeys } from "./keys.ts";
import { RETAIN_FUNCTION } from "./retained_events.ts";

/**
 * Maximum number of events that one script publishes, and of their bytes, which the last event may exceed. The server
 * runs nothing else during a script.
 */
const EVENTS = 100;
const BYTES = 1024 * 1024;
/** Maximum number of topics that the server looks up for one answer. */
const TOPICS = 1000;

/** Time for which the server remembers which attempt cancelled an event, in seconds. */
const CANCEL_SECONDS = 300;

/**
 * Keys: the ids of the delayed events, the stream, the last event of each topic, and the retained events.
 *
 * Returns a list: first the time until the next event is due, in milliseconds, or -1 if there is none. The ids of the
 * published events follow. `XADD` is the first change for each event. It fails if the memory is full, and the event
 * stays delayed. `PUBLISH` may fail because of the ACL. An error would end the script before it removes the event,
 * which would then be published again and again.
 */
const DUE_SCRIPT = `${RETAIN_FUNCTION}
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local waiting = redis.call('ZRANGE', KEYS[1], 0, ${EVENTS}, 'WITHSCORES')
local found, bytes = {-1}, 0
for at = 1, #waiting, 2 do
  local left = math.max(0, waiting[at + 1] - now)
  if left > 0 or at > ${2 * EVENTS} or bytes > ${BYTES} then
    found[1] = left
    return found
  end
  local key = KEYS[1] .. ':' .. waiting[at]
  local stored = redis.call('HGETALL', key)
  local event, fields = {}, {}
  for field = 1, #stored, 2 do
    event[stored[field]] = stored[field + 1]
    bytes = bytes + #stored[field + 1]
    if stored[field] ~= 'channel' and stored[field] ~= 'message' then
      fields[#fields + 1] = stored[field]
      fields[#fields + 1] = stored[field + 1]
    end
  end
  if event.topic then
    local isNew = redis.call('EXISTS', KEYS[2]) == 0
    local id = redis.call('XADD', KEYS[2], '*', unpack(fields))
    if isNew then redis.call('DEL', KEYS[3]) end
    redis.call('HSET', KEYS[3], event.topic, id)
    redis.call('HINCRBY', KEYS[3], '', 1)
    retain(KEYS[4], id, fields)
    if event.channel then redis.pcall('PUBLISH', event.channel, event.message) end
    found[#found + 1] = id
  end
  redis.call('ZREM', KEYS[1], waiting[at])
  redis.call('DEL', key)
end
return found`;

/**
 * Keys: the ids of the delayed events, the event, and a key for the attempt that cancelled it. Arguments: the id, and
 * the name of this attempt. If the answer is lost, the client sends the same attempt again.
 */
const CANCEL_SCRIPT = `
if redis.call('ZREM', KEYS[1], ARGV[1]) == 0 then return redis.call('GET', KEYS[3]) == ARGV[2] and 1 or 0 end
redis.call('DEL', KEYS[2])
redis.call('SET', KEYS[3], ARGV[2], 'EX', ${CANCEL_SECONDS})
return 1`;

/**
 * Returns the time when an event is due, in milliseconds since 1970, rounded up.
 *
 * @param due in the form of `formatTime`
 */
export function dueAt(due: string): string {
  const milliseconds = millisecondsOf(due);
  return `${timeAt(milliseconds) < due ? milliseconds + 1 : milliseconds}`;
}

/** The members of a bus that its delayed events need. */
export interface DelayedEventsBus {
  /** Connects the bus. */
  connect(): Promise<void>;
  readonly server: RedisServer;
  readonly keys: StreamKeys;
}

/** The delayed events of one stream. */
export class RedisDelayedEvents implements DelayedEvents {
  /** Publishes the events when they are due. */
  readonly timer: DueTimer = new DueTimer(() => this.#publishOnTime());
  readonly #bus: DelayedEventsBus;

  /** @param bus the bus */
  constructor(bus: DelayedEventsBus) {
    this.#bus = bus;
  }

  async list(): Promise<readonly EventHead[]> {
    const { server, keys: { later } } = this.#bus;
    await this.#bus.connect();
    const ids = itemsOf(await server.request((connection) => connection.send(["ZRANGE", later, 0, -1]))).map(textOf);
    const events: EventHead[] = [];
    for (let at = 0; at < ids.length; at += TOPICS) {
      const some = ids.slice(at, at + TOPICS);
      const topics = await server.request((connection) => {
        return Promise.all(some.map((id) => connection.send(["HGET", `${later}:${id}`, "topic"])));
      });
      for (const [at, id] of some.entries()) {
        const time = dueOfDelayedId(id);
        // An event without a topic has been published or cancelled since.
        if (time !== undefined && topics[at] !== null) events.push({ id, time, topic: textOf(topics[at]) });
      }
    }
    return events;
  }

  async cancel(id: string): Promise<boolean> {
    const { server, keys: { later, names } } = this.#bus;
    await this.#bus.connect();
    const command = ["EVAL", CANCEL_SCRIPT, 3, later, `${later}:${id}`, `${names}${id}`, id, crypto.randomUUID()];
    return await server.request((connection) => connection.send(command)) === 1;
  }

  async publishDue(): Promise<readonly string[]> {
    await this.#bus.connect();
    const published: string[] = [];
    for (;;) {
      const { ids, left } = await this.#publishSome();
      published.push(...ids);
      if (left > 0) return published;
    }
  }

  async #publishOnTime(): Promise<number | undefined> {
    try {
      return (await this.#publishSome()).left;
    } catch (error) {
      // Stop, since the server logs each refused attempt.
      if (isRefusal(error, FORBIDDEN)) return undefined;
      throw error;
    }
  }

  async #publishSome(): Promise<{ readonly ids: readonly string[]; readonly left: number }> {
    const { server, keys: { later, stream, latest, retained } } = this.#bus;
    const command = ["EVAL", DUE_SCRIPT, 4, later, stream, latest, retained];
    const [left, ...ids] = itemsOf(await server.request((connection) => connection.send(command)));
    return { ids: ids.map(textOf), left: typeof left === "number" && left >= 0 ? left : Infinity };
  }
}
