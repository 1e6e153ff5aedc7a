/**
 * A worker of a group on a hub's bus. Its connection is its lease: if that is lost, the attempts have failed, and the
 * hub gives the jobs to other workers after the worker's `graceMs`.
 *
 * @module
 */
import { formatJobAction, formatWorkOptions } from "../../core/work/fields.ts";
import { type JobAction, type JobAnswer, JobCancelledError, type JobOutput, RawJob } from "../../core/work/job.ts";
import type { Jobs, WorkRequest } from "../../core/work/work.ts";
import { LEAVE_TIMEOUT_MS, WorkerJobs } from "../../core/work/worker_jobs.ts";
import { waitAtMost } from "../../platform/async/timers.ts";
import { toSingleLine } from "../../platform/encoding/printable.ts";
import { BusError, locateText, prefixLocation } from "../../platform/errors/bus_error.ts";
import { type Log, logToConsole } from "../../platform/runtime/callbacks.ts";
import { realTime, type Timer } from "../../platform/time/clock.ts";
import { splitText } from "../../protocols/hub/framing.ts";
import { formatClientMessage, type HubPayload } from "../../protocols/hub/message.ts";
import type { ClientConnection } from "./connection.ts";
import { type ClientObserver, createRetryLog, DEFAULT_TIMING, HubClient } from "./hub_client.ts";
import { type Incoming, toBusError, toEventParts, toReceivedEnvelope, toReceivedEvent } from "./incoming.ts";
import type { Transport } from "./transport.ts";
import { createRequestRefusal } from "./without_extensions.ts";

/**
 * Fractions of the hub's idle timeout. The worker pings at the interval `ping`, even while it receives frames. So after
 * a network partition, the hub waits for 0.9 of that time or more. The worker aborts its jobs after `idle` and
 * `pong`, which is sooner.
 */
const IDLE_TIMEOUT_FRACTIONS = { ping: 0.1, idle: 0.5, pong: 0.3 };

/** Maximum bytes of an action besides its text, and of one character of that text in JSON. */
const ACTION_OVERHEAD_BYTES = 200;
const MAX_JSON_BYTES_PER_CHARACTER = 6;

/**
 * Starts a worker on a connection of its own, since a hub has one worker of each group for a connection.
 *
 * @param onLeft called when the worker has left its group
 * @param log receives the start of a new filter
 * @param warn receives the failures that the worker's client retries
 */
export function connectWorker(
  transport: Transport,
  request: WorkRequest,
  onLeft: () => void,
  log: Log = logToConsole,
  warn: Log = createRetryLog(log),
): Jobs {
  const timeoutMs = getIdleTimeoutMs(transport);
  const timing = { idleMs: IDLE_TIMEOUT_FRACTIONS.idle * timeoutMs, pongMs: IDLE_TIMEOUT_FRACTIONS.pong * timeoutMs };
  const client = new HubClient(transport, { timing, failsFast: true, warn });
  return new HubWorker(client, request, () => client.close().then(onLeft), log).jobs;
}

function getIdleTimeoutMs({ idleMs = DEFAULT_TIMING.idleMs }: Transport): number {
  return 2 * idleMs;
}

/** A job of the worker. */
interface HubJob {
  /** Name that the hub has given to the job. */
  readonly name: string;
  /** Id of the job's event. */
  readonly id: string;
  /** Aborted when the job is cancelled or lost. */
  readonly abortController: AbortController;
  /** Why the job is not this worker's any more. A cancelled job can be lost, too. */
  lossError?: BusError;
}

/** A worker. It joins its group on each connection of its client. */
export class HubWorker implements ClientObserver {
  readonly jobs: WorkerJobs;
  readonly group: string;
  readonly #client: HubClient;
  readonly #request: WorkRequest;
  readonly #log: Log | undefined;
  readonly #joined = Promise.withResolvers<void>();
  readonly #pingTimer: Timer;
  /** The jobs that this worker has not answered, by their names. */
  readonly #activeJobs = new Map<string, HubJob>();
  /** The jobs whose answers the hub has yet to record. */
  readonly #settlingJobs = new Set<HubJob>();
  /** `ref` of the `__work` that has joined the group. */
  #joinRef: number | undefined;
  /** Maximum characters of a text in one message, once the hub has reported its limit. */
  #maxTextLength = Infinity;
  /** Maximum number of jobs at once, as last sent to the hub. */
  #capacity = 0;

