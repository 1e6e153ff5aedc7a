/**
 * A worker of a group on Redis. It sends one request at a time, which renews its lease, records its answers, and takes
 * as many jobs as its caller waits for.
 *
 * @module
 */
import { checkGroupFilters, checkGroupOrder } from "../../../bus/errors.ts";
import type { BusEvent } from "../../../bus/event/event.ts";
import { withinLimit } from "../../../bus/event/payload.ts";
import type { Timer } from "../../../bus/event/time.ts";
import { Job } from "../../../bus/job.ts";
import { warn } from "../../../bus/subscription/subscription.ts";
import { delayAfterFailure, MAX_WORKER_NAME, type WorkOptions } from "../../../bus/work.ts";
import { waitAtMost } from "../../../internal/async/timers.ts";
import { VANISHED } from "../../../work/engines.ts";
import { LEAVE_MS, WorkerJobs } from "../../../work/worker_jobs.ts";
import { countInAttempt, type RedisConnection } from "../redis_server.ts";
import { itemsOf, type Reply, textOf } from "../reply.ts";
import { entriesIn } from "../stream/entry.ts";
import { BEFORE_FIRST } from "../stream/id.ts";
import { ClaimedJob, type JobHolder, type Outcome } from "./claimed_job.ts";
import { type GroupBus, type JobRecord, newConsumer, scriptCommand } from "./consumer_group.ts";
import type { IdleWorker, IdleWorkers } from "./idle_workers.ts";
import { CREATE, EXCHANGE, JOIN, patternOf } from "./scripts.ts";

/** Maximum time between two requests, in milliseconds. */
const RENEW_MS = 1000;
/** Time for which a request keeps the jobs, in milliseconds. The server adds the worker's time to stop. */
const LEASE_MS = 10_000;
/** Time after a request until the worker stops its jobs, in milliseconds. It is shorter, since timers can be late. */
const STOP_MS = LEASE_MS - 1000;

/** The group's reply to a request. */
interface Report {
  /** The jobs that the worker still has, by id. */
  readonly held: Readonly<Partial<Record<string, "running" | "cancelled">>>;
  /** Its new jobs, by id. */
  readonly taken: Readonly<Record<string, JobRecord>>;
  /** Whether there may be more jobs, there are none, or a pause or the limit withholds them. */
  readonly supply: "more" | "empty" | "withheld";
  /** Time until the next attempt of a job is due, in milliseconds. */
  readonly dueInMs?: number;
  /** Id of the last event that was removed before the group could read it. */
  readonly gap?: string;
  /** Id of the last entry that the group has read. */
  readonly position: string;
  /** Id of its last change. */
  readonly change: string;
}

/** A request and its reply. */
interface Exchange {
  /** When it was sent, in milliseconds since 1970. */
  readonly sent: number;
  readonly held: Readonly<Record<string, Outcome>>;
  readonly isLeaving: boolean;
  readonly reply: Reply;
}

/** The group of a worker, in this process. */
export interface Workplace {
  readonly bus: GroupBus;
  /** Name of the group. */
  readonly group: string;
  readonly idle: IdleWorkers;
}

/** One worker. */
export class RedisWorker implements JobHolder, IdleWorker {
  /** Its jobs, for its caller. */
  readonly jobs: WorkerJobs;
  readonly group: string;
  readonly options: WorkOptions;
  readonly #bus: GroupBus;
  readonly #idle: IdleWorkers;
  readonly #consumer: string;
  readonly #held = new Map<string, ClaimedJob>();
  /** The group as the worker knows it. If the server loses the group, the worker creates it from these. */
  #filters: readonly string[] | undefined;
  #order: string | undefined;
  #position: string;
  #phase: "working" | "leaving" | "left" = "working";
  /** Resolves when the next request is to be sent. */
  #woken = Promise.withResolvers<void>();
  #leaseTimer: Timer | undefined;
  #requests = 0;

  /**
   * Joins the group, and takes jobs until the worker is cancelled.
   *
   * @param place the group
   * @param filters its events; `undefined` stands for those that it has, and for all events if it is new
   * @param options options of the worker
   * @param onEnd is called when the worker has left
   */
  constructor(place: Workplace, filters: readonly string[] | undefined, options: WorkOptions, onEnd: () => void) {
    this.group = place.group;
    this.options = options;
    this.#bus = place.bus;
    this.#idle = place.idle;
    this.#consumer = newConsumer((options.worker ?? `process ${Deno.pid}`).slice(0, MAX_WORKER_NAME));
    this.#filters = filters;
    this.#order = options.order;
    this.#position = options.from === "now" ? "$" : BEFORE_FIRST;
    const joined = this.#bus.connect().then(() => this.#join());
    const working = joined.then(() => this.#work()).catch((error) => this.fail(error));
    this.jobs = new WorkerJobs({
      joined,
      wanted: () => this.wake(),
      leave: () => this.#leave(working).finally(onEnd),
    }, options.signal);
  }

  wake(): void {
    this.#woken.resolve();
  }

  fail(error: unknown): void {
    this.jobs.fail(error);
  }

  get #leaseMs(): number {
    return LEASE_MS + Math.ceil(this.options.graceMs ?? 0);
  }

