/**
 * One delivery of a job to a worker: keeps the job while the worker handles it, and passes the answer on to JetStream.
 *
 * JetStream redelivers a job if the group's ack-wait passes without an acknowledgement. So a worker that cannot reach
 * the server abandons the job before then, early enough to stop it.
 *
 * @module
 */
import type { RawEvent } from "../../../core/event/event.ts";
import { findExpiry } from "../../../core/event/headers.ts";
import type { JobAnswer, JobOwner } from "../../../core/work/job.ts";
import type { JobStatus, RawWorkOptions } from "../../../core/work/work.ts";
import { type BusError, createPublicError } from "../../../platform/errors/bus_error.ts";
import { formatEpochMs } from "../../../platform/time/clock.ts";
import type { GroupConsumer } from "./group_consumer.ts";
import { applyAnswer, type AttemptedJob, type JobRecord, type JobRecords } from "./job_records.ts";

/** Time after a reconnection until JetStream should answer, in milliseconds. */
const RECONNECT_GRACE_MS = 10_000;

/** One group, as a worker or an operator uses it. */
export interface GroupContext {
  /** The consumer that delivers the jobs. */
  readonly consumer: GroupConsumer;
  /** The records of the jobs with unsuccessful attempts. */
  readonly records: JobRecords;
}

/** A message from the consumer, and the state of its job. */
export interface Delivery {
  /** The event. */
  readonly event: RawEvent;
  /** The event's sequence in the stream. */
  readonly sequence: number;
  /** The subject for the answer to the delivery. */
  readonly subject: string;
  /** Number of deliveries so far, with this one. */
  readonly deliveries: number;
  /** Until when no other worker can have the job, in milliseconds since 1970. */
  readonly ackDeadline: number;
  /** The last record of the job, if it has one. */
  readonly record: JobRecord | undefined;
}

/** Returns the job of a delivery. */
export function toAttemptedJob(
  { event, deliveries, record }: Pick<Delivery, "event" | "deliveries" | "record">,
): AttemptedJob {
  const { id, time, topic } = event;
  const { failures = 0, reason } = record ?? {};
  return { id, time, topic, expires: findExpiry(event), deliveries, failures, reason };
}

/** The parts of a worker that its jobs need. */
export interface WorkerState {
  readonly options: RawWorkOptions;
  /** The jobs that the worker is handling. */
  readonly activeJobs: Set<DeliveredJob>;
}

/** A job that a worker has. It is a member of the worker's set until the worker does not have it any more. */
export class DeliveredJob implements JobOwner {
  readonly group: string;
  readonly attempt: number;
  readonly isRedelivered: boolean;
  readonly #lossController = new AbortController();
  readonly signal = this.#lossController.signal;
  /** When the worker received the job, in milliseconds since 1970. */
  readonly #receivedAt = Date.now();
  readonly #delivery: Delivery;
  readonly #job: AttemptedJob;
  readonly #context: GroupContext;
  readonly #worker: WorkerState;
  /** Earliest time at which JetStream may redeliver the job, in milliseconds since 1970. */
  #ackDeadline: number;
  /** Time until which an unconfirmed ack is retried, even past the ack deadline, in milliseconds since 1970. */
  #retryDeadline = 0;
  #answering: Promise<void> | undefined;
  /** Whether the job was negatively acknowledged. Extending the ack deadline would then overwrite the retry delay. */
  #isRequeued = false;

  constructor(context: GroupContext, delivery: Delivery, worker: WorkerState) {
    this.#job = toAttemptedJob(delivery);
    this.group = context.consumer.group;
    this.attempt = this.#job.failures + 1;
    this.isRedelivered = delivery.deliveries > 1 || delivery.record !== undefined;
    this.#delivery = delivery;
    this.#context = context;
    this.#worker = worker;
    this.#ackDeadline = delivery.ackDeadline;
  }

