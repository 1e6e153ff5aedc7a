/**
 * A worker of a group on NATS. It asks the server for as many jobs as its caller waits for, and keeps them until they
 * are answered.
 *
 * @module
 */
import { BusError } from "../../../bus/errors.ts";
import { withinLimit } from "../../../bus/event/payload.ts";
import type { Timer } from "../../../bus/event/time.ts";
import { Job } from "../../../bus/job.ts";
import { warn } from "../../../bus/subscription/subscription.ts";
import { delayAfterFailure, type WorkOptions } from "../../../bus/work.ts";
import { waitAtMost } from "../../../internal/async/timers.ts";
import { VANISHED } from "../../../work/outcomes.ts";
import { LEAVE_MS, WorkerJobs } from "../../../work/worker_jobs.ts";
import type { Msg, Subscription } from "../library.ts";
import { readMessage, type StreamMessage } from "../message.ts";
import type { ConnectionListener } from "../server_connection.ts";
import { DeliveredJob, type Delivery, notNow, type Workplace } from "./delivered_job.ts";
import { GroupConsumer } from "./group_consumer.ts";
import { findLease, type JobRecord } from "./job_records.ts";
import { reportWorker } from "./worker_reports.ts";

/** Number of times that a worker renews its jobs within the group's ack-wait, less its time to stop. */
const RENEWALS = 6;
/** Time until a worker asks again after the server has refused its request, in milliseconds. */
const RETRY_MS = 250;

/** One worker. */
export class NatsWorker implements ConnectionListener, RequestListener {
  /** Its jobs, for its caller. */
  readonly jobs: WorkerJobs;
  readonly #options: WorkOptions;
  readonly #onEnd: () => void;
  #place: Workplace | undefined;
  readonly #held = new Set<DeliveredJob>();
  readonly #requests = new Set<JobRequest>();
  /** Jobs whose records are being read. */
  readonly #reading = new Set<Promise<void>>();
  /** Sequences of the jobs that had records when the connection began. */
  #recorded: ReadonlySet<number> = new Set();
  #isAsking = false;
  /** Stands for the latest search for the group. The worker asks for no jobs during a search. */
  #search: symbol | undefined;
  #hasLeft = false;
  #timer: Timer | undefined;
  #retry: Timer | undefined;
  /** When the worker last ran its timer, in milliseconds since 1970. */
  #heard = Date.now();
  #unreport: (() => void) | undefined;

