/**
 * The records of the jobs with unsuccessful attempts: how often, why, and which are dead. JetStream counts
 * deliveries, but not whether they failed.
 *
 * The records of a bus are in a separate stream, with one message for each job. A group whose jobs succeed needs none.
 *
 * The record of a job under a lease describes the failure that its expiry would be, and JetStream delays the job
 * accordingly. So no process has to notice the expiry. Until then, the holder of the lease can replace the record.
 *
 * Before retention removes the event of a dead job, it archives the job: a second message then has the payload.
 *
 * @module
 */
import type { EventHeaders, RawEvent } from "../../../core/event/event.ts";
import type { JobAnswer } from "../../../core/work/job.ts";
import { computeNextAttemptDelay, formatFiniteJson, toExpiredLeaseOutcome } from "../../../core/work/rules.ts";
import type { OpenJobState, RawWorkOptions } from "../../../core/work/work.ts";
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { MAX_DELAY_MS } from "../../../platform/time/parse.ts";
import { measureStoredEvent } from "../../store/event_table.ts";
import { type EventIdParts, formatEventId, isEventId, parseEventId } from "../event_id.ts";
import { fetchStoredEvent } from "../message.ts";
import { StreamReplay } from "../stream/replay.ts";
import { compareAndSwapMessage, SideStream } from "../stream/side_stream.ts";
import type { Stream } from "../stream/stream.ts";

/**
 * A number that is kept for each group. JetStream counts all deliveries, and `unhandled` those that ended without the
 * job being done. The difference is the number of jobs that are done. `expired` counts the jobs that have ended so.
 * `discarded` is the number of discarded jobs minus that of all expired ones, since a job expires without a write.
 */
type CountName = "unhandled" | "expired" | "discarded";

/** The end of the subject of a group's lock. Its message is the time at which the lock expires, or 0. */
const LOCK_SUBJECT_SUFFIX = "lock.consumer";

/** The end of the subject of a group's progress. Its message is the id of the last event that the group has passed. */
const PROGRESS_SUBJECT_SUFFIX = "progress.passed";

/** Time after which a lock expires, and between two attempts to take it, in milliseconds. */
const LOCK_TIMEOUT_MS = 20_000;
const LOCK_RETRY_DELAY_MS = 20;

/** Maximum bytes of the records with their copies of payloads, unless the stream of the bus has a `max_bytes`. */
const MAX_ARCHIVE_BYTES = 256 * 1024 * 1024;

/** A job that workers have tried, or passed on. */
export interface JobRecord {
  /** Id of the job's event. */
  readonly id: string;
  /** Time of the job's event. */
  readonly time: string;
  /** Topic of the job's event. */
  readonly topic: string;
  /** When the job's event expires, in milliseconds since 1970. */
  readonly expires?: number;
  /** The job's state after the last attempt. */
  readonly state: Exclude<OpenJobState, "running">;
  /** Number of deliveries so far. Further ones without a record are attempts whose workers vanished. */
  readonly deliveries: number;
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** Why the last attempt has failed. */
  readonly reason?: string;
  /** When the record was made, in milliseconds since 1970. */
  readonly since: number;
  /** When a worker may have the job again, in milliseconds since 1970. */
  readonly due: number;
  /** The lease of the job. It may have expired. */
  readonly lease?: RecordedLease;
  /** How workers without the job's filter have passed it on since its last attempt: see `passed_jobs.ts`. */
  readonly passes?: { readonly rounds: number; readonly workers: readonly string[] };
  /** The headers and the stored bytes of the event, once the dead job is archived. No worker can have it again. */
  readonly archived?: { readonly headers?: EventHeaders; readonly size: number };
}

/** The lease in a record. Times are in milliseconds. */
export interface RecordedLease {
  readonly secret: string;
  readonly leaseMs: number;
  readonly since: number;
  readonly expires: number;
  /** The options of the worker that took the job. */
  readonly options: Pick<RawWorkOptions, "retries" | "backoffMs" | "graceMs" | "worker" | "address">;
  /** Why the attempt before this one has failed. */
  readonly lastReason?: string;
  /** Whether the holder of the lease has answered `done`. JetStream may not have the acknowledgement yet. */
  readonly isDone?: boolean;
}

