/**
 * The Lua scripts that read and change a work group. Redis runs each as a whole.
 *
 * A work group is a consumer group of the stream. Its pending entries are the open jobs that it has read, and the
 * consumer of an entry is the state of the job: `waiting`, `retrying`, or a worker. A job that is dead or finished is
 * acknowledged. These keys hold the rest of the state:
 *
 * | key | type | content |
 * | --- | --- | --- |
 * | `settings` | hash | `filters`, `patterns`, `order`, `limit`, `paused`, and the count `done` |
 * | `workers` | sorted set | the consumers that are workers, by the end of their lease |
 * | `requests` | hash | the number of each worker's last request |
 * | `jobs`, `dead` | hash | topic, failures and reason of each pending job, and of each dead one, as JSON |
 * | `due` | sorted set | the jobs that a worker may claim, by the time from which it may |
 * | `cancelled` | set | cancelled jobs that are running, or that the group has yet to read |
 * | `topics` | hash | in a group in order, the present job of each topic |
 * | `queued` | sorted set | the jobs that wait behind these |
 * | `changes` | stream | one entry, which is replaced to wake the workers |
 *
 * @module
 */
import { VANISHED } from "../../../work/engines.ts";

/** The keys of a group, in the order in which a script takes them after `stream` and `latest`. */
export const GROUP_KEYS = [
  "settings",
  "workers",
  "requests",
  "jobs",
  "dead",
  "due",
  "cancelled",
  "topics",
  "queued",
  "changes",
];

/** Maximum number of entries that a script reads. The server does nothing else meanwhile. */
export const PAGE = 500;

/** Size of the events after which a worker gets no further one in the same reply, in bytes. */
const REPLY_BYTES = 256 * 1024;

/** Arguments: the name of the consumer group, and a request as JSON. */
const READING = `
local stream, latest, ${GROUP_KEYS.join(", ")} = unpack(KEYS)
local group, request, call = ARGV[1], cjson.decode(ARGV[2]), redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local function fieldsOf(list)
  local fields = {}
  for at = 1, #list, 2 do fields[list[at]] = list[at + 1] end
  return fields
end

local config = fieldsOf(call('HGETALL', settings))

-- Returns the id of the last entry that the group has read; nil if there is no group.
local function position()
  if not config.filters or call('EXISTS', stream) == 0 then return nil end
  for _, list in ipairs(call('XINFO', 'GROUPS', stream)) do
    local info = fieldsOf(list)
    if info.name == group then return info['last-delivered-id'] end
  end
end

-- Pads an id, so that ids sort as texts.
local function padded(id)
  return (id:gsub('%d+', function(digits) return ('0'):rep(20 - #digits) .. digits end))
end

local function unpadded(text)
  return (text:sub(-41):gsub('0*(%d+)', '%1'))
end

local function entryOf(id) return call('XRANGE', stream, id, id)[1] end
local function jobOf(id) return cjson.decode(call('HGET', jobs, id)) end
local function isWorker(consumer) return consumer ~= 'waiting' and consumer ~= 'retrying' end

local function countPending()
  local summary = call('XPENDING', stream, group)
  local counts = {waiting = 0, running = 0, retrying = 0}
  for _, consumer in ipairs(summary[4] or {}) do
    local state = isWorker(consumer[1]) and 'running' or consumer[1]
    counts[state] = counts[state] + consumer[2]
  end
  return counts, summary[2] or nil
end

local patterns
-- Returns the topic of an entry; nil if the entry is not an event of this group.
local function topicOf(entry)
  local topic = entry and fieldsOf(entry[2]).topic
  if not topic or topic == '' or #topic > 65536 then return nil end
  patterns = patterns or cjson.decode(config.patterns)
  for _, pattern in ipairs(patterns) do
    if topic:find(pattern) then return topic end
  end
end
`;

