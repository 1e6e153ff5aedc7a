/**
 * The events that the work groups of a stream hold against retention. JetStream reports up to which event a group has
 * finished all jobs, but not which of the later ones it has finished. So a group holds all its events after that one.
 *
 * A dead job stays unacknowledged, so that an operator can retry it. Once its event is beyond the limits, the job is
 * archived and terminated, and the group's ack floor moves on.
 *
 * @module
 */
import { hasPassed } from "../../../core/event/headers.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import { measureStoredEvent } from "../../store/event_table.ts";
import { formatExceededLimit, type FullQuota, GRACE_MS } from "../../store/retention/full_rules.ts";
import type { RunOptions } from "../../store/retention/pruning.ts";
import { exceedsLimits, type Rule } from "../../store/retention/rules.ts";
import { parseEventId } from "../event_id.ts";
import type { ConsumerInfo } from "../library.ts";
import { fetchStoredEvent } from "../message.ts";
import { type EventSummary, readSummaries } from "../stream/event_counts.ts";
import type { Stream } from "../stream/stream.ts";
import { coversSubject, topicToSubject } from "../subject.ts";
import {
  checkConsumerExists,
  fetchGroupInfos,
  findBacklogStart,
  GroupConsumer,
  listConsumerSubjects,
} from "./group_consumer.ts";
import { isDead, type JobRecord, type JobRecords } from "./job_records.ts";

/** A group, at the time when the holds were loaded. */
interface Group {
  readonly name: string;
  /** The consumer; `undefined` for the group of another bus in the same stream. */
  readonly consumer: GroupConsumer | undefined;
  info: ConsumerInfo;
  /** The records of the jobs after the ack floor, the oldest last, once they are needed. */
  pending?: JobRecord[];
  readonly matches: (topic: string) => boolean;
}

/** Options of {@linkcode GroupHolds.releaseDeadJobs}. */
interface ReleaseOptions extends Pick<RunOptions, "dryRun" | "signal"> {
  /** The sequence of the last event beyond the limits. Later jobs stay, so that they can be retried. */
  readonly until: number;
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

  /** @throws {Error} If the state of a group is not known, as while it has no leader or has lost its consumer. */
  static async load(stream: Stream, records: JobRecords): Promise<GroupHolds> {
    const recorded = await records.listGroups();
    const infos = await fetchGroupInfos(stream);
    for (const name of recorded) {
      if (!infos.has(name) && await records.readProgress(name) !== undefined) await checkConsumerExists(stream, name);
    }
    const groups = Array.from(infos, ([name, info]) => {
      // A bus whose prefix begins with this one's has its jobs among the same events.
      const matchesSubjects = (topic: string) =>
        listConsumerSubjects(info).some((subject) => coversSubject(subject, topicToSubject(stream.prefix, topic)));
      const consumer = GroupConsumer.from(stream, info);
      return { name, consumer, info, matches: consumer?.matches ?? matchesSubjects };
    });
    return new GroupHolds(stream, records, groups);
  }

  /** Returns the name of a group that may not have finished an event. */
  findHolder(event: EventSummary): string | undefined {
    return this.#groups.find((group) => holdsEvent(group, event))?.name;
  }

