/**
 * Removes the events of a stream that have expired, or are beyond the limits of their rules. A rule loses its oldest
 * events, up to the first one that a work group or a reader still needs.
 *
 * A purge removes many events in one request, but only the start of the whole stream is safe to purge. A subject may
 * select more than its filter. And after a purge by subject, a consumer of NATS 2.12 skips the events of its other
 * subjects. So other events are deleted one by one.
 *
 * @module
 */
import { NOTHING_PRUNED } from "../../../core/bus/upkeep.ts";
import { hasPassed, isExpired } from "../../../core/event/headers.ts";
import { REPLY_PREFIX } from "../../../core/event/topic.ts";
import { compileFilter } from "../../../core/filter/filter.ts";
import { parseEpochMs, realTime } from "../../../platform/time/clock.ts";
import { formatExceededLimit, type FullQuota } from "../../store/retention/full_rules.ts";
import { type PruneRun, recordUnfinished, type RuleRun, type RunOptions } from "../../store/retention/pruning.ts";
import { exceedsLimits, hasLimit, type Rule } from "../../store/retention/rules.ts";
import type { Counts } from "../../store/summaries.ts";
import { parseEventId, parsePosition } from "../event_id.ts";
import { JetStreamApiError } from "../library.ts";
import { fetchStoredEvent } from "../message.ts";
import { topicToSubject } from "../subject.ts";
import { GroupHolds } from "../work/group_holds.ts";
import type { JobRecords } from "../work/job_records.ts";
import { updateConfig } from "./config.ts";
import { type Chunk, type CountingRun, type EventCounts, type EventSummary, readSummaries } from "./event_counts.ts";
import { addPurge } from "./purges.ts";
import type { Stream } from "./stream.ts";

/** Time until the next look at an expired event that has to stay, in milliseconds. */
const SWEEP_RETRY_MS = 60_000;

/** Time for which a run uses the same state of the groups, in milliseconds. A group may be created or widened. */
const HOLDS_LIFETIME_MS = 1000;

/** Number of requests to delete an event that are in flight at once. */
const DELETE_BATCH_SIZE = 128;

/** One run over one stream. */
export class StreamPruning implements PruneRun, CountingRun {
  readonly stream: Stream;
  readonly now = Date.now();
  /** The counts so far. */
  readonly removed = { ...NOTHING_PRUNED };
  readonly rules: RuleRun[] = [];
  readonly fullQuotas: FullQuota[] = [];
  hasUnread = false;
  /**
   * Time spent on events that stay, in milliseconds. To count an event when it arrives and to remove it are only a part
   * of its cost, so they must not slow retention down.
   */
  scanMs = 0;
  readonly #counts: EventCounts;
  readonly #options: RunOptions;
  readonly #records: JobRecords | undefined;
  /** The expired events that a dry run has reported, by their sequences. */
  readonly #reported = new Set<number>();
  /** The sequences of each rule's events that are too old by their dates, but not by their arrivals. */
  readonly #arrivedLater = new Map<Rule, number[]>();
  /** The topics on which the erased requests have asked for their replies. */
  readonly #replyTopics = new Set<string>();
  #lastSeenSequence = 0;
  #holds: { readonly value: GroupHolds; readonly loadedAt: number } | undefined;
  #readCount = 0;

  /**
   * @param records those of the bus's jobs; `undefined` for the copies of its retained events. These have no jobs and
   *   no subscribers that could miss one, and an expired one still replaces the earlier events of its topic
   */
  constructor(stream: Stream, counts: EventCounts, options: RunOptions, records: JobRecords | undefined) {
    this.stream = stream;
    this.#counts = counts;
    this.#options = options;
    this.#records = records;
  }