const CHANGING = `
local function wake() call('XADD', changes, 'MAXLEN', 1, '*', '', '') end

local function schedule(id, at)
  call('ZADD', due, at, padded(id))
  wake()
end

-- Removes a pending job. In a group in order, the next job of its topic is due.
local function remove(id, job)
  call('XACK', stream, group, id)
  call('HDEL', jobs, id)
  call('ZREM', due, padded(id))
  call('SREM', cancelled, id)
  if config.limit then wake() end
  if config.order ~= 'topic' then return end
  local topic = redis.sha1hex(job.topic)
  call('ZREM', queued, topic .. padded(id))
  if call('HGET', topics, topic) ~= id then return end
  local first = call('ZRANGE', queued, '[' .. topic, '(' .. topic .. '~', 'BYLEX', 'LIMIT', 0, 1)[1]
  if not first then return call('HDEL', topics, topic) end
  call('ZREM', queued, first)
  call('HSET', topics, topic, unpadded(first))
  schedule(unpadded(first), 0)
end

local function bury(id, job)
  remove(id, job)
  job.since = now
  call('HSET', dead, id, cjson.encode(job))
end

-- Gives a job to a consumer, and returns whether it has succeeded. A job whose event was removed is dead.
local function claim(id, job, consumer)
  if call('XCLAIM', stream, group, consumer, 0, id, 'FORCE', 'JUSTID')[1] then
    call('HSET', jobs, id, cjson.encode(job))
    return true
  end
  job.reason = 'the event was removed from the stream'
  bury(id, job)
  return false
end

-- Returns whether a job may begin. In a group in order, it may have to wait behind another one.
local function admit(id, job)
  if config.order ~= 'topic' then return true end
  local topic = redis.sha1hex(job.topic)
  if call('HSETNX', topics, topic, id) == 1 then return true end
  if claim(id, job, 'waiting') then call('ZADD', queued, 0, topic .. padded(id)) end
  return false
end

-- Takes a job from its worker. Without a delay, the job is dead.
local function putBack(id, job, delayMs)
  if call('SISMEMBER', cancelled, id) == 1 then return remove(id, job) end
  if not delayMs then return bury(id, job) end
  local state = (delayMs > 0 or job.failures > 0) and 'retrying' or 'waiting'
  if claim(id, job, state) then schedule(id, state == 'waiting' and 0 or now + delayMs) end
end

local function idsOf(consumer)
  local ids = {}
  for at, pending in ipairs(call('XPENDING', stream, group, '-', '+', 1e9, consumer)) do ids[at] = pending[1] end
  return ids
end

local function dismiss(consumer)
  for _, id in ipairs(idsOf(consumer)) do
    local job = jobOf(id)
    job.failures, job.reason = job.failures + 1, '${VANISHED}'
    putBack(id, job, 0)
  end
  call('XGROUP', 'DELCONSUMER', stream, group, consumer)
  call('ZREM', workers, consumer)
  call('HDEL', requests, consumer)
end

-- Moves the group past events that were removed before it read them. Returns the id of the last such event.
local function skipRemoved(after)
  if entryOf(after) then return nil end
  local info = fieldsOf(call('XINFO', 'STREAM', stream))
  local removed, first = info['max-deleted-entry-id'], info['first-entry']
  if padded(removed) <= padded(after) or (first and padded(first[1]) < padded(removed)) then return nil end
  call('XGROUP', 'SETID', stream, group, removed)
  return removed
end

local function erase()
  if call('EXISTS', stream) == 1 then call('XGROUP', 'DESTROY', stream, group) end
  call('DEL', unpack(KEYS, 3))
end
`;

/** Ends a script with an empty reply if there is no group. */
const IF_MISSING = `
local after = position()
if not after then return false end
`;

function reading(body: string): string {
  return `#!lua flags=no-writes${READING}${IF_MISSING}${body}`;
}

/** A server whose memory is full runs such a script, too. So workers can drain the backlog. */
function changing(body: string): string {
  return `#!lua flags=allow-oom${READING}${CHANGING}${body}`;
}

