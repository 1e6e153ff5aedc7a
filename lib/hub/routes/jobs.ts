/**
 * Jobs for workers that have only HTTP: `POST /work/GROUP` waits for one, and the client answers it by a request of its
 * own.
 *
 * @module
 */
import { type Access, joinRefusal, nextReadableJob, workerName } from "../../auth/access.ts";
import { type AccessListener, nameOf } from "../../auth/client_access.ts";
import { jsonOf, safeJson } from "../../bus/event/json.ts";
import type { Timer } from "../../bus/event/time.ts";
import { wordOfTopic } from "../../bus/event/topic.ts";
import { answerJob, isAnswer, isLost, type Job, type JobAction } from "../../bus/job.ts";
import type { Jobs, WorkOptions } from "../../bus/work.ts";
import { HttpError } from "../../internal/network/http_error.ts";
import { sizedResponse } from "../../serving/http_app.ts";
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { concatenated } from "../../internal/bytes.ts";
import { messageOf } from "../../internal/errors.ts";
import { parseDuration } from "../../internal/text/duration.ts";
import { encodeHeader, withPlus } from "../../serving/http_event.ts";
import { cloudEventSource } from "../protocol/cloud_event.ts";
import { eventResponse } from "./last_event.ts";
import { formatOf, MAX_WAIT_SECONDS, parametersOf, parseWait, readParameter, type RequestContext } from "./stream.ts";

/** How long a client waits for a job, in seconds, if it does not say. */
const WAIT_SECONDS = 30;

/** How long a client may take to answer a job, in milliseconds: by default, and at most. */
const LEASE_MS = 60_000;
const MAX_LEASE_MS = 24 * 3_600_000;

const PARAMETERS = ["filter", "from", "retries", "order", "worker", "wait", "lease", "grace", "format"];

/** The jobs that HTTP clients have. */
export class HttpJobs {
  readonly #leases: LeasedJobs;
  /** The workers of the requests that wait for a job. */
  readonly #waiting = new Set<Jobs>();

  /** @param log receives messages for the operator */
  constructor(log: (message: string) => void) {
    this.#leases = new LeasedJobs(log);
  }

  /**
   * Waits for a job.
   *
   * @returns the job; an answer without content if there was none in time
   * @throws {HttpError} If a parameter cannot be read, or the client may not join the group.
   * @throws {BusError} If the group does not take the worker.
   */
  async next(request: Request, group: string, context: RequestContext): Promise<Response> {
    const { address, bus, responses, keep } = context;
    const parameters = parametersOf(request, PARAMETERS, "filter");
    const filters = parameters.has("filter") ? parameters.getAll("filter").map(withPlus) : undefined;
    const seconds = `a number of seconds from 1 to ${MAX_WAIT_SECONDS}`;
    const wait = readParameter(parameters, "wait", (text) => parseWait(text) || undefined, seconds) ?? WAIT_SECONDS;
    const leaseMs = leaseOf(parameters) ?? LEASE_MS;
    const format = formatOf(request, parameters);
    const options = workOptionsOf(parameters, context.access);
    checkMayJoin(context.access, group, filters, options);
    this.#leases.checkRoom();
    // It takes a millisecond to open a group.
    if (isTurnOver()) await yieldToEventLoop();

    const jobs = bus.work(group, filters, options);
    this.#waiting.add(jobs);
    let name;
    try {
      // To open a group can take longer than the client waits.
      await jobs.ready;
      const source = format === "cloudevents" ? await cloudEventSource(bus) : undefined;
      // The permissions may have changed meanwhile.
      const access = await context.accessNow();
      checkMayJoin(access, group, filters, options);
      const mayRead = (changed: Access) => joinRefusal(changed, group, filters, options) === undefined;
      const reader = { request, access, address, kind: "worker", filters: filters ?? [], group, mayRead } as const;
      const job = await responses.wait(reader, wait * 1000, (signal) => nextJob(jobs, access, signal));
      if (job === undefined) return new Response(null, { status: 204 });
      // Thousands of clients may have waited at the same time.
      this.#leases.checkRoom();
      name = this.#leases.add(job, jobs, leaseMs, keep);
      // To format a large job takes long.
      if (isTurnOver()) await yieldToEventLoop();
      return format === "ndjson" ? jobLine(job, name) : withJob(eventResponse(job, source), job, name);
    } finally {
      this.#waiting.delete(jobs);
      if (name === undefined) await jobs.return();
    }
  }