  /** @throws {Error} If a request fails, or the run is aborted. */
  async run(): Promise<void> {
    const { dryRun, isQuick } = this.#options;
    const state = await this.stream.fetchState();
    await this.#counts.update(this, state);
    await this.#removeExpired(this.now, state.first);
    const expiredCount = this.removed.events;
    for (const rule of this.#counts.rules.filter(hasLimit)) await this.#applyRule(rule, state.last);
    if (this.#replyTopics.size > 0) await this.#eraseReplies();
    // The limits may have removed the events that an expired one has hidden.
    if (this.removed.events > expiredCount && !dryRun && !isQuick) {
      await this.#removeExpired(this.now + SWEEP_RETRY_MS, (await this.stream.fetchState()).first);
    }
  }

  async *read(range: Pick<Chunk, "after" | "until">): AsyncGenerator<EventSummary[]> {
    const { signal, onProgress } = this.#options;
    for await (const events of readSummaries(this.stream, this.stream.toFilterSubjects([">"]), range, signal)) {
      onProgress?.({ phase: "looking", done: this.#readCount += events.length, total: undefined });
      if (!this.#options.isQuick) this.#recordArrivals(events);
      yield events.filter(({ sequence }) => !this.#reported.has(sequence));
    }
  }

  /** Records the events that only their arrival saves from a limit of age. A run may read an event several times. */
  #recordArrivals(events: readonly EventSummary[]): void {
    for (const { sequence, topic, time, storedAt, expires } of events) {
      if (sequence <= this.#lastSeenSequence) continue;
      this.#lastSeenSequence = sequence;
      const rule = this.#counts.findRule(topic);
      if (rule?.olderThanMs === undefined || expires <= this.now) continue;
      const cutoff = this.now - rule.olderThanMs;
      if (Number(storedAt) / 1e6 < cutoff || parseEpochMs(time) >= cutoff) continue;
      const sequences = this.#arrivedLater.getOrInsert(rule, []);
      sequences.push(sequence);
    }
  }

  /**
   * Removes the expired events, except for those that hide another event.
   *
   * @param dueAt the time up to which the sweeps of chunks are due
   * @param first the sequence of the stream's first event. It stays, since subscribers take its removal for a gap
   */
  async #removeExpired(dueAt: number, first: number): Promise<void> {
    if (this.#records === undefined) return;
    for (const chunk of this.#counts.chunks.filter(({ sweepAt }) => sweepAt <= dueAt)) {
      const events = (await this.#scan(Array.fromAsync(this.read(chunk)))).flat();
      const expired = new Set(events.filter(({ sequence, expires }) => expires <= this.now && sequence !== first));
      const [earlier, latest] = partitionByRecency(events).map((part) => part.filter((event) => expired.has(event)));
      await this.#remove(earlier, (events) => this.#deleteEach(events));
      const areHiding = await Promise.all(latest.map((event) => this.#hidesOther(event)));
      for (const [at, event] of latest.entries()) if (areHiding[at]) expired.delete(event);
      await this.#remove(latest.filter((event) => expired.has(event)), (events) => this.#deleteEach(events));
      if (this.#options.dryRun) { for (const { sequence } of expired) this.#reported.add(sequence); }
      this.#recount(chunk, events.filter((event) => !expired.has(event)));
    }
  }

  /** Whether an event is the last of its topic, and an earlier one has not expired. */
  #hidesOther({ topic, sequence }: EventSummary): Promise<boolean> {
    const { stream } = this;
    const fetchNext = (after: number) =>
      fetchStoredEvent(stream, { seq: after + 1, next_by_subj: topicToSubject(stream.prefix, topic) });
    return stream.withReadSlot(async () => {
      if (await fetchNext(sequence) !== undefined) return false;
      for (let after = 0; after < sequence;) {
        const event = await fetchNext(after);
        // Another program may have published the topic under another subject.
        if (event === undefined || !isExpired(event)) return true;
        after = parseEventId(event.id).sequence;
      }
      return false;
    });
  }

  /**
   * Removes the events of one rule that are beyond its limits, except for those that have to stay.
   *
   * @param last the sequence up to which the events have been counted
   */
  async #applyRule(rule: Rule, last: number): Promise<void> {
    const isOfRule = (topic: string) => this.#counts.findRule(topic) === rule;
    const { dryRun, force, isQuick, signal } = this.#options;
    const lastRead = this.#findLastRead();
    const before = { ...this.removed };
    const boundary = await this.#findBoundary(rule);
    // The group that holds the oldest event. All later ones stay, too.
    let holder: string | undefined;
    let blockingGroup: string | undefined;

    for (const chunk of this.#counts.chunks.filter(({ rules }) => rules.has(rule))) {
      if (boundary === undefined || chunk.until > boundary.chunk.until) break;
      const isAllExcess = chunk !== boundary.chunk;
      if (isAllExcess && chunk.until <= lastRead && await this.#tryPurgeChunk(rule, chunk)) continue;

      const events = isAllExcess ? (await Array.fromAsync(this.read(chunk))).flat() : boundary.events;
      const excess = events.filter(({ topic, sequence }) => sequence <= boundary.until && isOfRule(topic));
      // An erasure must make no copies.
      if (!force && holder === undefined && !rule.isErasure) {
        const { until } = boundary;
        const live = excess.filter(({ expires }) => expires > this.now);
        blockingGroup = await (await this.#loadHolds())?.releaseDeadJobs(live, { until, dryRun, signal });
      }
      const holds = force ? undefined : await this.#loadHolds();
      const firstHeld = holder ? 0 : excess.findIndex((event) => event.expires > this.now && holds?.findHolder(event));
      if (firstHeld >= 0) holder ??= holds?.findHolder(excess[firstHeld]);
      const finished = firstHeld < 0 ? excess : excess.slice(0, firstHeld);
      const removable = new Set(finished.filter(({ sequence }) => sequence <= lastRead));
      await this.#remove([...removable], (events) => this.#removeOldest(rule, events));
      this.#recount(chunk, events.filter((event) => !removable.has(event)));
      if (holder) recordUnfinished(this.removed, holder, excess.length - finished.length);
      this.hasUnread ||= removable.size < finished.length;
      // A server needs no count of the events that stay, which may be millions.
      if (removable.size < finished.length || (holder && isQuick)) break;
    }

    if (rule.isErasure) await this.#eraseJobs(isOfRule, last);
    const lastExcess = boundary?.until ?? 0;
    this.removed.arrivedLater += this.#arrivedLater.get(rule)?.filter((sequence) => sequence > lastExcess).length ?? 0;

    const remaining = this.#counts.sum(rule);
    const total = remaining.events + this.removed.events - before.events;
    this.rules.push({ rule, total, remaining: remaining.events });
    const quota = await this.#findFullQuota(rule, { isHeld: holder !== undefined, blockingGroup, last });
    if (quota !== undefined) this.fullQuotas.push(quota);
  }

  /**
   * Finds the jobs that fill a rule.
   *
   * @param run whether jobs have stopped the removal, the group of a dead one without a copy, and the last sequence
   */
  async #findFullQuota(
    rule: Rule,
    { isHeld, blockingGroup, last }: { isHeld: boolean; blockingGroup: string | undefined; last: number },
  ): Promise<FullQuota | undefined> {
    const remaining = this.#counts.sum(rule);
    const isOverfull = isHeld && exceedsLimits(rule, { events: remaining.events / 2, size: remaining.size / 2 });
    if (isOverfull && blockingGroup !== undefined) {
      const hold = { group: blockingGroup, state: "dead" } as const;
      return { rule, topic: undefined, limit: formatExceededLimit(rule, remaining), hold };
    }
    if (!isOverfull && !await this.#mayArchiveExceed(rule)) return;
    const holds = await this.#loadHolds();
    const isOfRule = (topic: string) => this.#counts.findRule(topic) === rule;
    const options = { until: isOverfull ? last : 0, signal: this.#options.signal };
    return holds && await this.#scan(holds.findFullQuota(rule, isOfRule, options));
  }

  /** Finds the last chunk with events beyond the limits of a rule, and the sequence up to which events are. */
  async #findBoundary(rule: Rule): Promise<{ chunk: Chunk; events: EventSummary[]; until: number } | undefined> {
    const cutoff = this.now - (rule.olderThanMs ?? Infinity);
    const isBeyondLimits = (event: EventSummary, fromEvent: Counts) =>
      exceedsLimits(rule, fromEvent) || Number(event.storedAt) / 1e6 < cutoff;
    const later = this.#counts.sum(rule);
    let chunk: Chunk | undefined;
    for (const next of this.#counts.chunks) {
      const counted = next.rules.get(rule);
      if (counted === undefined) continue;
      if (!isBeyondLimits(counted.first, later)) break;
      later.events -= counted.events;
      later.size -= counted.size;
      chunk = next;
    }
    if (chunk === undefined) return undefined;
    // Another process may remove events at the same time, so count from the end, with the chunk's current events.
    const events = (await Array.fromAsync(this.read(chunk))).flat();
    const own = events.filter(({ topic }) => this.#counts.findRule(topic) === rule);
    const lastExcess = own.findLast((event) => isBeyondLimits(event, this.#add(later, event)));
    return { chunk, events, until: lastExcess?.sequence ?? chunk.after };
  }

  /**
   * Drops the records of some jobs, with the reasons of their failures and their copies. Without `force`, unfinished
   * jobs stay, as archived ones do.
   */
  async #eraseJobs(matches: (topic: string) => boolean, until: number): Promise<void> {
    const { force, dryRun } = this.#options;
    for (const group of (await this.#loadHolds())?.ownGroups ?? []) {
      for (const { id, topic, archived, expires } of await this.#records?.list(group) ?? []) {
        const { sequence } = parseEventId(id);
        if (sequence > until || !matches(topic)) continue;
        if (!force && archived && !hasPassed(expires)) recordUnfinished(this.removed, group, 1);
        else if (!dryRun && (force || await fetchStoredEvent(this.stream, { seq: sequence }) === undefined)) {
          await this.#records?.removeWithCopy(group, sequence);
        }
      }
    }
  }

  /** Removes the replies to the erased requests, which have the output of their jobs or the reasons of failures. */
  async #eraseReplies(): Promise<void> {
    const { stream } = this;
    const { force, signal } = this.#options;
    const range = { after: 0, until: (await stream.fetchState()).last };
    for await (const events of readSummaries(stream, stream.toFilterSubjects([`${REPLY_PREFIX}>`]), range, signal)) {
      const holds = force ? undefined : await this.#loadHolds();
      const replies = events.filter((event) => {
        const isCounted = this.#reported.has(event.sequence) || this.#counts.findRule(event.topic)?.isErasure;
        if (isCounted || !this.#replyTopics.has(event.topic)) return false;
        const holder = holds?.findHolder(event);
        if (holder !== undefined) recordUnfinished(this.removed, holder, 1);
        return holder === undefined;
      });
      await this.#remove(replies, (events) => this.#deleteEach(events));
    }
  }

  /** Whether archived jobs may exceed the limits of a rule. To count them exactly, a run must read all records. */
  async #mayArchiveExceed(rule: Rule): Promise<boolean> {
    if (this.#records === undefined || (rule.keep ?? rule.maxBytes) === undefined) return false;
    const { messages, bytes } = await this.#records.measure();
    return exceedsLimits(rule, { events: messages / 2, size: bytes });
  }

  /** Removes all events of a chunk without reading them again, which halves the cost. Returns whether it could. */
  async #tryPurgeChunk(rule: Rule, chunk: Chunk): Promise<boolean> {
    const { dryRun, force, signal, onProgress } = this.#options;
    const counted = chunk.rules.get(rule);
    // The groups must learn of expired events.
    if (dryRun || counted?.events !== chunk.events || !coversStream(this.stream, rule, this.#counts.rules)) {
      return false;
    }
    const holds = await this.#loadHolds();
    if (await holds?.forbidsPurge() || (!force && await holds?.hasAnyUpTo(chunk.until))) return false;
    signal?.throwIfAborted();
    await this.stream.purge({ seq: chunk.until + 1 });
    this.removed.events += counted.events;
    this.removed.bytes += counted.size;
    this.#recount(chunk, []);
    onProgress?.({ phase: "removing", done: this.removed.events, total: undefined });
    return true;
  }

  /** Counts the time of a task towards {@linkcode scanMs}. */
  #scan<Result>(task: Promise<Result>): Promise<Result> {
    const startedAt = realTime.now();
    return task.finally(() => this.scanMs += realTime.now() - startedAt);
  }

  /** Adds an event to some counts, and returns them. */
  #add(counts: Counts, { size, expires }: EventSummary): Counts {
    counts.events += expires > this.now ? 1 : 0;
    counts.size += size;
    return counts;
  }

  #recount(chunk: Chunk, events: readonly EventSummary[]): void {
    this.#counts.recount(chunk, events, this.now, this.now + SWEEP_RETRY_MS);
  }

  /** Returns the last sequence that each reader has received. */
  #findLastRead(): number {
    const offsets = this.#options.listReaders?.().map(parsePosition) ?? [];
    return Math.min(...offsets.filter(({ streamId }) => streamId === this.stream.id).map(({ passed }) => passed));
  }

  async #loadHolds(): Promise<GroupHolds | undefined> {
    if (this.#records === undefined) return undefined;
    const now = realTime.now();
    // In a dry run, only the holds know which dead jobs would have been archived.
    const lifetimeMs = this.#options.dryRun ? Infinity : HOLDS_LIFETIME_MS;
    if (this.#holds === undefined || now > this.#holds.loadedAt + lifetimeMs) {
      this.#holds = { value: await GroupHolds.load(this.stream, this.#records), loadedAt: now };
    }
    return this.#holds.value;
  }

  /**
   * Removes some events unless this is a dry run, and counts them.
   *
   * @param remove returns the events that were still stored
   */
  async #remove(
    events: readonly EventSummary[],
    remove: (events: readonly EventSummary[]) => Promise<readonly EventSummary[]>,
  ): Promise<void> {
    const { dryRun, signal, onProgress } = this.#options;
    if (events.length === 0) return;
    signal?.throwIfAborted();
    const holds = dryRun ? undefined : await this.#loadHolds();
    const removed = dryRun ? events : await remove(events);
    this.removed.events += removed.length;
    for (const { size, topic, replyTo } of removed) {
      this.removed.bytes += size;
      if (replyTo !== undefined && this.#counts.findRule(topic)?.isErasure) this.#replyTopics.add(replyTo);
    }
    await holds?.countExpired(removed.filter(({ expires }) => expires <= this.now));
    onProgress?.({ phase: "removing", done: this.removed.events, total: undefined });
  }

  /** Removes the oldest events of a rule, so that subscribers which miss them get a gap. */
  async #removeOldest(rule: Rule, events: readonly EventSummary[]): Promise<readonly EventSummary[]> {
    if (!coversStream(this.stream, rule, this.#counts.rules)) {
      if (this.#records !== undefined) await this.#recordRemoval(rule, events);
    } else if (!await (await this.#loadHolds())?.forbidsPurge()) {
      await this.stream.purge({ seq: events[events.length - 1].sequence + 1 });
      return events;
    }
    // The server may handle the requests in any order, and a replaced value must not become the latest again.
    const [earlier, latest] = partitionByRecency(events);
    return [...await this.#deleteEach(earlier), ...await this.#deleteEach(latest)];
  }

  /** Records that the oldest events of a rule are about to be removed. */
  async #recordRemoval(rule: Rule, events: readonly EventSummary[]): Promise<void> {
    const { stream } = this;
    // This removes nothing. A user who may not delete events must fail before the record hides any.
    await deleteEvent(stream, 0);
    const { rules } = this.#counts;
    const except = rules.slice(0, rules.indexOf(rule)).flatMap(({ filters }) => filters);
    const ranges = rule.filters.flatMap((filter) => {
      const matches = compileFilter(filter);
      const last = events.findLast(({ topic }) => matches(topic));
      return last ? [{ prefix: stream.prefix, filter, except, until: last.sequence, storedAt: last.storedAt }] : [];
    });
    await updateConfig(stream, (info) => ({ metadata: addPurge(info, ranges) }), this.#options.signal);
  }

  /** Deletes some events in any order, and returns those that were still stored. */
  async #deleteEach(events: readonly EventSummary[]): Promise<EventSummary[]> {
    const deleted: EventSummary[] = [];
    for (let at = 0; at < events.length; at += DELETE_BATCH_SIZE) {
      const batch = events.slice(at, at + DELETE_BATCH_SIZE);
      const wereStored = await Promise.all(batch.map(({ sequence }) => deleteEvent(this.stream, sequence)));
      deleted.push(...batch.filter((_, at) => wereStored[at]));
    }
    return deleted;
  }
}

/** Whether a rule, among some, applies to all messages of a stream. */
export function coversStream({ isExclusive }: Stream, rule: Rule, rules: readonly Rule[]): boolean {
  return isExclusive && rule === rules[0] && rule.filters.some((filter) => filter === ">" || filter === "*");
}

/** Returns the events that a later one of their topic follows, and then the last event of each topic. */
function partitionByRecency(events: readonly EventSummary[]): [EventSummary[], EventSummary[]] {
  const latest = new Map(events.map((event) => [event.topic, event]));
  return [events.filter((event) => latest.get(event.topic) !== event), [...latest.values()]];
}

/** Deletes an event without overwriting its bytes. Returns whether it was stored. */
async function deleteEvent(stream: Stream, sequence: number): Promise<boolean> {
  try {
    return await stream.request(() => stream.manager.streams.deleteMessage(stream.name, sequence, false));
  } catch (error) {
    // The code is the same if the stream forbids the removal.
    if (error instanceof JetStreamApiError && /no message found|sequence \d+ not found/.test(error.message)) {
      return false;
    }
    throw error;
  }
}
