/**
 * The events that the work groups of a stream hold against retention. JetStream reports up to which event a group has
 * finished all jobs, but not which of the later ones it has finished. So a group holds all its events after that one.
 *
 * @module
 */
import { hasPassed } from "../../../core/event/headers.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import { measureStoredEvent } from "../../store/event_table.ts";
import { formatExceededLimit, type FullQuota, GRACE_MS } from "../../store/retention/full_rules.ts";
import { exceedsLimits, type Rule } from "../../store/retention/rules.ts";
import { parseEventId } from "../event_id.ts";
import type { ConsumerInfo } from "../library.ts";
import { fetchStoredEvent } from "../message.ts";
import { type EventSummary, readSummaries } from "../stream/event_counts.ts";
import type { Stream } from "../stream/stream.ts";
import { coversSubject, topicToSubject } from "../subject.ts";
import { fetchGroupInfos, findBacklogStart, GroupConsumer, listConsumerSubjects } from "./group_consumer.ts";
import type { JobRecords } from "./job_records.ts";

/** A group, at the time when the holds were loaded. */
interface Group {
  readonly name: string;
  readonly info: ConsumerInfo;
  readonly matches: (topic: string) => boolean;
}

/** The holds of all groups at one time. They end only by finished jobs, so an old view keeps more events. */
export class GroupHolds {
  readonly #stream: Stream;
  readonly #records: JobRecords;
  readonly #groups: readonly Group[];
  #firstHeld: Promise<number> | undefined;
  #hasDueJobs: Promise<boolean> | undefined;

  private constructor(stream: Stream, records: JobRecords, groups: readonly Group[]) {
    this.#stream = stream;
    this.#records = records;
    this.#groups = groups;
  }

  /** @throws {Error} If the state of a group is not known, as while it has no leader. */
  static async load(stream: Stream, records: JobRecords): Promise<GroupHolds> {
    const groups = Array.from(await fetchGroupInfos(stream), ([name, info]) => {
      // A bus whose prefix begins with this one's has its jobs among the same events.
      const matchesSubjects = (topic: string) =>
        listConsumerSubjects(info).some((subject) => coversSubject(subject, topicToSubject(stream.prefix, topic)));
      return { name, info, matches: GroupConsumer.from(stream, info)?.matches ?? matchesSubjects };
    });
    return new GroupHolds(stream, records, groups);
  }

  /** Whether a group may not have finished an event. */
  has({ sequence, topic }: EventSummary): boolean {
    return this.#groups.some(({ info, matches }) => sequence > findLastFinished(info) && matches(topic));
  }

  /** Whether a group may not have finished some event up to a sequence. The event must be older than the holds. */
  async hasAnyUpTo(sequence: number): Promise<boolean> {
    return await (this.#firstHeld ??= this.#findFirstHeld()) <= sequence;
  }

  async #findFirstHeld(): Promise<number> {
    const queries = this.#groups.flatMap(({ info }) =>
      listConsumerSubjects(info).map((subject) => ({ seq: findLastFinished(info) + 1, next_by_subj: subject }))
    );
    const messages = await Promise.all(queries.map((query) => this.#stream.fetchMessage(query)));
    return Math.min(...messages.map((message) => message?.seq ?? Infinity));
  }

  /**
   * Whether a purge would disturb jobs whose events stay. After one, a consumer of NATS 2.9 forgets all its
   * unacknowledged jobs. In later releases, a retry that was waiting for a worker waits for the ack-wait again.
   */
  async forbidsPurge(): Promise<boolean> {
    if (!this.#stream.hasMinorVersion(10)) return this.#groups.length > 0;
    return await (this.#hasDueJobs ??= this.#findDueJobs());
  }

  async #findDueJobs(): Promise<boolean> {
    for (const { name, info } of this.#groups.filter(({ info }) => info.num_ack_pending > 0)) {
      const records = await this.#records.list(name);
      // A record can outlast its event.
      const pending = records.filter(({ id }) => parseEventId(id).sequence > info.ack_floor.stream_seq);
      if (pending.some(({ due, expires }) => hasPassed(due) && !hasPassed(expires))) return true;
    }
    return false;
  }

  /** Counts the jobs of some removed events as expired, in the groups that have not delivered them. */
  async countExpired(events: readonly EventSummary[]): Promise<void> {
    await Promise.all(this.#groups.map(({ name, info, matches }) => {
      const jobs = events.filter(({ sequence, topic }) => sequence > findBacklogStart(info) && matches(topic));
      return jobs.length > 0 && this.#records.addToCount(name, "expired", jobs.length);
    }));
  }

  /**
   * Finds a group whose unfinished jobs exceed the limits of a rule by themselves.
   *
   * @param isOfRule whether the rule applies to a topic
   * @param until the sequence of the last event to count
   */
  async findFullQuota(
    rule: Rule,
    isOfRule: (topic: string) => boolean,
    { until, signal }: { readonly until: number; readonly signal?: AbortSignal },
  ): Promise<FullQuota | undefined> {
    for (const group of this.#groups) {
      const held = { events: 0, size: 0, dead: 0 };
      for await (const { topic, size, isDead } of this.#readJobs(group, rule, until, signal)) {
        if (!isOfRule(topic)) continue;
        held.events++;
        held.size += size;
        if (isDead) held.dead++;
        if (!exceedsLimits(rule, held)) continue;
        const state = 2 * held.dead >= held.events ? "dead" : group.info.paused ? "paused" : "waiting";
        return { rule, topic: undefined, limit: formatExceededLimit(rule, held), hold: { group: group.name, state } };
      }
    }
  }

  /** Reads the jobs of a group, except for those that a worker may be about to finish. */
  async *#readJobs({ name, info, matches }: Group, { maxBytes }: Rule, until: number, signal: AbortSignal | undefined) {
    const stream = this.#stream;
    const graceStart = Date.now() - GRACE_MS;
    for (const { id, time, topic, state, expires } of info.num_ack_pending > 0 ? await this.#records.list(name) : []) {
      if (hasPassed(expires) || (state !== "dead" && parseEpochMs(time) > graceStart)) continue;
      const event = maxBytes === undefined ? undefined : await fetchStoredEvent(stream, {
        seq: parseEventId(id).sequence,
      });
      yield { topic, size: event === undefined ? 0 : measureStoredEvent(event), isDead: state === "dead" };
    }
    const backlog = { after: findBacklogStart(info), until };
    for await (const events of readSummaries(stream, listConsumerSubjects(info), backlog, signal)) {
      for (const { topic, size, storedAt, expires } of events) {
        if (Number(storedAt) / 1e6 > graceStart) return;
        if (matches(topic) && !hasPassed(expires)) yield { topic, size, isDead: false };
      }
    }
  }
}

/** Returns the sequence up to which a group has finished all jobs. */
function findLastFinished(info: ConsumerInfo): number {
  return info.num_ack_pending > 0 ? info.ack_floor.stream_seq : findBacklogStart(info);
}