/** A job at the start of an attempt. */
export type AttemptedJob = Pick<JobRecord, "id" | "time" | "topic" | "expires" | "deliveries" | "failures" | "reason">;

/** Returns the lease of a job, unless it has expired. */
export function findLease(record: JobRecord | undefined): RecordedLease | undefined {
  return record?.lease !== undefined && record.lease.expires > Date.now() ? record.lease : undefined;
}

/** Whether a job is dead. The record of a last attempt has that state already while its lease lasts. */
export function isDead(record: JobRecord): boolean {
  return record.state === "dead" && findLease(record) === undefined;
}

/** Returns the record of a job that waits for `delayMs`. Without a delay, the job is dead. */
export function toRecord(job: AttemptedJob, delayMs: number | undefined, since = Date.now()): JobRecord {
  const { id, time, topic, expires, deliveries, failures, reason } = job;
  const state = delayMs === undefined ? "dead" : failures > 0 || delayMs > 0 ? "retrying" : "waiting";
  // A dead job stays with the consumer, so that an operator can have it delivered again. A worker ends an expired one.
  const waitMs = delayMs === undefined ? MAX_DELAY_MS : Math.min(delayMs, Math.max(0, (expires ?? Infinity) - since));
  const due = since + Math.min(waitMs, MAX_DELAY_MS);
  return { id, time, topic, expires, state, deliveries, failures, reason: reason || undefined, since, due };
}

/** Returns the record of a job after an answer at the time `now`. */
export function applyAnswer(
  job: AttemptedJob,
  answer: Exclude<JobAnswer, { readonly type: "done" }>,
  options: RecordedLease["options"],
  now = Date.now(),
): JobRecord {
  if (answer.type === "lease") {
    const { secret, leaseMs } = answer;
    const { retries, backoffMs, graceMs, worker, address } = options;
    const leaseOptions = { retries, backoffMs, graceMs, worker, address };
    const lease = {
      secret,
      leaseMs,
      since: now,
      expires: now + leaseMs,
      options: leaseOptions,
      lastReason: job.reason,
    };
    return { ...applyAnswer(job, toExpiredLeaseOutcome(leaseMs), options, lease.expires), lease };
  }
  const afterAttempt = answer.type === "release" ? job : { ...job, failures: job.failures + 1, reason: answer.reason };
  return toRecord(afterAttempt, computeNextAttemptDelay(answer, afterAttempt.failures, options), now);
}

/** The records of all groups of a bus. */
export class JobRecords {
  readonly #busStream: Stream;
  readonly #sideStream: SideStream;
  /** The amounts that the server has yet to add, by the subjects of their counts. */
  readonly #pendingCounts = new Map<string, number>();
  readonly #countUpdates = new SingleFlight();

  constructor(stream: Stream) {
    this.#busStream = stream;
    this.#sideStream = new SideStream(stream, "work");
  }

  /**
   * Changes the record of a job, if it has one. If another process changes it meanwhile, this begins again.
   *
   * @param change returns the new record; `undefined` leaves the old one
   * @returns the record as `change` has last seen it, and as it is now
   */
  async update(
    group: string,
    sequence: number,
    change: (record: JobRecord) => JobRecord | undefined,
  ): Promise<{ readonly before?: JobRecord; readonly after?: JobRecord }> {
    const subject = this.#formatSubject(group, sequence);
    const records = await this.#sideStream.open(false);
    for (;;) {
      const event = records && await fetchStoredEvent(records.stream, { last_by_subj: subject });
      const before = event && this.#parseRecord(event);
      const after = before && change(before);
      if (records === undefined || event === undefined || after === undefined) return { before, after: before };
      const revision = parseEventId(event.id).sequence;
      const stored = await compareAndSwapMessage(records, { subject, revision }, formatFiniteJson(after));
      if (stored !== undefined) return { before, after };
    }
  }

  /**
   * Creates the stream of the records, before a job needs it. The limits of an account may not allow it, and a cluster
   * may not be able to create it once a node has failed.
   */
  async create(): Promise<void> {
    await this.#sideStream.open(true);
  }

