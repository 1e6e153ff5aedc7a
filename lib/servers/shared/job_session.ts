/**
 * One worker between a work group and an interface: WebSocket, HTTP or 9P. The session checks the client's access,
 * and holds each job under a name until the client has answered it.
 *
 * | the session ends, because | its jobs |
 * | --- | --- |
 * | the client leaves, or the server stops or closes the connection | go back, and the attempts do not count |
 * | the server is killed | the same |
 * | the client vanishes | have failed, since a job may have killed it |
 *
 * A job under a lease belongs to no session. So it outlives all of these.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import { isAnswer, isLost, type JobAction, type RawJob, type SettleResult } from "../../core/work/job.ts";
import { toLostWorkerOutcome } from "../../core/work/rules.ts";
import type { Jobs, WorkRequest } from "../../core/work/work.ts";
import { computeBackoffMs } from "../../platform/async/timers.ts";
import type { Visitor } from "../auth/visitor.ts";

/**
 * Time for which a job waits after a client could not read it, in milliseconds. It doubles with each such job in a row:
 * perhaps no other worker may read them either.
 */
const FORBIDDEN_JOB_DELAY_MS = [10, 10_000] as const;

/** The client of a server, which runs the jobs in a process of its own. */
export interface JobClient {
  /** Name of the worker, unless the request has one. */
  readonly name: string;
  /** Decides what the client may do; `undefined` on 9P, which has no authentication. */
  readonly visitor: Visitor | undefined;
  /** Returns the number of jobs that the client wants to have at once. The bus may prefetch up to that many. */
  capacity?(): number;
}

/** A job, and its name in the session. */
export interface TakenJob {
  readonly name: string;
  readonly job: RawJob;
}

/** Returns the request with which a server joins a group for its client. */
export function toProxyRequest({ options, ...request }: WorkRequest, { name, visitor }: JobClient): WorkRequest {
  const worker = [visitor?.name, options.worker ?? name].filter(Boolean).join(" ");
  return { ...request, options: { ...options, worker, address: visitor?.record.address, proxy: true } };
}

/** The jobs of one client in one group. */
export class JobSession {
  readonly request: WorkRequest;
  readonly #client: JobClient;
  readonly #jobs: Jobs;
  /** The unanswered jobs by name, without their payloads. A client can keep thousands for as long as it likes. */
  readonly #activeJobs = new Map<string, RawJob>();
  /** The names of the jobs whose answers the bus has yet to record. */
  readonly #answeredNames = new Set<string>();
  /** Prefix of the names. A client that reconnects must not answer a new job by the name of an old one. */
  readonly #namePrefix = crypto.randomUUID().slice(0, 8);
  #takenCount = 0;

  /**
   * Creates the session, and joins the group.
   *
   * @throws {BusError} If the client may not join.
   * @throws {BusError} If the bus refuses the worker.
   */
  constructor(bus: RawBus, request: WorkRequest, client: JobClient) {
    this.request = request;
    this.#client = client;
    client.visitor?.checkJoin(request);
    const { group, filters, options } = toProxyRequest(request, client);
    this.#jobs = bus.work(group, filters, options);
    const { capacity } = client;
    if (capacity) this.#jobs.countSpareCapacity = () => capacity() - this.size - 1;
  }

  /** Resolves once the group exists. Rejects if the worker could not join. */
  get ready(): Promise<void> {
    return this.#jobs.ready;
  }

  /** The message about the start of the client's new filters, once it has joined. */
  get notice(): string | undefined {
    return this.#jobs.notice;
  }

  /** Number of unanswered jobs. */
  get size(): number {
    return this.#activeJobs.size - this.#answeredNames.size;
  }

  /** Whether the bus has claimed jobs that wait for {@linkcode take}. */
  get hasPrefetched(): boolean {
    return this.#jobs.hasPrefetched === true;
  }

  /** Sets the function that is called when {@linkcode take} waits, and the group has no further job ready. */
  watchIdle(onIdle: (isBlocked: boolean) => void): void {
    this.#jobs.onIdle = () => onIdle(this.#jobs.isBlocked === true);
  }

  /** Whether the session holds a job. */
  has(name: string): boolean {
    return this.#activeJobs.has(name);
  }

  /**
   * Waits for a job that the client may read. A filter such as `>` also matches the `direct:NAME` of another client.
   *
   * @returns `undefined` if the signal is aborted, or the session or its bus has closed
   * @throws {BusError} If the worker cannot continue.
   */
  async take(signal?: AbortSignal): Promise<TakenJob | undefined> {
    for (let skipped = 0; !signal?.aborted; skipped++) {
      const job = await this.#nextJob(signal);
      if (job === undefined) break;
      if (isLost(job)) continue;
      const mayRead = this.#client.visitor?.mayRead(job.topic, job.payload) ?? true;
      if (mayRead) return { name: this.#registerJob(job.withoutPayload()), job };
      await job.release({ delayMs: Math.ceil(computeBackoffMs(skipped, ...FORBIDDEN_JOB_DELAY_MS)) });
    }
    return undefined;
  }

  /**
   * Waits for the next job. A call of `next()` cannot be cancelled, so a job that arrives after the abort is released.
   */
  #nextJob(signal: AbortSignal | undefined): Promise<RawJob | undefined> {
    return new Promise((resolve, reject) => {
      const abort = () => resolve(undefined);
      signal?.addEventListener("abort", abort);
      this.#jobs.next()
        .then(({ value: job }) => signal?.aborted ? job?.release() : resolve(job))
        .catch(reject)
        .finally(() => signal?.removeEventListener("abort", abort));
    });
  }

  #registerJob(job: RawJob): string {
    const name = `${this.#namePrefix}-${++this.#takenCount}`;
    this.#activeJobs.set(name, job);
    job.signal.addEventListener("abort", () => isLost(job) && this.#forgetJob(name));
    return name;
  }

  #forgetJob(name: string): void {
    this.#activeJobs.delete(name);
    this.#answeredNames.delete(name);
  }

  /**
   * Performs an action on a job. After an answer, the session does not hold the job any more.
   *
   * @throws {BusError} If the group could not record the action. The client still has the job, and can try again.
   */
  async settle(name: string, action: JobAction): Promise<SettleResult> {
    const job = this.#activeJobs.get(name);
    if (job === undefined) return "lost";
    if (isAnswer(action)) this.#answeredNames.add(name);
    try {
      await job.perform(action);
    } catch (error) {
      if (isAnswer(action)) this.#answeredNames.delete(name);
      // The signal of a cancelled job cannot report a loss any more.
      if (!job.signal.aborted) throw error;
      this.#forgetJob(name);
      return "lost";
    }
    if (isAnswer(action)) this.#forgetJob(name);
    else if (job.signal.aborted) return isLost(job) ? "lost" : "cancelled";
    return "ok";
  }

  /** Leaves the group, and gives the jobs back without counting their attempts. */
  async close(): Promise<void> {
    this.#activeJobs.clear();
    this.#answeredNames.clear();
    await this.#jobs.return();
  }

  /** Leaves the group, because the client has vanished. Its attempts have failed, unless it is a proxy itself. */
  async abandon(): Promise<void> {
    const names = this.request.options.proxy ? [] : [...this.#activeJobs.keys()];
    // A job whose answer is under way keeps that answer. The bus records all answers before the worker leaves.
    for (const name of names) this.settle(name, toLostWorkerOutcome(this.request.options)).catch(() => {});
    await this.close();
  }
}