/** Creates the group if it is missing, and returns its filters and its order. */
export const CREATE = changing(`
if not position() then
  if call('EXISTS', stream) == 0 then call('DEL', latest) end
  erase()
  local start = (request.after == '$' or entryOf(request.after)) and request.after or '0-0'
  call('XGROUP', 'CREATE', stream, group, start, 'MKSTREAM')
  if start == '0-0' then skipRemoved(start) end
  call('HSET', settings, 'filters', request.filters, 'patterns', request.patterns, 'order', request.order)
end
return call('HMGET', settings, 'filters', 'order')`);

/** Adds a worker, and returns the position of the group. */
export const JOIN = changing(`${IF_MISSING}
call('ZADD', workers, now + request.leaseMs, request.consumer)
if request.limit == cjson.null then
  call('HDEL', settings, 'limit')
elseif request.limit then
  call('HSET', settings, 'limit', request.limit)
end
wake()
return after`);

/**
 * Renews the lease of a worker, records its outcomes, and takes jobs for it. Returns a report as JSON, and the entries
 * of the new jobs. The reply is empty if the group does not know the worker.
 *
 * A worker repeats the request if the reply is lost. So an outcome states the number of failures, and a job that the
 * worker does not name goes back to the group. The network may also deliver a request after a later one, so each has a
 * number.
 */
export const EXCHANGE = changing(`${IF_MISSING}
local me = request.consumer
if not call('ZSCORE', workers, me) or request.number <= tonumber(call('HGET', requests, me) or 0) then return false end
call('HSET', requests, me, request.number)
call('ZADD', workers, now + request.leaseMs, me)
for _, consumer in ipairs(call('ZRANGE', workers, '-inf', now, 'BYSCORE')) do dismiss(consumer) end

local report, entries = {held = {}, taken = {}, supply = 'more'}, {}
for _, id in ipairs(idsOf(me)) do
  local outcome = request.held[id]
  if outcome == 'running' then
    report.held[id] = call('SISMEMBER', cancelled, id) == 1 and 'cancelled' or 'running'
  elseif outcome == 'done' then
    remove(id, jobOf(id))
    call('HINCRBY', settings, 'done', 1)
  elseif outcome then
    putBack(id, {topic = jobOf(id).topic, failures = outcome.failures, reason = outcome.reason}, outcome.delayMs)
  else
    putBack(id, jobOf(id), 0)
  end
end
if request.isLeaving then dismiss(me) end

local room, bytes = request.wanted, 0
if config.limit then room = math.min(room, config.limit - countPending().running) end
if config.paused then room = 0 end
if room > 0 then report.gap = skipRemoved(after) end

local function take(entry, job)
  report.taken[entry[1]] = job
  entries[#entries + 1] = entry
  for _, value in ipairs(entry[2]) do bytes = bytes + #value end
end

for _ = 1, ${PAGE} do
  if #entries >= room then
    if room < request.wanted then report.supply = 'withheld' end
    break
  end
  if bytes > ${REPLY_BYTES} then break end
  local first = call('ZRANGE', due, '-inf', now, 'BYSCORE', 'LIMIT', 0, 1)[1]
  if first then
    call('ZREM', due, first)
    local id = unpadded(first)
    local job = jobOf(id)
    if claim(id, job, me) then take(entryOf(id), job) end
  else
    local read = call('XREADGROUP', 'GROUP', group, me, 'COUNT', 1, 'STREAMS', stream, '>')
    if not read then
      local soonest = call('ZRANGE', due, 0, 0, 'WITHSCORES')[2]
      report.supply, report.dueInMs = 'empty', soonest and soonest - now
      break
    end
    local entry = read[1][2][1]
    local id, job = entry[1], {topic = topicOf(entry), failures = 0}
    if not job.topic or call('SREM', cancelled, id) == 1 then
      call('XACK', stream, group, id)
    elseif admit(id, job) then
      call('HSET', jobs, id, cjson.encode(job))
      take(entry, job)
    end
  end
end

local change = call('XREVRANGE', changes, '+', '-', 'COUNT', 1)[1]
report.position, report.change = position(), change and change[1] or '0-0'
return {cjson.encode(report), entries}`);

