/**
 * Removes old events from a stream: continuously by its limits, or once by a purge. Delayed events and the copies of
 * retained ones are in other streams, so they stay.
 *
 * @see https://docs.nats.io/nats-concepts/jetstream/streams
 * @module
 */
import { BusError } from "../../../errors/bus_error.ts";
import type { BusEvent } from "../../../event/event.ts";
import { compileFilters } from "../../../filter/filter.ts";
import type { Pruned, PruneOptions } from "../../../store/retention/pruning.ts";
import type { RetainOptions } from "../../../store/retention/retention.ts";
import { listRules } from "../../../store/retention/rules.ts";
import { millisecondsOf } from "../../../time/clock.ts";
import { parseEventId } from "../event_id.ts";
import { DiscardPolicy } from "../library.ts";
import { subjectOfFilter, topicOfSubject } from "../subject.ts";
import { CONSUMER_PREFIX } from "../work/group_consumer.ts";
import { StreamReplay } from "./replay.ts";
import type { Stream } from "./stream.ts";

const NO_KEEP_LATEST = "NATS cannot express keep-latest; leave it out, and publish with --retain instead";

/**
 * Sets the limits that a policy names. The other limits of the stream stay, since its operator may rely on them.
 *
 * @throws {BusError} If a stream cannot express the policy.
 */
export async function limitStream(stream: Stream, { log, ...policy }: RetainOptions): Promise<void> {
  const { name, manager } = stream;
  const refuse = (reason: string) =>
    new BusError("unsupported", `cannot limit the stream ${JSON.stringify(name)}: ${reason}`);
  // No rule can follow one for all topics.
  const [rule] = listRules(policy);
  if (rule === undefined) return;
  const { filters, olderThanMs, keep, maxBytes, keepLatest } = rule;
  if (!filters.some(matchesAll)) throw refuse("NATS cannot express topic=; leave it out, or run ollie prune -e FILTER");
  if (keepLatest) throw refuse(NO_KEEP_LATEST);
  for (const [word, value] of Object.entries({ "older-than": olderThanMs, keep, "max-bytes": maxBytes })) {
    if (value === 0) throw refuse(`NATS takes ${word}=0 for no limit; give a higher one`);
  }
  if (!stream.isOwn) throw refuse(`it also stores other subjects than ${stream.prefix}.>; run ollie prune instead`);

  const { config } = await manager.streams.info(name);
  const limits = [
    ["max_age", olderThanMs === undefined ? undefined : Math.round(olderThanMs * 1e6)],
    ["max_msgs", keep],
    ["max_bytes", maxBytes],
  ] as const;
  const wanted = { ...config, discard: DiscardPolicy.Old };
  for (const [field, value] of limits) {
    if (value !== undefined) wanted[field] = value;
    else if (config[field] > 0) log?.(`the stream ${name} also has the limit ${field}; "nats stream edit" removes it`);
  }
  // The server refuses to remember an id for longer than its message.
  if (wanted.max_age > 0) wanted.duplicate_window = Math.min(wanted.duplicate_window, wanted.max_age);
  await manager.streams.update(name, wanted);
  // Publishers must learn the new duplicate window.
  await stream.info();
}

/**
 * Purges the oldest events, up to the first one that is within all limits. It reads them first, since a purge knows
 * neither ages nor bytes.
 *
 * @throws {BusError} If a purge cannot express the options.
 */
export async function purgeStream(stream: Stream, options: PruneOptions): Promise<Pruned> {
  const { name, manager, prefix } = stream;
  const { force, dryRun, signal, onProgress } = options;
  const refuse = (reason: string) =>
    new BusError("unsupported", `cannot prune the stream ${JSON.stringify(name)}: ${reason}`);
  const nothing = { events: 0, bytes: 0, orphans: 0, ahead: 0, unfinished: 0, retained: 0 };
  const [rule, ...others] = listRules(options);
  if (rule === undefined) return nothing;
  if (others.length > 0) throw refuse("NATS cannot express several rules; prune once for each filter");
  const { filters, olderThanMs = Infinity, keep = Infinity, maxBytes = Infinity, keepLatest } = rule;
  if (keepLatest) throw refuse(NO_KEEP_LATEST);
  const subjects = filters.map((filter) => {
    const subject = subjectOfFilter(prefix, filter);
    if (matchesAll(filter) || topicOfSubject(prefix, subject) === filter) return subject;
    throw refuse(`NATS cannot express the filter ${JSON.stringify(filter)}; use * only for a whole segment`);
  });

  const { last } = await stream.info();
  const matches = compileFilters(filters);
  async function* readEvents(headersOnly: boolean): AsyncGenerator<BusEvent> {
    const replay = new StreamReplay(stream, stream.subjectsOf(filters), { after: 0 }, { headersOnly });
    let done = 0;
    for await (const events of replay.events(last)) {
      if (signal?.aborted) return;
      yield* events.filter(({ topic }) => matches(topic));
      done += events.length;
      onProgress?.({ doing: "looking", done, total: undefined });
    }
  }

  const left = { events: 0, bytes: 0 };
  if (keep < Infinity || maxBytes < Infinity) {
    for await (const { payload } of readEvents(maxBytes === Infinity)) {
      left.events++;
      left.bytes += payload.length;
    }
  }
  const finished = force ? Infinity : await findLastFinished(stream);
  const oldest = Date.now() - olderThanMs;
  const pruned = { ...nothing };
  let upTo = 0;
  for await (const { id, time, payload } of readEvents(false)) {
    if (left.events <= keep && left.bytes <= maxBytes && millisecondsOf(time) >= oldest) break;
    left.events--;
    left.bytes -= payload.length;
    const { sequence } = parseEventId(id);
    if (sequence > finished) {
      pruned.unfinished++;
      continue;
    }
    pruned.events++;
    pruned.bytes += payload.length;
    upTo = sequence;
  }
  if (signal?.aborted) return nothing;
  if (dryRun || upTo === 0) return pruned;
  for (const filter of subjects) await manager.streams.purge(name, { filter, seq: upTo + 1 });
  return pruned;
}

/** Returns the sequence up to which all work groups have finished their jobs. */
async function findLastFinished({ manager, name }: Stream): Promise<number> {
  let finished = Infinity;
  for await (const consumer of manager.consumers.list(name)) {
    if (!consumer.name.startsWith(CONSUMER_PREFIX)) continue;
    if (consumer.num_ack_pending > 0) finished = Math.min(finished, consumer.ack_floor.stream_seq);
    else if (consumer.num_pending > 0) finished = Math.min(finished, consumer.delivered.stream_seq);
  }
  return finished;
}

function matchesAll(filter: string): boolean {
  return filter === ">" || filter === "*";
}