  /**
   * Begins.
   *
   * @param open finds the group, or creates it
   * @param options options of the worker
   * @param onEnd is called when the worker has left
   */
  constructor(open: () => Promise<Workplace>, options: WorkOptions, onEnd: () => void) {
    this.#options = { worker: `process ${Deno.pid}`, ...options };
    this.#onEnd = onEnd;
    this.jobs = new WorkerJobs({
      // A signal may cancel the worker before this constructor returns.
      joined: Promise.resolve().then(() => this.#join(open)),
      wanted: () => this.#ask(),
      leave: () => this.#leave(),
    }, options.signal);
  }

  down(): void {
    this.#dropRequests();
    if (this.#place === undefined) return;
    const { stream, group } = this.#place.group;
    warn({ message: `${stream.connection.address} is away; a worker of the group ${group} waits for it` });
  }

  up(): void {
    this.#resume();
  }

  lost(error: BusError): void {
    this.jobs.fail(error);
  }

  async #join(open: () => Promise<Workplace>): Promise<void> {
    if (this.#hasLeft) return;
    const place = await open();
    if (this.#hasLeft) return;
    this.#recorded = await place.records.sequences(place.group.group);
    if (this.#hasLeft) return;
    place.group.stream.connection.add(this);
    this.#unreport = reportWorker(place.group, this.#options.worker ?? "", () => this.#held);
    this.#useGroup(place);
    this.#ask();
  }

  #useGroup(place: Workplace): void {
    this.#place = place;
    this.#heard = Date.now();
    const renewalMs = (place.group.ackWaitMs - (this.#options.graceMs ?? 0)) / RENEWALS;
    clearInterval(this.#timer);
    this.#timer = setInterval(() => this.#renewJobs(renewalMs), renewalMs);
  }

  async #leave(): Promise<void> {
    this.#hasLeft = true;
    clearInterval(this.#timer);
    clearTimeout(this.#retry);
    const connection = this.#place?.group.stream.connection;
    connection?.delete(this);
    this.#unreport?.();
    // Do not wait for longer: the server also notices by itself that the worker has left.
    if (connection?.isUp) await waitAtMost(LEAVE_MS, this.#giveBack());
    for (const job of this.#held) job.lose();
    this.#dropRequests();
    this.#onEnd();
  }

  /** Gives back all jobs, also those that are on their way. */
  async #giveBack(): Promise<void> {
    const giveBackHeld = () => Promise.all(Array.from(this.#held, (job) => job.giveBack(this.#options.graceMs)));
    await Promise.all([giveBackHeld(), ...Array.from(this.#requests, (request) => request.cancel())]);
    await Promise.all(this.#reading);
    await giveBackHeld();
  }

  // Requests.

  /** Asks for as many jobs as the caller waits for, once its present calls have been made. */
  #ask(): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    queueMicrotask(() => {
      this.#isAsking = false;
      const place = this.#place;
      if (place === undefined || this.#hasLeft || !place.group.stream.connection.isUp) return;
      if (this.#search !== undefined) return;
      let count = this.jobs.wanted - this.#reading.size;
      for (const { rest } of this.#requests) count -= rest;
      if (count > 0) this.#requests.add(new JobRequest(place.group, count, this));
    });
  }

  ended(request: JobRequest, isOrdinary: boolean): void {
    this.#requests.delete(request);
    if (isOrdinary) this.#ask();
    else if (!this.#hasLeft) {
      clearTimeout(this.#retry);
      this.#retry = setTimeout(() => this.#resume(), RETRY_MS);
    }
  }

  #dropRequests(): void {
    for (const request of this.#requests) request.drop();
    this.#requests.clear();
  }

  /** Finds the group again, then asks for jobs. */
  async #resume(): Promise<void> {
    if (this.#place === undefined || this.#hasLeft) return;
    const { group, records } = this.#place;
    const { stream } = group;
    const search = this.#search = Symbol();
    const isWanted = () => !this.#hasLeft && stream.connection.isUp && this.#search === search;
    try {
      if (await stream.insist(() => group.hasLostStream(), isWanted)) await this.#beginAgain(this.#place, isWanted);
      else if (await stream.insist(() => group.info(), isWanted) === undefined) {
        throw new BusError(`the work group ${group.group} was deleted`);
      }
      // A server that was killed may have forgotten the last deliveries. It then counts them from the beginning.
      this.#recorded = await stream.insist(() => records.sequences(group.group), isWanted);
      if (!isWanted()) return;
      this.#search = undefined;
      this.#ask();
    } catch (error) {
      if (isWanted()) this.jobs.fail(error);
    }
  }

  /** Creates the group at the start of a new stream, because the server has lost the old one. */
  async #beginAgain(
    { group: { stream, group: name, filters }, records }: Workplace,
    isWanted: () => boolean,
  ): Promise<void> {
    if (!isWanted()) return;
    this.#dropRequests();
    for (const job of this.#held) job.lose();
    for (let polls = 0; !await stream.insist(() => stream.reopen(), isWanted); polls++) {
      if (polls === 0) {
        warn({ message: `the stream ${JSON.stringify(stream.name)} is gone; the group ${name} waits for it` });
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      if (!isWanted()) return;
    }
    const options = { ...this.#options, from: "start" } as const;
    const group = await stream.insist(() => GroupConsumer.join(stream, name, filters, options), isWanted);
    if (isWanted()) this.#useGroup({ group, records });
  }

  /** Tells the server that the worker still handles its jobs, and finds out which ones it has lost. */
  #renewJobs(renewalMs: number): void {
    const now = Date.now();
    // The process was stopped for long. What is on its way may be another worker's by now.
    if (now - this.#heard > renewalMs * RENEWALS / 2) this.#dropRequests();
    this.#heard = now;
    for (const job of this.#held) {
      if (job.mustStopBy(now + renewalMs)) job.lose();
      else job.extend().catch(() => {});
    }
    const lost = [...this.#requests].filter((request) => request.isLost);
    for (const request of lost) {
      request.drop();
      this.#requests.delete(request);
    }
    if (lost.length > 0) this.#resume();
    else this.#ask();
  }

  // Jobs.

  receive(message: Msg): void {
    const place = this.#place;
    if (place === undefined || message.reply === undefined) return;
    const read = readMessage(place.group.stream, message);
    if (read === undefined) return;
    if (!place.group.matches(read.event.topic)) {
      // A subject cannot express each filter.
      message.respond("+ACK");
      place.records.unhandled(place.group.group).add(1);
      this.#ask();
    } else if (read.deliveries === 1 && !this.#recorded.has(read.sequence)) {
      this.#deliver(place, { ...read, subject: message.reply, failures: 0, record: undefined });
    } else {
      const reading = this.#readRecord(place, read, message.reply).catch((error) => this.jobs.fail(error)).finally(
        () => {
          this.#reading.delete(reading);
          this.#ask();
        },
      );
      this.#reading.add(reading);
    }
  }

  /** Delivers a job that was delivered before, unless it is leased or dead. */
  async #readRecord(place: Workplace, read: StreamMessage, subject: string): Promise<void> {
    const { group, records } = place;
    // Removing an expired lease keeps its holder from answering at the same moment.
    const checkLease = (record: JobRecord) => {
      if (findLease(record) !== undefined) return { ...record, deliveries: read.deliveries };
      return record.lease && { ...record, lease: undefined };
    };
    const update = () => records.update(group.group, read.sequence, checkLease);
    const { after: last } = await group.stream.insist(update, () => !this.#hasLeft);
    if (last?.lease !== undefined) {
      // The lease was extended, or the server has forgotten the delay. If this message is lost, the job comes again.
      await group.answer(subject, notNow(last.due - Date.now())).catch(() => {});
      return await records.unhandled(group.group).add(1);
    }
    if (last?.state === "dead") {
      // Its last worker or the server has stopped before the job could be put aside.
      return await this.#newJob(place, { ...read, subject, failures: last.failures, record: last }).bury(last.reason);
    }
    const vanished = Math.max(0, read.deliveries - 1 - (last?.deliveries ?? 0));
    // JetStream does not tell which worker has vanished. A hub assumes that it was a hub, which no job can kill.
    const failed = this.#options.proxy ? 0 : vanished;
    const failures = (last?.failures ?? 0) + failed;
    const record = vanished === 0 ? last : await records.writeVanished(group.group, read, failures, vanished);
    const delivery: Delivery = { ...read, subject, failures, record };
    if (failed > 0 && delayAfterFailure(failures, this.#options) === undefined) {
      await this.#newJob(place, delivery).bury(VANISHED);
    } else this.#deliver(place, delivery);
  }

  #deliver(place: Workplace, delivery: Delivery): void {
    const job = this.#newJob(place, delivery);
    // The message has waited for this process for too long.
    if (job.mustStopBy(Date.now())) return;
    const event = withinLimit(place.group.stream.connection.address, delivery.event);
    this.#held.add(job);
    if (this.#hasLeft) job.giveBack();
    // Another attempt would fail, too.
    else if (event instanceof Error) {
      job.answer({ type: "fail", reason: event.message }).catch((error) => this.jobs.fail(error));
    } else this.jobs.deliver(new Job(event, job));
  }

  #newJob(place: Workplace, delivery: Delivery): DeliveredJob {
    return new DeliveredJob(place, delivery, this.#heard, this.#options, (job) => this.#held.delete(job));
  }
}

/** Time until the server ends a request, in milliseconds. The worker then sends another one. */
const EXPIRES_MS = 60_000;
/** Time between two signs of the server while there are no jobs, in milliseconds. */
const HEARTBEAT_MS = 5000;

/** Callbacks of a {@linkcode JobRequest}. */
export interface RequestListener {
  /** A job has come. */
  receive(message: Msg): void;
  /**
   * The request has ended.
   *
   * @param isOrdinary whether it has all its jobs or has expired, so that another request makes sense at once
   */
  ended(request: JobRequest, isOrdinary: boolean): void;
}

/**
 * A request for jobs: the server sends as many as a worker has asked for, as soon as there are some.
 */
class JobRequest {
  readonly #inbox: Subscription;
  #rest: number;
  #heard = Date.now();

  /**
   * Sends the request.
   *
   * @param group the consumer
   * @param count maximum number of jobs
   * @param listener receives the jobs
   */
  constructor({ stream, name }: GroupConsumer, count: number, listener: RequestListener) {
    const { connection: { nats }, manager } = stream;
    this.#rest = count;
    const inbox = `_INBOX.${crypto.randomUUID()}`;
    this.#inbox = nats.subscribe(inbox, {
      callback: (error, message) => {
        if (error !== null) return this.#end(listener, false);
        this.#heard = Date.now();
        // An event has a subject of its own. The server's status messages have that of the request.
        if (message.subject === inbox) {
          const code = message.headers?.code;
          if (code !== 100) this.#end(listener, code === 404 || code === 408);
          return;
        }
        this.#rest--;
        listener.receive(message);
        if (this.#rest === 0) this.#end(listener, true);
      },
    });
    nats.publish(
      `${manager.getOptions().apiPrefix}.CONSUMER.MSG.NEXT.${stream.name}.${name}`,
      JSON.stringify({ batch: count, expires: EXPIRES_MS * 1e6, idle_heartbeat: HEARTBEAT_MS * 1e6 }),
      { reply: inbox },
    );
  }

  /** Number of jobs that have not come yet. */
  get rest(): number {
    return this.#rest;
  }

  /** Whether the server has forgotten the request. */
  get isLost(): boolean {
    return Date.now() - this.#heard > 3 * HEARTBEAT_MS;
  }

  /** Ends the request. Jobs that are on their way are lost, until the server sends them to another worker. */
  drop(): void {
    this.#inbox.unsubscribe();
  }

  /** Ends the request. Resolves when the jobs that the server had sent by then have come. */
  async cancel(): Promise<void> {
    // Without a connection, none come.
    await this.#inbox.drain().catch(() => {});
  }

  #end(listener: RequestListener, isOrdinary: boolean): void {
    this.drop();
    listener.ended(this, isOrdinary);
  }
}
