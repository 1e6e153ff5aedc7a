/**
 * The records of the jobs that workers have tried in vain: how often, why, and which are dead. JetStream counts
 * deliveries, but not whether they failed.
 *
 * The records of a bus are in a separate stream, with one message for each job. A group whose jobs succeed needs none.
 *
 * The record of a job under a lease describes the failure that its expiry would be, and JetStream delays the job
 * accordingly. So no process has to notice the expiry. Until then, the holder of the lease can replace the record.
 *
 * @module
 */
import type { BusEvent } from "../../../bus/event/event.ts";
import type { JobAnswer } from "../../../bus/job.ts";
import type { OpenJobState, WorkOptions } from "../../../bus/work.ts";
import { findDelay, formatFiniteJson, toExpiry, VANISHED } from "../../../work/outcomes.ts";
import { parseEventId } from "../event_id.ts";
import { asHeaders } from "../headers.ts";
import { storedEvent, type StreamMessage } from "../message.ts";
import { StreamReplay } from "../stream/replay.ts";
import { SideStream } from "../stream/side_stream.ts";
import type { Stream } from "../stream/stream.ts";
import { NEVER_MS } from "./group_consumer.ts";

/** A job that workers have tried. */
export interface JobRecord {
  /** Id of its event. */
  readonly id: string;
  /** Time of its event. */
  readonly time: string;
  /** Topic of its event. */
  readonly topic: string;
  /** Its state once the last attempt had ended. */
  readonly state: Exclude<OpenJobState, "running">;
  /** Number of deliveries so far. Further ones without a record are attempts whose workers vanished. */
  readonly deliveries: number;
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** Why the last one has failed. */
  readonly reason?: string;
  /** When the record was made, in milliseconds since 1970. */
  readonly since: number;
  /** When a worker may have the job again, in milliseconds since 1970. */
  readonly due: number;
  /** The lease of the job. It may have expired. */
  readonly lease?: RecordedLease;
}

/** The lease in a record. Times are in milliseconds. */
export interface RecordedLease {
  readonly secret: string;
  readonly leaseMs: number;
  readonly since: number;
  readonly expires: number;
  /** The options of the worker that took the job. */
  readonly options: Pick<WorkOptions, "retries" | "backoffMs" | "graceMs" | "worker">;
  /** Why the attempt before this one has failed. */
  readonly lastReason?: string;
}

/** A job at the start of an attempt. */
export type AttemptedJob = Pick<JobRecord, "id" | "time" | "topic" | "deliveries" | "failures" | "reason">;

/** Returns the lease of a job, unless it has expired. */
export function findLease(record: JobRecord | undefined): RecordedLease | undefined {
  return record?.lease !== undefined && record.lease.expires > Date.now() ? record.lease : undefined;
}

/** Returns the record of a job that waits for `delayMs`. Without a delay, the job is dead. */
export function toRecord(job: AttemptedJob, delayMs: number | undefined, since = Date.now()): JobRecord {
  const { id, time, topic, deliveries, failures, reason } = job;
  const state = delayMs === undefined ? "dead" : failures > 0 || delayMs > 0 ? "retrying" : "waiting";
  // A dead job stays with the consumer, so that an operator can have it delivered again.
  const due = since + Math.min(delayMs ?? NEVER_MS, NEVER_MS);
  return { id, time, topic, state, deliveries, failures, reason: reason || undefined, since, due };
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
    const { retries, backoffMs, graceMs, worker } = options;
    const kept = { retries, backoffMs, graceMs, worker };
    const lease = { secret, leaseMs, since: now, expires: now + leaseMs, options: kept, lastReason: job.reason };
    return { ...applyAnswer(job, toExpiry(leaseMs), options, lease.expires), lease };
  }
  const ended = answer.type === "release" ? job : { ...job, failures: job.failures + 1, reason: answer.reason };
  return toRecord(ended, findDelay(answer, ended.failures, options), now);
}

/** The records of all groups of a bus. */
export class JobRecords {
  readonly #bus: Stream;
  readonly #side: SideStream;
  readonly #counts = new Map<string, UnhandledCount>();

  /** @param stream the stream of the bus */
  constructor(stream: Stream) {
    this.#bus = stream;
    this.#side = new SideStream(stream, "work");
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
    const subject = this.#subject(group, sequence);
    const records = await this.#side.open(false);
    for (;;) {
      const event = records && await storedEvent(records.stream, { last_by_subj: subject });
      const before = event && this.#recordIn(event);
      const after = before && change(before);
      if (records === undefined || event === undefined || after === undefined) return { before, after: before };
      const revision = parseEventId(event.id).sequence;
      if (await replaceMessage(records.stream, subject, revision, formatFiniteJson(after))) return { before, after };
    }
  }

  /** Writes the record of a job, in place of the last one. */
  async write(group: string, record: JobRecord): Promise<void> {
    const records = await this.#side.open(true);
    const subject = this.#subject(group, parseEventId(record.id).sequence);
    await records?.publisher.publish(subject, new TextEncoder().encode(formatFiniteJson(record)));
  }

  /**
   * Records attempts whose workers have not answered.
   *
   * @param group name of the group
   * @param message the next delivery of the job
   * @param failures number of attempts that have failed, including these
   * @param vanished number of attempts without an answer
   */
  async writeVanished(
    group: string,
    { event: { id, time, topic }, deliveries }: StreamMessage,
    failures: number,
    vanished: number,
  ): Promise<JobRecord> {
    const record = toRecord({ id, time, topic, deliveries: deliveries - 1, failures, reason: VANISHED }, 0);
    await Promise.all([this.write(group, record), this.unhandled(group).add(vanished)]);
    return record;
  }