/** Returns the state of the group as JSON, and the cancelled jobs. */
export const STATUS = reading(`
local counts, oldest = countPending()
counts.dead = call('HLEN', dead)
local status = {
  filters = cjson.decode(config.filters), order = config.order, limit = tonumber(config.limit),
  paused = config.paused ~= nil, workers = call('ZCOUNT', workers, '(' .. now, '+inf'),
  jobs = counts, done = tonumber(config.done) or 0, oldest = oldest, position = after,
}
return {cjson.encode(status), call('SMEMBERS', cancelled)}`);

/** Returns the first pending jobs in a range of ids, each as JSON. */
export const PENDING = reading(`
local found = {}
for at, pending in ipairs(call('XPENDING', stream, group, request.from, request.to, ${PAGE})) do
  local id, consumer, idleMs = unpack(pending)
  local job = jobOf(id)
  job.id, job.state = id, consumer
  if isWorker(consumer) then job.state, job.consumer, job.since = 'running', consumer, now - idleMs end
  if consumer == 'retrying' then job.due = math.max(now, tonumber(call('ZSCORE', due, padded(id)))) end
  found[at] = cjson.encode(job)
end
return found`);

/** Returns a page of the dead jobs, as `HSCAN` does. With an id, the page has only that job. */
export const DEAD = reading(`
if not request.id then return call('HSCAN', dead, request.cursor, 'COUNT', ${PAGE}) end
local job = call('HGET', dead, request.id)
return {'0', job and {request.id, job} or {}}`);

/** Returns a script that acts on each job of a request, and counts the jobs for which the action returns true. */
function onEachJob(action: string): string {
  return changing(`${IF_MISSING}
local function act(id, consumer) ${action} end
local count = 0
for _, id in ipairs(request.ids) do
  local pending = call('XPENDING', stream, group, id, id, 1)[1]
  if act(id, pending and pending[2]) then count = count + 1 end
end
return count`);
}

/** Makes dead and retrying jobs due, without failures. */
export const RETRY = onEachJob(`
local buried = call('HGET', dead, id)
if not buried and consumer ~= 'retrying' then return false end
local job = {topic = (buried and cjson.decode(buried) or jobOf(id)).topic, failures = 0}
call('HDEL', dead, id)
if not buried or admit(id, job) then putBack(id, job, 0) end
return true`);

/** Removes jobs that wait. It drops dead ones, too, or else it cancels running ones. */
export const REMOVE = onEachJob(`
if consumer and not isWorker(consumer) then
  remove(id, jobOf(id))
  return true
end
if consumer then return request.isCancelling and call('SADD', cancelled, id) == 1 end
if padded(id) > padded(after) then return topicOf(entryOf(id)) and call('SADD', cancelled, id) == 1 end
return not request.isCancelling and call('HDEL', dead, id) == 1`);

/** Pauses the group, or resumes it. */
export const PAUSE = changing(`${IF_MISSING}
if request.isPaused then call('HSET', settings, 'paused', 1) else call('HDEL', settings, 'paused') end
wake()
return 1`);

/** Deletes the group unless it has workers. Returns their number. */
export const DELETE = changing(`${IF_MISSING}
local count = call('ZCOUNT', workers, '(' .. now, '+inf')
if count == 0 then erase() end
return count`);

/** Returns the names of the consumer groups. Its only key is the stream. */
export const NAMES = `#!lua flags=no-writes
local names = {}
if redis.call('EXISTS', KEYS[1]) == 0 then return names end
for at, info in ipairs(redis.call('XINFO', 'GROUPS', KEYS[1])) do names[at] = info[2] end
return names`;

/** Converts a filter into a pattern of Lua that matches the same topics. */
export function patternOf(filter: string): string {
  if (filter === "*") return "";
  const literal = (text: string) => text.replace(/[$%()*+?[\]^-]/g, "%$&");
  const segments = filter.split(".").map((segment) => {
    if (segment === ">") return ".*";
    if (segment === "*") return "[^.]*";
    return segment.length > 2 && segment.endsWith(":*") ? `${literal(segment.slice(0, -1))}[^.]+` : literal(segment);
  });
  return `^${segments.join("%.")}$`;
}
