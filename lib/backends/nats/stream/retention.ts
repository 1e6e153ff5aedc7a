/**
 * Removes old events from a stream: continuously by its limits, or once by a purge. Delayed events are in another
 * stream, so they stay. So do the copies of retained events, whose stream gets only the limit of bytes.
 *
 * @see https://docs.nats.io/nats-concepts/jetstream/streams
 * @module
 */
import { NOTHING_PRUNED, type Pruned, type PruneOptions, type PrunePolicy } from "../../../core/bus/upkeep.ts";
import type { RawEvent } from "../../../core/event/event.ts";
import { compileFilters } from "../../../core/filter/filter.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import type { Log } from "../../../platform/runtime/callbacks.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import { measureStoredEvent } from "../../store/event_table.ts";
import { listRules } from "../../store/retention/rules.ts";
import { parseEventId } from "../event_id.ts";
import { DiscardPolicy } from "../library.ts";
import { toEventOffset } from "../message.ts";
import { filterToSubject, hasExactSubject, toUnusedSubject } from "../subject.ts";
import { GroupConsumer } from "../work/group_consumer.ts";
import { updateConfig } from "./config.ts";
import { addPurge } from "./purges.ts";
import { StreamReplay } from "./replay.ts";
import type { SideStream } from "./side_stream.ts";
import type { Stream } from "./stream.ts";

const KEEP_LATEST_UNSUPPORTED = "NATS cannot express keep-latest; leave it out, and publish with --retain instead";

/** A stream has `max_msgs_per_subject`, but its subscribers cannot detect the removals. */
const PER_TOPIC_UNSUPPORTED =
  "NATS reports no gaps for a limit per topic; use older-than, or a directory or a database";

/**
 * Sets the limits that a policy names. The other limits of the stream stay, since its operator may rely on them.
 *
 * @param copies the side stream of the bus's retained events
 * @throws {BusError} If a stream cannot express the policy.
 */
export async function limitStream(stream: Stream, policy: PrunePolicy, log: Log, copies?: SideStream): Promise<void> {
  const { name } = stream;
  const createError = (reason: string) =>
    new BusError("unsupported", `cannot limit the stream ${JSON.stringify(name)}: ${reason}`);
  // No rule can follow one for all topics.
  const [rule] = listRules(policy);
  if (rule === undefined) return;
  const { filters, olderThanMs, keep, maxBytes, keepLatest } = rule;
  if (rule.isPerTopic) throw createError(PER_TOPIC_UNSUPPORTED);
  if (!filters.some(matchesAll)) {
    throw createError("NATS cannot express topic=; leave it out, or run ollie prune -e FILTER");
  }
  if (keepLatest) throw createError(KEEP_LATEST_UNSUPPORTED);
  for (const [limitName, value] of Object.entries({ "older-than": olderThanMs, keep, "max-bytes": maxBytes })) {
    if (value === 0) throw createError(`NATS takes ${limitName}=0 for no limit; give a higher one`);
  }
  if (!stream.isExclusive) {
    throw createError(`it also stores other subjects than ${stream.prefix}.>; run ollie prune instead`);
  }

  const limits = [
    ["max_age", olderThanMs === undefined ? undefined : Math.round(olderThanMs * 1e6)],
    ["max_msgs", keep],
    ["max_bytes", maxBytes && Math.ceil(maxBytes)],
  ] as const;
  await updateConfig(stream, ({ config }) => {
    const newConfig = { ...config, discard: DiscardPolicy.Old };
    for (const [field, value] of limits) {
      if (value !== undefined) newConfig[field] = value;
      else if (config[field] > 0) log(`the stream ${name} also has the limit ${field}; "nats stream edit" removes it`);
    }
    // The server refuses to remember an id for longer than its message.
    if (newConfig.max_age > 0) newConfig.duplicate_window = Math.min(newConfig.duplicate_window, newConfig.max_age);
    return newConfig;
  });
  // Publishers must learn the new duplicate window.
  await stream.fetchState();
  if (copies && maxBytes !== undefined) await limitStream((await copies.open(true)).stream, { maxBytes }, log);
}

/**
 * Purges the oldest events, up to the first one that is within all limits. It reads them first, since a purge knows
 * neither ages nor bytes.
 *
 * @param copies the side stream of the bus's retained events; `undefined` to purge that stream itself
 * @throws {BusError} If a purge cannot express the options, or subscribers could not detect it.
 */
