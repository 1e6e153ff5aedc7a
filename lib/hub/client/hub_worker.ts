/**
 * A worker of a group on a hub's bus. It has a connection of its own: when that closes, the hub gives its jobs to other
 * workers at once.
 *
 * @module
 */
import { waitAtMost } from "../../internal/async/timers.ts";
import { BusError } from "../../bus/errors.ts";
import { TopicError } from "../../bus/event/topic.ts";
import { topicOf } from "../../bus/event/type_and_id.ts";
import { Job, type JobAnswer } from "../../bus/job.ts";
import type { Jobs, WorkOptions } from "../../bus/work.ts";
import { ExactJson } from "../../internal/text/json.ts";
import { WorkerJobs } from "../../work/worker_jobs.ts";
import { lacks } from "./bare_server.ts";
import type { Ending } from "./connection.ts";
import { connectError, isForbidden } from "./connect_error.ts";
import { HubClient } from "./hub_client.ts";
import { eventPartsOf, membersOf, receivedIn } from "./received.ts";
import type { Transport } from "./transport.ts";

/** `ref` of the `__work` that joins the group. */
const JOIN = "join";

/**
 * Maximum time for the hub to record that the worker leaves, in milliseconds. The end of the connection has the same
 * effect.
 */
const LEAVE_MS = 5000;

/** The group that a worker joins, and the transport to its hub. */
export interface HubGroup {
  /** Transport to the hub, which can reconnect. */
  readonly transport: Transport;
  /** Name of the group. */
  readonly group: string;
  /** The events of the group; `undefined` stands for those that it has. */
  readonly filters: readonly string[] | undefined;
}

/**
 * Adds a worker to a group. It reconnects, and joins the group again.
 *
 * @param where the hub and the group
 * @param options of the worker
 * @param onLeft is called when the worker has left
 */
export function workAtHub(where: HubGroup, options: WorkOptions, onLeft: () => void): Jobs {
  return new HubWorker(where, options, onLeft).jobs;
}

/** A job of the worker. */
interface HubJob {
  /** Name that the hub has given to it. */
  readonly name: string;
  /** Aborted when the job is not this worker's any more, with the reason. */
  readonly lost: AbortController;
}

/** A request that the hub has yet to answer. */
interface Asked {
  readonly answered: PromiseWithResolvers<void>;
  /** The job that it is about. */
  readonly job: HubJob | undefined;
}

class HubWorker {
  readonly jobs: WorkerJobs;
  readonly #where: HubGroup;
  readonly #options: WorkOptions;
  readonly #onLeft: () => void;
  readonly #client: HubClient;
  readonly #joined = Promise.withResolvers<void>();
  #hasJoined = false;
  /** The jobs that this worker has not answered. */
  readonly #held = new Set<HubJob>();
  /** The jobs whose answers the hub has yet to record. */
  readonly #answering = new Set<HubJob>();
  /** Maximum number of jobs at once, as the hub was last told. */
  #limit = 0;
  #isLimitDue = false;
  /** The requests that the hub has yet to answer, by their `ref`. */
  readonly #asked = new Map<string, Asked>();
  #lastRef = 0;