  /** The job as an operator sees it. */
  get status(): JobStatus {
    const { deliveries: _, expires: _expires, ...job } = this.#job;
    return { ...job, state: "running", worker: this.#worker.options.worker, since: formatEpochMs(this.#receivedAt) };
  }

  /** Whether the worker must have begun to stop the job by a time, in milliseconds since 1970. */
  mustStopBy(time: number): boolean {
    return time + (this.#worker.options.graceMs ?? 0) >= this.#ackDeadline;
  }

  async extend(held?: boolean): Promise<void> {
    const { consumer } = this.#context;
    // JetStream knows no held jobs, and its pause stops only the deliveries.
    if (held === false && !this.signal.aborted && await consumer.isPaused()) await this.release();
    if (this.signal.aborted || this.#isRequeued) throw this.#toLossError("extend");
    if (held !== undefined) return;
    const now = Date.now();
    await consumer.sendAck(
      this.#delivery.subject,
      "+WPI",
      () => this.#worker.activeJobs.has(this) && !this.#isRequeued,
    );
    this.#ackDeadline = Math.max(this.#ackDeadline, now + consumer.ackWaitMs);
  }

  async answer(answer: JobAnswer): Promise<void> {
    // Accept "done" even if the job was lost: a late answer is better than having the event handled again.
    const isLateDone = answer.type === "done" && this.#answering === undefined;
    if (this.signal.aborted && !isLateDone) throw this.#toLossError("answer");
    this.#answering = answer.type === "done"
      ? this.#acknowledge()
      : this.requeue(applyAnswer(this.#job, answer, this.#worker.options));
    try {
      await this.#answering;
      this.#worker.activeJobs.delete(this);
    } catch (error) {
      this.#answering = undefined;
      throw error;
    }
  }

  /** Takes the job from the worker, because another one may have it. */
  markLost(): void {
    this.#lossController.abort();
    this.#worker.activeJobs.delete(this);
  }

  /**
   * Takes the job from the worker, and requeues it unless the worker is answering it. Resolves even if that fails.
   *
   * @param delayMs milliseconds until another worker may receive the job
   */
  async release(delayMs?: number): Promise<void> {
    const answering = this.#answering ?? this.answer({ type: "release", delayMs });
    this.markLost();
    await answering.catch(() => {});
  }

  async #acknowledge(): Promise<void> {
    const { subject, sequence, record } = this.#delivery;
    const { consumer, records } = this.#context;
    // Remove the record before acknowledging; otherwise a crash in between leaves the job listed forever.
    const removeRecord = () => records.remove(this.group, sequence).then(() => true, () => false);
    const isRemoved = record === undefined || await removeRecord();
    await consumer.acknowledge(subject, { sequence, since: this.#receivedAt }, () => this.#shouldRetryAck());
    if (!isRemoved) await removeRecord();
  }

  /** Writes a record, then sends a negative acknowledgement that delays redelivery until the job is due. */
  async requeue(record: JobRecord): Promise<void> {
    const waitMs = record.due - (record.lease?.since ?? record.since);
    const { consumer, records } = this.#context;
    await Promise.all([
      records.write(this.group, record, this.#ackDeadline),
      records.addToCount(this.group, "unhandled", 1),
    ]);
    // The record is enough: without the message below, JetStream gives the job to a worker after the ack-wait. A late
    // message would take the job from that worker.
    if (
      this.#receivedAt <= consumer.stream.connection.connectedAt && await consumer.hasLostStream().catch(() => true)
    ) return;
    if (Date.now() >= this.#ackDeadline) return;
    this.#isRequeued = true;
    await consumer.sendAck(this.#delivery.subject, formatNak(waitMs), () => Date.now() < this.#ackDeadline).catch(
      () => {},
    );
  }

  /**
   * Whether the server may still confirm that the event is handled. This stays true while the server is unreachable.
   */
  #shouldRetryAck(): boolean {
    const now = Date.now();
    if (!this.#context.consumer.stream.connection.isConnected) this.#retryDeadline = now + RECONNECT_GRACE_MS;
    return now < Math.max(this.#ackDeadline, this.#retryDeadline);
  }

  #toLossError(action: string): BusError {
    const job = `the job ${JSON.stringify(this.#job.id)} of the group ${this.group}`;
    return createPublicError("conflict", `cannot ${action} ${job}: this worker no longer holds the job`);
  }
}

/**
 * Formats a negative acknowledgement, which requests redelivery.
 *
 * @param delayMs milliseconds until a worker may receive the job again
 */
export function formatNak(delayMs: number): string {
  return delayMs > 0 ? `-NAK ${JSON.stringify({ delay: Math.round(delayMs * 1e6) })}` : "-NAK";
}