  /**
   * Writes the record of a job, in place of the last one.
   *
   * @param deadline until when to retry finding the stream, in milliseconds since 1970
   */
  async write(group: string, record: JobRecord, deadline = 0): Promise<void> {
    const records = await this.#busStream.requestWithRetry(
      () => this.#sideStream.open(true),
      () => Date.now() < deadline,
    );
    const subject = this.#formatSubject(group, parseEventId(record.id).sequence);
    await records?.publisher.publish(subject, new TextEncoder().encode(formatFiniteJson(record)));
  }

  /**
   * Keeps a copy of a dead job's event with its record.
   *
   * @returns false if there is no room for the copy, or the job is not dead any more
   */
  async archive(group: string, sequence: number): Promise<boolean> {
    const event = await fetchStoredEvent(this.#busStream, { seq: sequence });
    if (event === undefined) return false;
    const archived = { headers: event.headers, size: measureStoredEvent(event) };
    const { max_bytes: maxBytes } = (await this.#busStream.fetchInfo()).config;
    const { stream, publisher } = await this.#sideStream.open(true);
    const { config, state } = await stream.fetchInfo();
    // If an operator has limited this stream, the copies must leave room for the records.
    const ownLimit = config.max_bytes > 0 ? config.max_bytes / 2 : Infinity;
    if (state.bytes + archived.size > Math.min(ownLimit, maxBytes > 0 ? maxBytes : MAX_ARCHIVE_BYTES)) return false;
    try {
      await publisher.publish(this.#formatSubject(group, `payload.${sequence}`), event.payload);
    } catch {
      // A server whose storage is full needs retention to go on with the other events.
      return false;
    }
    const markArchived = (record: JobRecord) => isDead(record) ? { ...record, lease: undefined, archived } : undefined;
    const { after } = await this.update(group, sequence, markArchived);
    if (after?.archived === undefined) await this.remove(group, `payload.${sequence}`);
    return after?.archived !== undefined;
  }

  /** Returns the payload of an archived job. */
  async readPayload(group: string, sequence: number): Promise<Uint8Array | undefined> {
    const records = await this.#sideStream.open(false);
    const subject = this.#formatSubject(group, `payload.${sequence}`);
    return (await records?.stream.fetchMessage({ last_by_subj: subject }))?.data;
  }

  /** Returns the size of all records, copies and counts. */
  async measure(): Promise<{ readonly messages: number; readonly bytes: number }> {
    const records = await this.#sideStream.open(false);
    return records === undefined ? { messages: 0, bytes: 0 } : (await records.stream.fetchInfo()).state;
  }

  /** Removes the record or the copy of a job, or all of a group. Returns whether there were any, or may have been. */
  async remove(group: string, job: number | `payload.${number}` | ">"): Promise<boolean> {
    const records = await this.#sideStream.open(false);
    return records !== undefined && (await records.stream.purge({ filter: this.#formatSubject(group, job) }) ?? true);
  }

  /** Removes the record of a job that may be archived. Returns whether there was one, or may have been. */
  async removeWithCopy(group: string, sequence: number): Promise<boolean> {
    await this.remove(group, `payload.${sequence}`);
    return await this.remove(group, sequence);
  }

  /** Returns the records of a group. */
  async list(group: string): Promise<JobRecord[]> {
    return (await this.#readEvents(group, false)).flatMap((event) => this.#parseRecord(event) ?? []);
  }

  /** Returns the sequences of the events that have records in a group. */
  async listSequences(group: string): Promise<ReadonlySet<number>> {
    return new Set((await this.#readEvents(group, true)).map(({ topic }) => Number(topic.slice(group.length + 1))));
  }

  /** Returns a count of a group. */
  async readCount(group: string, name: CountName): Promise<number> {
    const records = await this.#sideStream.open(false);
    return records === undefined
      ? 0
      : (await readCount(records.stream, this.#formatSubject(group, `count.${name}`))).count;
  }

  /** Adds to a count of a group. A wrong count hinders no worker, so after a failure, the next call adds this, too. */
  async addToCount(group: string, name: CountName, amount: number): Promise<void> {
    const subject = this.#formatSubject(group, `count.${name}`);
    const add = (count: number) => this.#pendingCounts.set(subject, (this.#pendingCounts.get(subject) ?? 0) + count);
    add(amount);
    await this.#countUpdates.runShared(subject, async () => {
      const records = await this.#sideStream.open(true);
      for (let added; records !== undefined && (added = this.#pendingCounts.get(subject));) {
        const last = await readCount(records.stream, subject);
        if (await compareAndSwapMessage(records, last, `${last.count + added}`) !== undefined) add(-added);
      }
    }).catch(() => {});
  }

  /** Records the last event that a group has passed. */
  async writeProgress(group: string, passed: EventIdParts): Promise<void> {
    const { publisher } = await this.#sideStream.open(true);
    const payload = new TextEncoder().encode(formatEventId(passed));
    await publisher.publish(this.#formatSubject(group, PROGRESS_SUBJECT_SUFFIX), payload);
  }

  /** Returns the sequence of the last event that a group has passed; `undefined` if it never ran on this stream. */
  async readProgress(group: string): Promise<number | undefined> {
    const records = await this.#sideStream.open(false);
    const subject = this.#formatSubject(group, PROGRESS_SUBJECT_SUFFIX);
    const id = (await records?.stream.fetchMessage({ last_by_subj: subject }))?.string() ?? "";
    const passed = isEventId(id) ? parseEventId(id) : undefined;
    return passed?.streamId === this.#busStream.id ? passed.sequence : undefined;
  }

  /** Returns the names of the groups that have a record of their progress, also on an earlier stream of the bus. */
  async listGroups(): Promise<string[]> {
    const records = await this.#sideStream.open(false);
    const topics = await records?.stream.listTopics([this.#formatSubject("*", PROGRESS_SUBJECT_SUFFIX)]) ?? [];
    return topics.map((topic) => topic.slice(0, topic.indexOf(".")));
  }

  /** Runs a task while no other process runs one for the same group. The lock of a process that dies expires. */
  async withLock<Result>(group: string, task: () => Promise<Result>): Promise<Result> {
    const records = await this.#sideStream.open(true);
    if (records === undefined) return await task();
    const subject = this.#formatSubject(group, LOCK_SUBJECT_SUFFIX);
    for (;; await sleep(LOCK_RETRY_DELAY_MS)) {
      const lock = await readCount(records.stream, subject);
      if (lock.count > Date.now()) continue;
      const revision = await compareAndSwapMessage(records, lock, `${Date.now() + LOCK_TIMEOUT_MS}`);
      if (revision === undefined) continue;
      try {
        return await task();
      } finally {
        await compareAndSwapMessage(records, { subject, revision }, "0").catch(() => {});
      }
    }
  }

  /** Closes the publisher of the records. */
  close(): void {
    this.#sideStream.close();
  }

  /** All other subjects have one more token than that of a record, so a search for the records does not find them. */
  #formatSubject(group: string, job: number | "*" | ">" | `${string}.${string}`): string {
    return `${this.#sideStream.prefix}.${group}.${job}`;
  }

  /** Reads the messages of a group. */
  async #readEvents(group: string, headersOnly: boolean): Promise<RawEvent[]> {
    const records = await this.#sideStream.open(false);
    if (records === undefined) return [];
    const replay = new StreamReplay(records.stream, [this.#formatSubject(group, "*")], "latest", { headersOnly });
    return (await Array.fromAsync(replay.readEvents())).flat();
  }

  /**
   * Reads a record. Returns `undefined` if it is for an earlier stream of the bus, which was replaced, or if another
   * program has written something else.
   */
  #parseRecord(event: RawEvent): JobRecord | undefined {
    return tryOrUndefined(() => {
      const record: JobRecord = JSON.parse(event.text());
      return parseEventId(record.id).streamId === this.#busStream.id ? record : undefined;
    });
  }
}

async function readCount(stream: Stream, subject: string) {
  const message = await stream.fetchMessage({ last_by_subj: subject });
  return { subject, revision: message?.seq ?? 0, count: Number(message?.string()) || 0 };
}