  /** Removes the record of a job, or all records of a group. */
  async remove(group: string, job: number | ">"): Promise<void> {
    const records = await this.#side.open(false);
    await records?.stream.manager.streams.purge(records.stream.name, { filter: this.#subject(group, job) });
  }

  /** Returns the records of a group by the sequences of their events, the oldest event first. */
  async list(group: string): Promise<ReadonlyMap<number, JobRecord>> {
    const found: [number, JobRecord][] = [];
    for await (const event of this.#events(group, false)) {
      const record = this.#recordIn(event);
      if (record !== undefined) found.push([parseEventId(record.id).sequence, record]);
    }
    return new Map(found.sort(([one], [other]) => one - other));
  }

  /** Returns the sequences of the events that have records in a group. */
  async sequences(group: string): Promise<ReadonlySet<number>> {
    const found = new Set<number>();
    for await (const { topic } of this.#events(group, true)) {
      found.add(Number(topic.slice(group.length + 1)));
    }
    return found;
  }

  /** Returns the count of a group's deliveries that ended without the job being done. */
  unhandled(group: string): UnhandledCount {
    const known = this.#counts.get(group);
    if (known !== undefined) return known;
    // This subject has one more part than those of the records, so a search for the records does not find it.
    const subject = `${this.#side.prefix}.${group}.count.unhandled`;
    const count = new UnhandledCount(async (create) => (await this.#side.open(create))?.stream, subject);
    this.#counts.set(group, count);
    return count;
  }

  /** Releases what the records hold. */
  close(): void {
    this.#side.close();
  }

  #subject(group: string, job: number | "*" | ">"): string {
    return `${this.#side.prefix}.${group}.${job}`;
  }

  /** Reads the messages of a group. */
  async *#events(group: string, headersOnly: boolean): AsyncGenerator<BusEvent> {
    const records = await this.#side.open(false);
    if (records === undefined) return;
    const replay = new StreamReplay(records.stream, [this.#subject(group, "*")], "latest", { headersOnly });
    for await (const events of replay.events()) yield* events;
  }

  /**
   * Reads a record. Returns `undefined` if it is for an earlier stream of the bus, which was replaced, or if another
   * program has written something else.
   */
  #recordIn(event: BusEvent): JobRecord | undefined {
    try {
      const record: JobRecord = event.json();
      return parseEventId(record.id).streamId === this.#bus.id ? record : undefined;
    } catch {
      return undefined;
    }
  }
}

/** JetStream's error codes for a subject that another worker has written to meanwhile. */
const CHANGED = [10_071, 10_164];
/** Maximum time for an answer, in milliseconds. */
const TIMEOUT_MS = 5000;

/** Stores a message, if the last one of its subject still has the sequence `revision`. Returns whether it has. */
async function replaceMessage(stream: Stream, subject: string, revision: number, text: string): Promise<boolean> {
  const condition = `NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: ${revision}\r\n\r\n`;
  const answer = await stream.connection.nats.request(subject, text, {
    timeout: TIMEOUT_MS,
    headers: asHeaders(new TextEncoder().encode(condition)),
  });
  const { error }: { readonly error?: { readonly err_code: number; readonly description: string } } = answer.json();
  if (error !== undefined && !CHANGED.includes(error.err_code)) throw new Error(error.description);
  return error === undefined;
}

/**
 * Counts the deliveries of a work group that ended without the job being done. JetStream counts all deliveries. The
 * difference is the number of jobs that are done.
 */
class UnhandledCount {
  readonly #open: (create: boolean) => Promise<Stream | undefined>;
  readonly #subject: string;
  #waiting = 0;
  #storing: Promise<void> | undefined;

  /**
   * @param open opens the stream that holds the count
   * @param subject its subject
   */
  constructor(open: (create: boolean) => Promise<Stream | undefined>, subject: string) {
    this.#open = open;
    this.#subject = subject;
  }

  /**
   * Adds to the count. Resolves when the server has it. A failure does not matter, since a wrong count hinders no
   * worker.
   */
  async add(deliveries: number): Promise<void> {
    this.#waiting += deliveries;
    // The next message has all deliveries that are added until then.
    await (this.#storing ??= this.#store());
  }

  /** Returns the count. */
  async read(): Promise<number> {
    const stream = await this.#open(false);
    return stream === undefined ? 0 : (await this.#last(stream)).count;
  }

  async #store(): Promise<void> {
    try {
      const stream = await this.#open(true);
      while (stream !== undefined && this.#waiting !== 0) await this.#storeWaiting(stream);
    } catch {
      // The next message includes these deliveries.
    } finally {
      this.#storing = undefined;
    }
  }

  /** Adds the waiting deliveries to the server's count, unless another worker has changed the count meanwhile. */
  async #storeWaiting(stream: Stream): Promise<void> {
    const added = this.#waiting;
    const { sequence, count } = await this.#last(stream);
    if (await replaceMessage(stream, this.#subject, sequence, `${count + added}`)) this.#waiting -= added;
  }

  async #last({ manager, name }: Stream): Promise<{ readonly sequence: number; readonly count: number }> {
    const message = await manager.streams.getMessage(name, { last_by_subj: this.#subject });
    return message === null
      ? { sequence: 0, count: 0 }
      : { sequence: message.seq, count: Number(message.string()) || 0 };
  }
}
