/**
 * One delivery of a job to a worker: keeps the job while the worker handles it, and passes the answer on to JetStream.
 *
 * JetStream redelivers a job if the group's ack-wait passes without an acknowledgement. So a worker that cannot reach
 * the server abandons the job before then, early enough to stop it.
 *
 * @module
 */
import { BusError } from "../../../errors/bus_error.ts";
import type { BusEvent } from "../../../event/event.ts";
import { timeAt } from "../../../time/clock.ts";
import type { JobAnswer, JobOwner } from "../../../work/job.ts";
import type { JobStatus, WorkOptions } from "../../../work/work.ts";
import type { GroupConsumer } from "./group_consumer.ts";
import { applyAnswer, type AttemptedJob, type JobRecord, type JobRecords } from "./job_records.ts";

/** Time after a reconnection until JetStream should answer, in milliseconds. */
const RETURN_MS = 10_000;

/** One group, as a worker or an operator uses it. */
export interface Workplace {
  /** The consumer that delivers the jobs. */
  readonly consumer: GroupConsumer;
  /** The records of the jobs with unsuccessful attempts. */
  readonly records: JobRecords;
}

/** A message from the consumer, and the state of its job. */
export interface Delivery {
  /** The event. */
  readonly event: BusEvent;
  /** Its number in the stream. */
  readonly sequence: number;
  /** The subject for the answer to the delivery. */
  readonly subject: string;
  /** Number of deliveries so far, with this one. */
  readonly deliveries: number;
  /** Until when no other worker can have the job, in milliseconds since 1970. */
  readonly expires: number;
  /** The last record of the job, if it has one. */
  readonly record: JobRecord | undefined;
}

/** The parts of a worker that its jobs need. */
export interface JobHolder {
  readonly options: WorkOptions;
  /** The jobs that it is handling. */
  readonly held: Set<DeliveredJob>;
}

/** A job that a worker has. It is a member of the worker's set until the worker does not have it any more. */
export class DeliveredJob implements JobOwner {
  readonly group: string;
  readonly attempt: number;
  readonly #lost = new AbortController();
  readonly signal = this.#lost.signal;
  /** When the worker received it, in milliseconds since 1970. */
  readonly #since = Date.now();
  readonly #delivery: Delivery;
  readonly #job: AttemptedJob;
  readonly #place: Workplace;
  readonly #worker: JobHolder;
  /** Until when no other worker can have it, in milliseconds since 1970. */
  #until: number;
  /** An answer is repeated at least until then, in milliseconds since 1970. */
  #patience = 0;
  #answering: Promise<void> | undefined;
  /** Whether it was negatively acknowledged. An extension would then replace the time until its next attempt. */
  #isBack = false;

  constructor(place: Workplace, delivery: Delivery, worker: JobHolder) {
    const { event: { id, time, topic }, deliveries, record } = delivery;
    this.#job = { id, time, topic, deliveries, failures: record?.failures ?? 0, reason: record?.reason };
    this.group = place.consumer.group;
    this.attempt = this.#job.failures + 1;
    this.#delivery = delivery;
    this.#place = place;
    this.#worker = worker;
    this.#until = delivery.expires;
  }

  /** The job as an operator sees it. */
  get status(): JobStatus {
    const { deliveries: _, ...job } = this.#job;
    return { ...job, state: "running", worker: this.#worker.options.worker, since: timeAt(this.#since) };
  }

  /** Whether the worker must have begun to stop it by a time, in milliseconds since 1970. */
  mustStopBy(time: number): boolean {
    return time + (this.#worker.options.graceMs ?? 0) >= this.#until;
  }

  async extend(): Promise<void> {
    if (this.signal.aborted || this.#isBack) throw this.#toLossError("extend");
    const { consumer } = this.#place;
    const now = Date.now();
    await consumer.answer(this.#delivery.subject, "+WPI");
    this.#until = now + consumer.ackWaitMs;
  }

  async answer(answer: JobAnswer): Promise<void> {
    // Accept "done" even if the job was lost: a late answer is better than having the event handled again.
    const isLateDone = answer.type === "done" && this.#answering === undefined;
    if (this.signal.aborted && !isLateDone) throw this.#toLossError("answer");
    this.#answering = answer.type === "done"
      ? this.#acknowledge()
      : this.putBack(applyAnswer(this.#job, answer, this.#worker.options));
    try {
      await this.#answering;
      this.#worker.held.delete(this);
    } catch (error) {
      this.#answering = undefined;
      throw error;
    }
  }

  /** Takes the job from the worker, because another one may have it. */
  lose(): void {
    this.#lost.abort();
    this.#worker.held.delete(this);
  }

  /**
   * Takes the job from the worker, and requeues it unless the worker is answering it. Resolves even if that fails.
   *
   * @param delayMs time until another worker may have it, in milliseconds
   */
  async giveBack(delayMs?: number): Promise<void> {
    const answering = this.#answering ?? this.answer({ type: "release", delayMs });
    this.lose();
    await answering.catch(() => {});
  }

  async #acknowledge(): Promise<void> {
    const { subject, sequence, record } = this.#delivery;
    const { consumer, records } = this.#place;
    // The record goes first. If the worker were killed between the two steps, it would show an open job permanently.
    const removeRecord = () => records.remove(this.group, sequence).then(() => true, () => false);
    const isRemoved = record === undefined || await removeRecord();
    await consumer.acknowledge(subject, { sequence, since: this.#since }, () => this.#isAnswerable());
    if (!isRemoved) await removeRecord();
  }

  /** Writes a record, then sends a negative acknowledgement that delays redelivery until the job is due. */
  async putBack(record: JobRecord): Promise<void> {
    const waitMs = record.due - (record.lease?.since ?? record.since);
    const { consumer, records } = this.#place;
    await Promise.all([records.write(this.group, record, this.#until), records.addUnhandled(this.group, 1)]);
    // The record is enough: without the message below, JetStream gives the job to a worker after the ack-wait. A late
    // message would take the job from that worker.
    if (this.#since <= consumer.stream.connection.upSince && await consumer.hasLostStream().catch(() => true)) return;
    if (Date.now() >= this.#until) return;
    this.#isBack = true;
    await consumer.answer(this.#delivery.subject, notNow(waitMs)).catch(() => {});
  }

  /** Whether the server may still confirm that the event is handled. This stays true while the server is unreachable. */
  #isAnswerable(): boolean {
    const now = Date.now();
    if (!this.#place.consumer.stream.connection.isUp) this.#patience = now + RETURN_MS;
    return now < Math.max(this.#until, this.#patience);
  }

  #toLossError(action: string): BusError {
    const job = `the job ${JSON.stringify(this.#job.id)} of the group ${this.group}`;
    return new BusError("conflict", `cannot ${action} ${job}: it is not this worker's any more`);
  }
}

/**
 * Formats a negative acknowledgement, which requests redelivery.
 *
 * @param delayMs time until a worker may have it again, in milliseconds
 */
export function notNow(delayMs: number): string {
  return delayMs > 0 ? `-NAK ${JSON.stringify({ delay: Math.round(delayMs * 1e6) })}` : "-NAK";
}