  /**
   * Archives the dead jobs that hold some events, up to the first event that another job holds.
   *
   * @returns the name of a group whose dead job could not be archived
   */
  async releaseDeadJobs(
    events: readonly EventSummary[],
    { until, dryRun, signal }: ReleaseOptions,
  ): Promise<string | undefined> {
    this.#firstHeld = undefined;
    for (const event of events) {
      while (this.findHolder(event) !== undefined) {
        signal?.throwIfAborted();
        const holders = this.#groups.filter((group) => holdsEvent(group, event));
        if (holders.some(({ info }) => event.sequence > findBacklogStart(info))) return;
        const jobs = await Promise.all(holders.map((group) => this.#findOldestRecord(group)));
        if (!jobs.every((job) => job && isDead(job) && parseEventId(job.id).sequence <= until)) return;
        for (const group of holders) {
          if (!await this.#releaseOldestJob(group, dryRun)) return group.name;
          group.pending?.pop();
        }
      }
    }
  }

  async #findOldestRecord(group: Group): Promise<JobRecord | undefined> {
    group.pending ??= (await this.#records.list(group.name))
      .sort((one, other) => parseEventId(other.id).sequence - parseEventId(one.id).sequence);
    const floor = findLastFinished(group.info);
    group.pending.length = 1 + group.pending.findLastIndex(({ id }) => parseEventId(id).sequence > floor);
    return group.pending.at(-1);
  }

  /** Archives and terminates the job of a group's oldest record. Returns whether it could. */
  async #releaseOldestJob(group: Group, dryRun: boolean | undefined): Promise<boolean> {
    const { name, consumer, info, pending = [] } = group;
    const job = pending.at(-1);
    if (consumer === undefined || job === undefined) return false;
    if (dryRun) {
      // This estimate assumes that running jobs will be done.
      const next = pending.at(-2);
      const floor = next === undefined ? info.delivered.stream_seq : parseEventId(next.id).sequence - 1;
      group.info = { ...info, ack_floor: { ...info.ack_floor, stream_seq: floor } };
      return true;
    }
    const { sequence } = parseEventId(job.id);
    // A process may have died after it archived the job.
    if (!job.archived && !hasPassed(job.expires) && !await this.#records.archive(name, sequence)) return false;
    await consumer.sendAckBySequence(info, sequence, "+TERM");
    group.info = await consumer.fetchInfo() ?? info;
    return true;
  }

  /** The names of this bus's groups. */
  get ownGroups(): string[] {
    return this.#groups.flatMap(({ consumer }) => consumer?.group ?? []);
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
   * @param until the sequence of the last event of the stream to count; with 0, only archived jobs count
   */
  async findFullQuota(
    rule: Rule,
    isOfRule: (topic: string) => boolean,
    { until, signal }: { readonly until: number; readonly signal?: AbortSignal },
  ): Promise<FullQuota | undefined> {
    for (const group of this.#groups) {
      const held = { events: 0, size: 0, dead: 0 };
      for await (const { topic, size, state } of this.#readJobs(group, rule, until, signal)) {
        if (!isOfRule(topic)) continue;
        held.events++;
        held.size += size;
        if (state === "dead") held.dead++;
        if (!exceedsLimits(rule, held)) continue;
        const mainState = 2 * held.dead >= held.events ? "dead" : group.info.paused ? "paused" : "waiting";
        return {
          rule,
          topic: undefined,
          limit: formatExceededLimit(rule, held),
          hold: { group: group.name, state: mainState },
        };
      }
    }
  }

  /** Reads the jobs of a group, except for those that a worker may be about to finish. */
  async *#readJobs({ name, info, matches }: Group, { maxBytes }: Rule, until: number, signal: AbortSignal | undefined) {
    const stream = this.#stream;
    const graceStart = Date.now() - GRACE_MS;
    for (const { id, time, topic, state, expires, archived } of await this.#records.list(name)) {
      const { sequence } = parseEventId(id);
      // An expired copy does not count, so it must not take room.
      if (archived !== undefined && hasPassed(expires)) await this.#records.removeWithCopy(name, sequence);
      if (hasPassed(expires) || (state !== "dead" && parseEpochMs(time) > graceStart)) continue;
      if (archived !== undefined) {
        yield { topic, size: archived.size, state };
      } else if (sequence > findLastFinished(info) && sequence <= until) {
        const event = maxBytes === undefined ? undefined : await fetchStoredEvent(stream, { seq: sequence });
        yield { topic, size: event === undefined ? 0 : measureStoredEvent(event), state };
      }
    }
    const backlog = { after: findBacklogStart(info), until };
    for await (const events of readSummaries(stream, listConsumerSubjects(info), backlog, signal)) {
      for (const { topic, size, storedAt, expires } of events) {
        if (Number(storedAt) / 1e6 > graceStart) return;
        if (matches(topic) && !hasPassed(expires)) yield { topic, size, state: "waiting" };
      }
    }
  }
}

function holdsEvent({ info, matches }: Group, { sequence, topic }: EventSummary): boolean {
  return sequence > findLastFinished(info) && matches(topic);
}

/** Returns the sequence up to which a group has finished all jobs. */
function findLastFinished(info: ConsumerInfo): number {
  return info.num_ack_pending > 0 ? info.ack_floor.stream_seq : findBacklogStart(info);
}