  async #join(): Promise<void> {
    while (this.#phase === "working") {
      const filters = this.#filters ?? [">"];
      const definition = await this.#run(CREATE, {
        after: this.#position,
        filters: JSON.stringify(filters),
        patterns: JSON.stringify(filters.map(patternOf)),
        order: this.#order ?? "none",
      });
      const [known, order] = itemsOf(definition).map(textOf);
      this.#adopt(JSON.parse(known), order);
      const { limit } = this.options;
      const position = await this.#run(JOIN, { consumer: this.#consumer, leaseMs: this.#leaseMs, limit });
      // An operator may have deleted the group meanwhile.
      if (position === null) continue;
      this.#position = textOf(position);
      return;
    }
  }

  #adopt(filters: readonly string[], order: string): void {
    checkGroupFilters(this.group, this.#filters, filters);
    checkGroupOrder(this.group, this.#order, order);
    this.#filters = filters;
    this.#order = order;
  }

  async #work(): Promise<void> {
    while (this.#phase !== "left") {
      let failures = 0;
      const { sent, held, isLeaving, reply } = await this.#bus.server.run(
        (connection, attempts) => this.#exchange(connection, attempts),
        () => {
          // After the first failure, the worker may reconnect at once.
          if (++failures === 2 && this.#phase === "working") this.#warnOfOutage();
          return this.#phase !== "left";
        },
      );
      if (reply === null) {
        // The lease has ended, or the server has lost the group.
        this.#loseAll();
        if (this.#phase !== "working") return;
        await this.#join();
        continue;
      }
      const [text, entries] = itemsOf(reply);
      const report: Report = JSON.parse(textOf(text));
      this.#settle(held, report);
      if (isLeaving || this.#hasLeft) return;
      this.#renew(sent);
      for (const { id, event } of entriesIn(entries)) this.#deliver(id, event, report.taken[id], sent);
      await this.#rest(report);
    }
  }

  #warnOfOutage(): void {
    const { address, trouble } = this.#bus.server;
    const reason = trouble?.message ?? "it is a replica";
    warn({ message: `${address.shown} is away (${reason}); a worker of the group ${this.group} waits for it` });
  }

  get #hasLeft(): boolean {
    return this.#phase === "left";
  }

  async #exchange(connection: RedisConnection, attempts: number): Promise<Exchange> {
    this.#idle.delete(this);
    this.#woken = Promise.withResolvers();
    const sent = Date.now();
    const held = Object.fromEntries(Array.from(this.#held, ([id, { outcome }]) => [id, outcome]));
    const isLeaving = this.#phase !== "working";
    const wanted = countInAttempt(this.jobs.wanted, attempts);
    const number = ++this.#requests;
    const request = { consumer: this.#consumer, number, leaseMs: this.#leaseMs, held, wanted, isLeaving };
    const reply = await connection.send(scriptCommand(this.#bus.keys, this.group, EXCHANGE, request));
    return { sent, held, isLeaving, reply };
  }

  /** Applies a report to the jobs that the request has named. */
  #settle(held: Exchange["held"], report: Report): void {
    for (const [id, outcome] of Object.entries(held)) {
      const job = this.#held.get(id);
      const state = report.held[id];
      if (state === undefined) this.#held.delete(id);
      if (outcome !== "running") job?.confirm();
      else if (state === undefined) job?.lose();
      else if (state === "cancelled") job?.cancel();
    }
    this.#position = report.position;
    if (report.gap === undefined) return;
    const { shown } = this.#bus.server.address;
    warn({ message: `the group ${this.group} has missed events up to ${report.gap}: they were removed from ${shown}` });
  }

  #renew(sent: number): void {
    clearTimeout(this.#leaseTimer);
    this.#leaseTimer = setTimeout(() => this.#giveBackAll(), Math.max(0, sent + STOP_MS - Date.now()));
  }

  /** Hands a job to the caller. The next request gives back a job that is not among the held ones. */
  #deliver(id: string, stored: BusEvent | undefined, record: JobRecord, sent: number): void {
    // The reply may have waited for a stopped process.
    if (stored === undefined || this.#phase !== "working" || Date.now() >= sent + STOP_MS) return this.wake();
    const job = new ClaimedJob(this, id, record);
    this.#held.set(id, job);
    if (record.reason === VANISHED && delayAfterFailure(record.failures, this.options) === undefined) return job.bury();
    const event = withinLimit(this.#bus.server.address.shown, stored);
    // Another attempt would fail, too. If the answer is lost, the job comes again.
    if (event instanceof Error) job.answer({ type: "fail", reason: event.message }).catch(() => {});
    else this.jobs.deliver(new Job(event, job));
  }

  /** Waits until there is a reason for another request. */
  async #rest({ supply, taken, dueInMs = RENEW_MS, position, change }: Report): Promise<void> {
    if (supply !== "more") this.#idle.add(this, supply === "empty" ? position : "$", change);
    else if (Object.keys(taken).length > 0) this.#idle.wakeFirst();
    if (supply === "more" && this.jobs.wanted > 0) return;
    await waitAtMost(Math.min(dueInMs, RENEW_MS), this.#woken.promise);
  }

  async #leave(working: Promise<void>): Promise<void> {
    this.#phase = "leaving";
    this.#giveBackAll();
    this.wake();
    // Without the server, the lease ends by itself.
    await waitAtMost(LEAVE_MS, working);
    this.#phase = "left";
    clearTimeout(this.#leaseTimer);
    this.#loseAll();
    this.#idle.delete(this);
    // This worker may have been woken in place of another one.
    this.#idle.wakeFirst();
  }

  #giveBackAll(): void {
    for (const job of this.#held.values()) job.giveBack();
  }

  #loseAll(): void {
    for (const job of this.#held.values()) job.lose();
    this.#held.clear();
  }

  #run(script: string, request: object): Promise<Reply> {
    const command = scriptCommand(this.#bus.keys, this.group, script, request);
    return this.#bus.server.run((connection) => connection.send(command), () => this.#phase !== "left");
  }
}