  constructor(where: HubGroup, options: WorkOptions, onLeft: () => void) {
    this.#where = where;
    this.#options = options;
    this.#onLeft = onLeft;
    this.#client = new HubClient(where.transport, {
      event() {},
      opened: () => this.#join(),
      control: (type, payload) => this.#receive(type, payload),
      error: (reason, ref, isRefused) => this.#failed(reason, ref, isRefused),
      ended: (ending) => this.#disconnected(ending),
    }, { parse: parseExactly });
    this.jobs = new WorkerJobs({
      joined: this.#joined.promise,
      wanted: () => this.#updateLimit(),
      leave: () => this.#leave(),
    }, options.signal);
  }

  get #url(): string {
    return this.#where.transport.name;
  }

  // Joining and leaving.

  #join(): void {
    const { group, filters } = this.#where;
    const { from, retries, backoffMs, order, worker, sync } = this.#options;
    this.#limit = this.#wanted;
    if (this.#client.isBare) {
      return this.#fail(new BusError(`cannot join the group ${group} at ${this.#url}: ${lacks("work groups")}`));
    }
    this.#client.tell("__work", {
      group,
      topic: filters,
      jobs: this.#limit,
      from,
      retries: finite(retries),
      backoff_ms: backoffMs?.map(finite),
      order,
      worker,
      sync,
    }, JOIN);
  }

  /** The connection has closed, and the hub gives the jobs back. The client reconnects. */
  async #disconnected(ending: Ending): Promise<void> {
    this.#loseJobs();
    const asked = [...this.#asked.values()];
    this.#asked.clear();
    for (const { answered } of asked) {
      answered.reject(
        new BusError(
          `the connection to ${this.#url} closed before the hub had recorded the answer; another worker may get the job`,
        ),
      );
    }
    if (this.#hasJoined && !isForbidden(ending)) return;
    this.#fail(await connectError(this.#where.transport, this.#client, ending));
  }

  #fail(error: BusError): void {
    this.#joined.reject(error);
    this.jobs.fail(error);
  }

  async #leave(): Promise<void> {
    // Requests are answered in order, so the answers to jobs are recorded first.
    if (this.#hasJoined && this.#client.isOpen) {
      await waitAtMost(LEAVE_MS, this.#ask("__leave", { group: this.#where.group }).catch(() => {}));
    }
    this.#loseJobs();
    await this.#client.close();
    this.#joined.resolve();
    this.#onLeft();
  }

  /** The hub gives back the jobs of a connection that has closed. */
  #loseJobs(): void {
    const reason = new BusError(
      `cannot answer a job of the group ${this.#where.group}: its connection to ${this.#url} has closed, ` +
        "and the hub has given the job back",
    );
    for (const { lost } of [...this.#held, ...this.#answering]) lost.abort(reason);
    this.#held.clear();
  }

  // The number of jobs.

  /** Number of jobs that the worker has asked for and not answered. */
  get #wanted(): number {
    return this.jobs.wanted + this.#held.size;
  }

  /** Tells the hub how many jobs the worker wants to have at once, after all calls of this turn. */
  #updateLimit(): void {
    if (this.#isLimitDue) return;
    this.#isLimitDue = true;
    queueMicrotask(() => {
      this.#isLimitDue = false;
      if (!this.#client.isOpen || this.#limit === this.#wanted) return;
      this.#limit = this.#wanted;
      this.#client.tell("__work", { group: this.#where.group, jobs: this.#limit });
    });
  }

  // Jobs.

  #receive(type: string, payload: unknown): void {
    const members = membersOf(payload);
    if (type === "__job") return this.#take(members);
    if (members.ref === JOIN) {
      this.#hasJoined = true;
      this.#joined.resolve();
    } else this.#settle(members.ref)?.answered.resolve();
  }

  #take({ job: name, attempt, event }: Readonly<Record<string, unknown>>): void {
    const received = receivedIn(event);
    if (typeof name !== "string" || received === undefined) {
      return this.#fail(new BusError(`${this.#url} sent a job without an event, so it is not a hub`));
    }
    const job: HubJob = { name, lost: new AbortController() };
    this.#held.add(job);
    try {
      this.jobs.deliver(
        new Job(eventPartsOf(this.#url, topicOf(received), received), {
          group: this.#where.group,
          attempt: Number(attempt),
          signal: job.lost.signal,
          answer: (answer) => this.#answer(job, answer),
          extend: () => this.#send("__extend", job, {}),
        }),
      );
    } catch (error) {
      if (!(error instanceof BusError || error instanceof TopicError)) throw error;
      this.#fail(new BusError(error.message, { cause: error }));
    }
  }

  async #answer(job: HubJob, { type, ...members }: JobAnswer): Promise<void> {
    this.#held.delete(job);
    this.#answering.add(job);
    this.#limit = this.#wanted;
    const { delayMs, reason } = { delayMs: undefined, reason: undefined, ...members };
    try {
      await this.#send(`__${type}`, job, { delay_ms: finite(delayMs), reason, jobs: this.#limit });
    } catch (error) {
      // The job can be answered again, unless another worker may have it.
      if (!job.lost.signal.aborted) this.#held.add(job);
      throw error;
    } finally {
      this.#answering.delete(job);
    }
  }

  /** Sends a request about a job. */
  async #send(type: string, job: HubJob, members: object): Promise<void> {
    job.lost.signal.throwIfAborted();
    await this.#ask(type, { job: job.name, ...members }, job);
  }

  // Requests.

  #ask(type: string, payload: unknown, job?: HubJob): Promise<void> {
    const ref = `work ${++this.#lastRef}`;
    const answered = Promise.withResolvers<void>();
    this.#asked.set(ref, { answered, job });
    this.#client.tell(type, payload, ref);
    return answered.promise;
  }

  #settle(ref: unknown): Asked | undefined {
    if (typeof ref !== "string") return undefined;
    const asked = this.#asked.get(ref);
    this.#asked.delete(ref);
    return asked;
  }

  #failed(reason: string, ref: unknown, isRefused: boolean | undefined): void {
    const error = new BusError(`${this.#url}: ${reason}`);
    if (ref === JOIN) return this.#fail(error);
    const asked = this.#settle(ref);
    if (isRefused && asked?.job !== undefined) {
      asked.job.lost.abort(error);
      if (this.#held.delete(asked.job)) this.#updateLimit();
    }
    asked?.answered.reject(error);
  }
}

/** Limits a number to the range that JSON can express. JSON has no `Infinity`. */
function finite(value: number | undefined): number | undefined {
  return value === undefined ? undefined : Math.min(value, Number.MAX_SAFE_INTEGER);
}

/**
 * Parses an envelope so that the payload of a job can be written again byte for byte. That takes longer if the payload
 * may hold a number.
 */
function parseExactly(text: string): unknown {
  const said: unknown = JSON.parse(text);
  const { payload: job } = membersOf(said);
  const { event } = membersOf(job);
  const { payload, payload_base64 } = membersOf(event);
  const isPlain = payload === null || !["object", "number"].includes(typeof payload) || payload_base64 !== undefined;
  if (isPlain) return said;
  const exact = { ...membersOf(event), payload: new ExactJson(text).exact(payload, "payload", "event", "payload") };
  return { ...membersOf(said), payload: { ...membersOf(job), event: exact } };
}