  /**
   * Performs an action on a job.
   *
   * @param request has the parameters in its URL
   * @param group name of its group
   * @param job its name
   * @param type of the action
   * @param text the output, or the reason of an answer
   * @throws {HttpError} If the client does not have this job or should stop it, or a parameter cannot be read.
   * @throws {BusError} If the group could not record the answer.
   */
  async answer(
    request: Request,
    group: string,
    job: string,
    type: JobAction["type"],
    text = "",
  ): Promise<Response> {
    const parameters = parametersOf(request, type === "log" ? [] : [type === "extend" ? "lease" : "delay"]);
    const action = type === "log"
      ? { type, text, skipped: 0 }
      : { type, delayMs: durationOf(parameters, "delay"), reason: text.trimEnd() || undefined };
    await this.#leases.answer(group, job, action, leaseOf(parameters));
    return new Response(null, { status: 204 });
  }

  /** Gives all jobs back. */
  async close(): Promise<void> {
    await Promise.allSettled(Array.from(this.#waiting, (jobs) => jobs.return()));
    await this.#leases.close();
  }
}

/**
 * Checks that a client may join a group.
 *
 * @throws {HttpError} If it may not.
 */
function checkMayJoin(
  access: Access | undefined,
  group: string,
  filters: readonly string[] | undefined,
  options: WorkOptions,
): void {
  const refusal = joinRefusal(access, group, filters, options);
  if (refusal !== undefined) throw new HttpError(403, `${access === undefined ? "" : nameOf(access)} ${refusal}`);
}

/** Waits for a job until a signal is aborted. */
async function nextJob(jobs: Jobs, access: Access | undefined, signal: AbortSignal): Promise<Job | undefined> {
  if (signal.aborted) return undefined;
  signal.addEventListener("abort", () => jobs.return().catch(() => {}), { once: true });
  const job = await nextReadableJob(jobs, () => access);
  // A job that came at the same moment has been given back.
  return signal.aborted ? undefined : job;
}

function workOptionsOf(parameters: URLSearchParams, access: Access | undefined): WorkOptions {
  const from = readParameter(parameters, "from", (text) => oneOf(["start", "now"], text), "start or now");
  const order = readParameter(parameters, "order", (text) => oneOf(["none", "topic"], text), "none or topic");
  const count = (text: string) => /^\d{1,9}$/.test(text) ? Number(text) : undefined;
  const retries = readParameter(parameters, "retries", count, "a number of further attempts");
  return {
    ...from === undefined ? {} : { from },
    ...order === undefined ? {} : { order },
    ...retries === undefined ? {} : { retries },
    graceMs: durationOf(parameters, "grace"),
    worker: workerName(access, (parameters.get("worker") ?? "HTTP client").slice(0, 100)),
  };
}

function oneOf<const Word extends string>(words: readonly Word[], text: string): Word | undefined {
  return words.find((word) => word === text);
}

function durationOf(parameters: URLSearchParams, name: string): number | undefined {
  return readParameter(parameters, name, (text) => parseDuration(text)?.milliseconds, "a time such as 10s");
}

function leaseOf(parameters: URLSearchParams): number | undefined {
  const parse = (text: string) => {
    const { milliseconds = 0 } = parseDuration(text) ?? {};
    return milliseconds > 0 && milliseconds <= MAX_LEASE_MS ? milliseconds : undefined;
  };
  return readParameter(parameters, "lease", parse, "a time such as 60s, at most 24h");
}

/** Adds to a response what the client needs to know of a job besides its event. */
function withJob(response: Response, { topic, attempt }: Job, name: string): Response {
  const headers = {
    "ollie-job": name,
    "ollie-attempt": String(attempt),
    "ollie-topic": encodeHeader(wordOfTopic(topic)),
  };
  for (const [name, value] of Object.entries(headers)) response.headers.set(name, value);
  return response;
}

/** Formats a job as an event on a line, with its name and its attempt. */
function jobLine(job: Job, name: string): Response {
  const members = safeJson(`,"attempt":${job.attempt},"job":${JSON.stringify(name)}}\n`);
  return sizedResponse(concatenated([jsonOf(job).subarray(0, -1), members]), {
    headers: { "content-type": "application/x-ndjson", "cache-control": "no-store" },
  });
}

/** Maximum bytes of all leased jobs. Each counts as its payload and {@linkcode LEASE_BYTES} for its worker. */
const MAX_BYTES = 256 * 1024 * 1024;
const LEASE_BYTES = 4096;

/** A job that a client has. */
interface Lease {
  readonly job: Job;
  /** The worker that has taken the job. It takes no other job. */
  readonly jobs: Jobs;
  milliseconds: number;
  timer: Timer;
  /** Stops following the permissions of the client. */
  readonly stop: () => void;
}

/**
 * Jobs of clients that have only HTTP. There is no connection whose end would show that a client has vanished, so each
 * job has a lease: a client that has not answered in time has failed.
 */
class LeasedJobs {
  readonly #leases = new Map<string, Lease>();
  readonly #log: (message: string) => void;
  #bytes = 0;

  /** @param log receives messages for the operator */
  constructor(log: (message: string) => void) {
    this.#log = log;
  }

  /**
   * Checks that there is room for another job.
   *
   * @throws {HttpError} If there is none.
   */
  checkRoom(): void {
    if (this.#bytes <= MAX_BYTES) return;
    throw new HttpError(503, "the hub keeps too many jobs of HTTP clients; retry later", { "retry-after": "5" });
  }

  /**
   * Adds a job.
   *
   * @param job the job
   * @param jobs the worker that has taken it, which leaves when the job has been answered
   * @param milliseconds time to answer
   * @param keep follows the permissions of the client. If they no longer allow the job, another worker gets it at once
   * @returns the name of the job, which no other client can guess
   */
  add(job: Job, jobs: Jobs, milliseconds: number, keep: (listener: AccessListener) => () => void): string {
    const name = crypto.randomUUID().replaceAll("-", "");
    const stop = keep((access) => {
      const lease = this.#leases.get(name);
      if (lease !== undefined && !(access?.mayWork(job.group) && access.mayRead(job.topic, job.payload))) {
        return this.#end(name, lease);
      }
    });
    this.#leases.set(name, { job, jobs, milliseconds, timer: this.#expireIn(name, milliseconds), stop });
    this.#bytes += job.payload.length + LEASE_BYTES;
    return name;
  }

  /**
   * Performs an action on a job.
   *
   * @param group name of its group
   * @param name its name
   * @param action the action; `extend` begins the lease anew
   * @param milliseconds the new time to answer, for `extend` `@default as before`
   * @throws {HttpError} If there is no such job, or if the client goes on with one that is cancelled or lost.
   * @throws {BusError} If the group could not record the answer.
   */
  async answer(group: string, name: string, action: JobAction, milliseconds?: number): Promise<void> {
    const lease = this.#leases.get(name);
    if (lease?.job.group !== group) {
      throw new HttpError(
        404,
        "there is no such job: it has been answered, or its time was up and another worker has it",
      );
    }
    if (action.type === "extend") {
      lease.milliseconds = milliseconds ?? lease.milliseconds;
      clearTimeout(lease.timer);
      lease.timer = this.#expireIn(name, lease.milliseconds);
    }
    try {
      await answerJob(lease.job, action);
    } catch (error) {
      // If the job is not lost, the client still has it, and can answer again.
      if (isLost(lease.job)) await this.#end(name, lease);
      throw error;
    }
    if (isAnswer(action)) return await this.#end(name, lease);
    if (lease.job.signal.aborted) {
      throw new HttpError(410, "the job was cancelled or taken back: stop it, then release it");
    }
  }

  #expireIn(name: string, milliseconds: number): Timer {
    return setTimeout(() => this.#expire(name), milliseconds);
  }

  async #expire(name: string): Promise<void> {
    const lease = this.#leases.get(name);
    if (lease === undefined) return;
    const { job, milliseconds } = lease;
    // The client may have answered at this moment. If the bus cannot record the failure, the worker gives the job back.
    await job.retry(undefined, `the HTTP client did not answer within ${milliseconds / 1000} s`).catch(() => {});
    await this.#end(name, lease);
  }

  async #end(name: string, { job, jobs, timer, stop }: Lease): Promise<void> {
    clearTimeout(timer);
    stop();
    if (this.#leases.delete(name)) this.#bytes -= job.payload.length + LEASE_BYTES;
    try {
      await jobs.return();
    } catch (error) {
      this.#log(`cannot give back the jobs of an HTTP client in the group ${job.group}: ${messageOf(error)}`);
    }
  }

  /** Gives all jobs back. */
  async close(): Promise<void> {
    await Promise.all(Array.from(this.#leases, ([name, lease]) => this.#end(name, lease)));
  }
}