  constructor(client: HubClient, request: WorkRequest, onLeft: () => void | Promise<void>, log?: Log) {
    this.#log = log;
    this.group = request.group;
    this.#client = client;
    this.#request = request;
    this.#pingTimer = realTime.setInterval(
      () => client.connection?.send("__ping", null),
      IDLE_TIMEOUT_FRACTIONS.ping * getIdleTimeoutMs(client.transport),
    );
    this.jobs = new WorkerJobs({
      join: () => this.#joined.promise,
      onDemand: () => this.#updateCapacity(),
      leave: () => this.#leave().then(onLeft),
    }, request.options);
    client.observers.add(this);
    if (client.failure !== undefined) this.onEnd(client.failure);
    else if (client.connection !== undefined) this.onOpen(client.connection);
  }

  // Joining and leaving.

  onOpen(connection: ClientConnection): void {
    const { name } = this.#client;
    if (connection.lacksExtensions) return this.#fail(createRequestRefusal(name, "__work"));
    const { group, filters, options } = this.#request;
    this.#capacity = this.#desiredCapacity;
    const join = formatClientMessage("__work", {
      ...formatWorkOptions(options),
      group,
      topic: filters,
      ...this.#formatDemand(),
    });
    this.#joinRef = connection.request(join, (reply) => {
      if (reply.type === "__working") this.#handleJoin(reply.payload);
      else if (reply.type === "__error") this.#fail(toBusError(name, reply.payload));
      else if (reply.type === "disconnect") this.#markJobsLost();
    });
  }

  onEnd(error: BusError): void {
    this.#fail(error);
  }

  #handleJoin({ max_message_bytes: bytes, notice }: HubPayload<"__working">): void {
    this.jobs.reportNotice(notice && toSingleLine(notice), this.#log);
    this.#maxTextLength = Math.max(2, Math.floor((bytes - ACTION_OVERHEAD_BYTES) / MAX_JSON_BYTES_PER_CHARACTER));
    this.#joined.resolve();
  }

  #fail(error: BusError): void {
    this.#joined.reject(error);
    this.jobs.fail(error);
  }

  async #leave(): Promise<void> {
    realTime.clearInterval(this.#pingTimer);
    // The grace period of the jobs begins when the hub receives the request, or the answers that abandon them.
    this.#markJobsLost();
    const { connection } = this.#client;
    if (connection !== undefined) {
      // Requests are answered in order, so the answers to jobs are recorded first.
      const left = this.#client.requestOnce(connection, "__leave", { group: this.group });
      await waitAtMost(LEAVE_TIMEOUT_MS, left.catch(() => {}));
      connection.endRequest(this.#joinRef);
    }
    this.#markJobsLost();
    this.#client.observers.delete(this);
    this.#joined.resolve();
  }

  /** Marks all jobs as lost. The hub gives back the jobs of a connection that has closed. */
  #markJobsLost(): void {
    const reason = new BusError(
      "conflict",
      locateText(
        this.#client.name,
        (bus) =>
          `cannot answer a job of the group ${this.group}: the worker's connection to ${bus} has closed, ` +
          "and the hub has returned the job to the group",
      ),
    );
    for (const job of [...this.#activeJobs.values(), ...this.#settlingJobs]) this.#markJobLost(job, reason);
  }

  #markJobLost(job: HubJob, reason: BusError): void {
    job.lossError ??= reason;
    if (this.#activeJobs.delete(job.name)) this.#updateCapacity();
    job.abortController.abort(reason);
  }

  // The number of jobs.

  /** Number of jobs that the worker has asked for and not answered. */
  get #desiredCapacity(): number {
    return this.jobs.demand + this.#activeJobs.size;
  }

  /** Sends the worker's capacity to the hub. A microtask coalesces synchronous calls. */
  #updateCapacity(): void {
    realTime.queueMicrotask(() => {
      // After a `__leave`, this request would join the group again.
      if (this.jobs.signal.aborted || this.#capacity === this.#desiredCapacity) return;
      this.#capacity = this.#desiredCapacity;
      this.#client.connection?.send("__work", { group: this.group, ...this.#formatDemand() });
    });
  }

  #formatDemand(): { jobs: number; idle: true | undefined } {
    return { jobs: this.#capacity, idle: this.jobs.onIdle && true };
  }

  // Jobs.

  onMessage(message: Incoming): void {
    if (message.type === "__job" && message.payload.group === this.group) {
      return this.#receiveJob(message.payload, message.text);
    }
    if (message.type === "__idle" && message.payload.group === this.group) {
      return this.jobs.markIdle(message.payload.blocked);
    }
    if (message.type !== "__cancelled" && message.type !== "__lost") return;
    // The worker may have answered it meanwhile.
    const job = this.#activeJobs.get(message.payload.job);
    if (job === undefined) return;
    if (message.type === "__cancelled") return job.abortController.abort(new JobCancelledError(job.id));
    const reason = `the job ${JSON.stringify(job.id)} is not this worker's any more`;
    this.#markJobLost(job, new BusError("conflict", prefixLocation(this.#client.name, reason)));
  }

  #receiveJob({ job: name, group, attempt, redelivered, event }: HubPayload<"__job">, text: string): void {
    const hub = this.#client.name;
    try {
      const received = toReceivedEvent(toReceivedEnvelope(event), text);
      if (received === undefined) {
        throw new BusError("failed", `${hub} sent a job without an event, so it is not a hub`);
      }
      const parts = toEventParts(hub, received, ["payload", "event", "payload"]);
      const job: HubJob = { name, id: parts.id, abortController: new AbortController() };
      this.#activeJobs.set(name, job);
      this.jobs.deliver(
        new RawJob(parts, {
          group,
          attempt,
          isRedelivered: redelivered,
          signal: job.abortController.signal,
          answer: (answer) => this.#settleJob(job, answer),
          extend: (held) => this.#sendAction(job, { type: "extend", held }),
          log: (output) => this.#sendOutput(job, output),
        }),
      );
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      this.#fail(error);
    }
  }

  /** Sends a job's output. All chunks go at once, so that an answer cannot come between them. */
  async #sendOutput(job: HubJob, { text, skipped, batch }: JobOutput): Promise<void> {
    await Promise.all(
      (text === "" ? [text] : splitText(text, this.#maxTextLength)).map((chunk, index) =>
        this.#sendAction(job, { type: "log", text: chunk, skipped: index === 0 ? skipped : 0, batch })
      ),
    );
  }

  async #settleJob(job: HubJob, answer: JobAnswer): Promise<void> {
    if (job.lossError !== undefined) throw job.lossError;
    // The hub would close the connection, and the job would run again for ever.
    if (answer.type === "done" && (answer.result?.length ?? 0) > this.#maxTextLength) {
      answer = { type: "fail", reason: "its result is too long for the hub; raise the hub's --max-message" };
    }
    this.#activeJobs.delete(job.name);
    this.#settlingJobs.add(job);
    this.#capacity = this.#desiredCapacity;
    try {
      await this.#sendAction(job, answer, this.#capacity);
    } catch (error) {
      // The job can be answered again, unless another worker may have it.
      if (job.lossError === undefined) this.#activeJobs.set(job.name, job);
      // The hub ignores the capacity in an answer to a job that it has taken back.
      this.#capacity = NaN;
      this.#updateCapacity();
      throw error;
    } finally {
      this.#settlingJobs.delete(job);
    }
  }

  async #sendAction(job: HubJob, action: JobAction, capacity?: number): Promise<void> {
    const { connection, name } = this.#client;
    if (job.lossError !== undefined) throw job.lossError;
    const fields = formatJobAction(action);
    if ("reason" in fields) fields.reason = fields.reason.slice(-this.#maxTextLength);
    const lost = action.type === "abandon" ? action.lost : undefined;
    const payload = { ...fields, job: job.name, jobs: capacity, lost };
    try {
      if (connection && await this.#client.requestOnce(connection, `__${action.type}`, payload)) return;
    } catch (error) {
      if (error instanceof BusError && error.code === "conflict") this.#markJobLost(job, error);
      throw error;
    }
    const reason = `the connection to ${name} closed before the hub had recorded the answer`;
    throw new BusError("unknown-outcome", `${reason}; another worker may get the job`);
  }
}