export async function purgeStream(stream: Stream, options: PruneOptions, copies?: SideStream): Promise<Pruned> {
  const { name, manager, prefix } = stream;
  const { force, dryRun, signal, onProgress } = options;
  const createError = (reason: string) =>
    new BusError("unsupported", `cannot prune the stream ${JSON.stringify(name)}: ${reason}`);
  const [rule, ...others] = listRules(options);
  if (rule === undefined) return { ...NOTHING_PRUNED };
  if (others.length > 0) throw createError("NATS cannot express several rules; prune once for each filter");
  const { filters, olderThanMs = Infinity, keep = Infinity, maxBytes = Infinity, keepLatest } = rule;
  if (keepLatest) throw createError(KEEP_LATEST_UNSUPPORTED);
  if (rule.isPerTopic) throw createError(PER_TOPIC_UNSUPPORTED);
  const selections = filters.map((filter) => {
    if (hasExactSubject(prefix, filter)) {
      return { subject: filterToSubject(prefix, filter), matches: compileFilters([filter]) };
    }
    throw createError(`NATS cannot express the filter ${JSON.stringify(filter)}; use * only for a whole segment`);
  });
  // The copies have no subscribers that could miss one.
  const needsRecord = copies !== undefined && !(stream.isExclusive && filters.some(matchesAll));
  if (needsRecord && !stream.hasMinorVersion(10)) {
    throw createError(
      "NATS 2.9 reports no gaps if older events of other subjects stay; upgrade to 2.10, or " +
        (stream.isExclusive ? "prune without a filter" : `give ${prefix}.> a stream of its own`),
    );
  }

  const side = maxBytes < Infinity ? await copies?.open(false) : undefined;
  // The topic of a copy begins with the prefix of its bus.
  const filter = filters.map((own) => `${prefix}.${matchesAll(own) ? ">" : own}`);
  const purgedCopies = side
    ? await purgeStream(side.stream, { filter, maxBytes, dryRun, signal })
    : { ...NOTHING_PRUNED };

  const { last } = await stream.fetchState();
  const matches = compileFilters(filters);
  async function* readEvents(headersOnly: boolean): AsyncGenerator<RawEvent> {
    const replay = new StreamReplay(stream, stream.toFilterSubjects(filters), { after: 0 }, { headersOnly });
    let done = 0;
    for await (const events of replay.readEvents(last)) {
      if (signal?.aborted) return;
      yield* events.filter(({ topic }) => matches(topic));
      done += events.length;
      onProgress?.({ phase: "looking", done, total: undefined });
    }
  }

  const remaining = { events: 0, bytes: 0 };
  if (keep < Infinity || maxBytes < Infinity) {
    for await (const event of readEvents(maxBytes === Infinity)) {
      remaining.events++;
      remaining.bytes += measureStoredEvent(event);
    }
  }
  const groups = force ? [] : await listGroupProgress(stream);
  const cutoffTime = Date.now() - olderThanMs;
  const pruned = { ...purgedCopies };
  // After a purge, a consumer of NATS 2.9 forgets all unacknowledged jobs, also those whose events stay.
  const deletesEach = !dryRun && groups.length > 0 && stream.connection.isVersion29;
  const lastEvents = new Map<string, RawEvent>();
  for await (const event of readEvents(false)) {
    const size = measureStoredEvent(event);
    if (remaining.events <= keep && remaining.bytes <= maxBytes && parseEpochMs(event.time) >= cutoffTime) break;
    remaining.events--;
    remaining.bytes -= size;
    const { sequence } = parseEventId(event.id);
    // The events after an unfinished job stay, too, since a purge removes all events up to a sequence.
    if (pruned.unfinished > 0 || groups.some((group) => sequence > group.lastFinished && group.matches(event.topic))) {
      pruned.unfinished++;
      continue;
    }
    pruned.events++;
    pruned.bytes += size;
    for (const { subject, matches } of selections) if (matches(event.topic)) lastEvents.set(subject, event);
    if (deletesEach) await stream.request(() => manager.streams.deleteMessage(name, sequence, false));
  }
  if (deletesEach) return pruned;
  if (signal?.aborted) return purgedCopies;
  if (dryRun || lastEvents.size === 0) return pruned;
  try {
    if (needsRecord) await recordPurge(stream, lastEvents, signal);
  } catch (error) {
    if (error === signal?.reason) return purgedCopies;
    throw error;
  }
  for (const [subject, { id }] of lastEvents) {
    await stream.purge({ filter: subject, seq: parseEventId(id).sequence + 1 });
  }
  return pruned;
}

/**
 * Records a purge that is about to happen.
 *
 * @param lastEvents the last event to purge, for each subject
 */
async function recordPurge(
  stream: Stream,
  lastEvents: ReadonlyMap<string, RawEvent>,
  signal?: AbortSignal,
): Promise<void> {
  // This removes nothing. A user who may not purge must fail before the record hides any events.
  await stream.purge({ filter: toUnusedSubject(stream.prefix) });
  const ranges = Array.from(lastEvents, ([subject, event]) => {
    const { sequence, storedAt = "0" } = toEventOffset(event);
    return { subject, until: sequence, storedAt };
  });
  await updateConfig(stream, (info) => ({ metadata: addPurge(info, ranges) }), signal);
}

/** Returns the topics of each work group, and the sequence up to which it has finished its jobs. */
async function listGroupProgress(stream: Stream) {
  return (await GroupConsumer.list(stream)).map(({ consumer: { matches }, info }) => {
    const { stream_seq: lastFinished } = info.num_ack_pending > 0 ? info.ack_floor : info.delivered;
    return { matches, lastFinished };
  });
}

function matchesAll(filter: string): boolean {
  return filter === ">" || filter === "*";
}
