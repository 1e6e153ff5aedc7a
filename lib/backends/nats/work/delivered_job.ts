/**
 * One delivery of a job to a worker: keeps the job while the worker handles it, and passes the answer on to JetStream.
 *
 * JetStream gives a job to another worker if it hears nothing for the group's ack-wait. So a worker that cannot reach
 * the server gives the job up before then, early enough to stop it.
 *
 * @module
 */
import type { BusEvent } from "../../../bus/event/event.ts";
import type { JobAnswer, JobOwner } from "../../../bus/job.ts";
import type { WorkOptions } from "../../../bus/work.ts";
import { lostJob } from "./errors.ts";
import type { GroupConsumer } from "./group_consumer.ts";
import { applyAnswer, type AttemptedJob, type JobRecord, type JobRecords, toRecord } from "./job_records.ts";

/** Time after a reconnection until JetStream should answer, in milliseconds. */
const RETURN_MS = 10_000;

/** One group, as a worker or an operator uses it. */
export interface Workplace {
  /** The consumer that delivers the jobs. */
  readonly group: GroupConsumer;
  /** The records of the jobs that workers have tried in vain. */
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
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** The last record of the job, if it has one. */
  readonly record: JobRecord | undefined;
}

/** A job that a worker has. */
export class DeliveredJob implements JobOwner {
  /** Since when the worker has it, in milliseconds since 1970. */
  readonly since = Date.now();
  readonly delivery: Delivery;
  readonly #place: Workplace;
  readonly #options: WorkOptions;
  readonly #onEnd: () => void;
  readonly #lost = new AbortController();
  /** Until when no other worker can have it, in milliseconds since 1970. */
  #until: number;
  /** An answer is repeated at least until then, in milliseconds since 1970. */
  #patience = 0;
  #answering: Promise<void> | undefined;
  /** Whether it was given back. An extension would then replace the time until its next attempt. */
  #isBack = false;

  /**
   * @param place the group
   * @param delivery the message
   * @param heard when the worker last ran its timer, in milliseconds since 1970. The server has sent the message after
   * that
   * @param options of the worker
   * @param onEnd is called when the worker does not have the job any more
   */
  constructor(
    place: Workplace,
    delivery: Delivery,
    heard: number,
    options: WorkOptions,
    onEnd: (job: DeliveredJob) => void,
  ) {
    this.delivery = delivery;
    this.#place = place;
    this.#options = options;
    this.#onEnd = () => onEnd(this);
    this.#until = heard + place.group.ackWaitMs;
  }

  get group(): string {
    return this.#place.group.group;
  }

  get attempt(): number {
    return this.delivery.failures + 1;
  }

  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** Whether the worker must have begun to stop it by a time, in milliseconds since 1970. */
  mustStopBy(time: number): boolean {
    return time + (this.#options.graceMs ?? 0) >= this.#until;
  }

  async extend(): Promise<void> {
    if (this.signal.aborted || this.#isBack) throw lostJob("extend", this.group, this.delivery.event.id);
    const now = Date.now();
    await this.#send("+WPI");
    this.#until = now + this.#place.group.ackWaitMs;
  }

  answer(answer: JobAnswer): Promise<void> {
    // Accept "done" even if the job was lost: a late answer is better than having the event handled again.
    if (this.signal.aborted && (answer.type !== "done" || this.#answering !== undefined)) {
      return Promise.reject(lostJob("answer", this.group, this.delivery.event.id));
    }
    const answered = this.#answer(answer);
    this.#answering = answered.then(this.#onEnd, () => {
      this.#answering = undefined;
    });
    return answered;
  }

  /** Records that the job is dead, without a further attempt. */
  async bury(reason: string | undefined): Promise<void> {
    await this.#putBack(toRecord({ ...this.#job, reason }, undefined));
  }

  /** Takes the job from the worker, because another one may have it. */
  lose(): void {
    this.#lost.abort();
    this.#onEnd();
  }

  /**
   * Takes the job from the worker, and gives it back unless the worker is answering it. Resolves even if that fails.
   *
   * @param delayMs time until another worker may have it, in milliseconds
   */
  async giveBack(delayMs?: number): Promise<void> {
    const answering = this.#answering ??= this.#answer({ type: "release", delayMs }).then(this.#onEnd, this.#onEnd);
    this.#lost.abort();
    await answering;
  }

  get #job(): AttemptedJob {
    const { event: { id, time, topic }, deliveries, failures, record } = this.delivery;
    return { id, time, topic, deliveries, failures, reason: record?.reason };
  }

  #answer(answer: JobAnswer): Promise<void> {
    return answer.type === "done" ? this.#acknowledge() : this.#putBack(applyAnswer(this.#job, answer, this.#options));
  }

  async #acknowledge(): Promise<void> {
    const { subject, sequence, record } = this.delivery;
    const { group, records } = this.#place;
    // The record goes first. If the worker were killed between the two steps, it would show an open job for good.
    const removeRecord = () => records.remove(this.group, sequence).then(() => true, () => false);
    const isRemoved = record === undefined || await removeRecord();
    await group.acknowledge(subject, { sequence, since: this.since }, () => this.#isAnswerable());
    if (!isRemoved) await removeRecord();
  }

  /** Writes the record, then gives the job back until it is due. */
  async #putBack(record: JobRecord): Promise<void> {
    const waitMs = record.due - (record.lease?.since ?? record.since);
    const { group, records } = this.#place;
    await Promise.all([records.write(this.group, record), records.unhandled(this.group).add(1)]);
    // The record is enough: without the message below, JetStream gives the job to a worker after the ack-wait. A late
    // message would take the job from that worker.
    if (this.since <= group.stream.connection.upSince && await group.hasLostStream().catch(() => true)) return;
    if (Date.now() >= this.#until) return;
    this.#isBack = true;
    await this.#send(notNow(waitMs)).catch(() => {});
  }

  /** Whether the server may still confirm that the event is handled. This stays true while the server is away. */
  #isAnswerable(): boolean {
    const now = Date.now();
    if (!this.#place.group.stream.connection.isUp) this.#patience = now + RETURN_MS;
    return now < Math.max(this.#until, this.#patience);
  }

  #send(text: string): Promise<void> {
    return this.#place.group.answer(this.delivery.subject, text);
  }
}

/**
 * Returns JetStream's answer for a job that has not been handled.
 *
 * @param delayMs time until a worker may have it again, in milliseconds
 */
export function notNow(delayMs: number): string {
  return delayMs > 0 ? `-NAK ${JSON.stringify({ delay: Math.round(delayMs * 1e6) })}` : "-NAK";
}
