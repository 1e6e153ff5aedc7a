/**
 * A worker of a group on a hub's bus. It has a connection of its own: if that is lost, the attempts have failed, and
 * the hub gives the jobs to other workers after the worker's `graceMs`.
 *
 * @module
 */
import { TopicError } from "../../core/event/topic.ts";
import { typeAndIdToTopic } from "../../core/event/type_and_id.ts";
import { formatJobAction, formatWorkOptions } from "../../core/work/fields.ts";
import { Job, type JobAnswer, JobCancelledError, type JobOutput } from "../../core/work/job.ts";
import type { Jobs, WorkOptions } from "../../core/work/work.ts";
import { LEAVE_TIMEOUT_MS, WorkerJobs } from "../../core/work/worker_jobs.ts";
import { waitAtMost } from "../../platform/async/timers.ts";
import { ExactJson } from "../../platform/encoding/json.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { type ErrorCode, toErrorCode } from "../../platform/errors/error_code.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { toRecord } from "../../protocols/hub/envelope.ts";
import { type CloseInfo, diagnoseConnectError, isForbidden } from "./connect_error.ts";
import { HubClient } from "./hub_client.ts";
import { type ClientTiming, DEFAULT_TIMING } from "./options.ts";
import { toEventParts, toReceivedEnvelope } from "./received_envelope.ts";
import type { Transport } from "./transport.ts";
import { formatMissingExtension } from "./without_extensions.ts";

/** `ref` of the `__work` that joins the group. */
const JOIN_REF = "join";

/**
 * Fractions of the hub's idle timeout. The worker pings at the interval `ping`, even while it receives frames. So after
 * a network partition, the hub waits for 0.9 of that time or more. The worker aborts its jobs after `idle` and
 * `pong`, which is sooner.
 */
const IDLE_TIMEOUT_FRACTIONS = { ping: 0.1, idle: 0.5, pong: 0.3 };

/** Maximum bytes of an action besides its text, and of one character of that text in JSON. */
const ACTION_OVERHEAD_BYTES = 200;
const MAX_JSON_BYTES_PER_CHARACTER = 6;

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
 * @param target the hub and the group
 * @param onLeft is called when the worker has left
 */
export function startHubWorker(target: HubGroup, options: WorkOptions, onLeft: () => void): Jobs {
  return new HubWorker(target, options, onLeft).jobs;
}

/** A job of the worker. */
interface HubJob {
  /** Name that the hub has given to it. */
  readonly name: string;
  /** Id of its event. */
  readonly id: string;
  /** Aborted when the job is cancelled or lost. */
  readonly abortController: AbortController;
  /** Why the job is not this worker's any more. A cancelled job can be lost, too. */
  lossError?: BusError;
}

/** A request that the hub has yet to answer, and the job that it is about. */
type PendingRequest = PromiseWithResolvers<void> & { readonly job: HubJob | undefined };

class HubWorker {
  readonly jobs: WorkerJobs;
  readonly #target: HubGroup;
  /** The options of the worker, as the hub takes them. */
  readonly #optionFields: Readonly<Record<string, string>>;
  readonly #client: HubClient;
  readonly #joined = Promise.withResolvers<void>();
  #hasJoined = false;
  readonly #pingTimer: Timer;
  /** Maximum characters of a text in one message, once the hub has reported its limit. */
  #maxTextLength = Infinity;
  /** The jobs that this worker has not answered, by their names. */
  readonly #activeJobs = new Map<unknown, HubJob>();
  /** Maximum number of jobs at once, as last sent to the hub. */
  #capacity = 0;
  /** The requests that the hub has yet to answer, by their `ref`. */
  readonly #pendingRequests = new Map<unknown, PendingRequest>();
  #lastRef = 0;

  constructor(target: HubGroup, options: WorkOptions, onLeft: () => void) {
    this.#target = target;
    this.#optionFields = formatWorkOptions(options);
    const idleTimeoutMs = 2 * (target.transport.idleMs ?? DEFAULT_TIMING.idleMs);
    const timing: Partial<ClientTiming> = {
      idleMs: IDLE_TIMEOUT_FRACTIONS.idle * idleTimeoutMs,
      pongMs: IDLE_TIMEOUT_FRACTIONS.pong * idleTimeoutMs,
    };
    this.#client = new HubClient(target.transport, {
      onOpen: () => this.#join(),
      onControl: (type, payload) => this.#receive(type, payload),
      error: (reason, ref, isRefused, code) => this.#receiveError(reason, ref, isRefused, code),
      onClose: (closeInfo) => this.#handleDisconnect(closeInfo),
    }, { parse: parsePreservingNumbers, timing });
    this.#pingTimer = setInterval(
      () => this.#client.sendControl("__ping", null),
      IDLE_TIMEOUT_FRACTIONS.ping * idleTimeoutMs,
    );
    this.jobs = new WorkerJobs({
      join: () => this.#joined.promise,
      onDemand: () => this.#updateCapacity(),
      leave: () => this.#leave().then(onLeft),
    }, options.signal);
  }

  get #url(): string {
    return this.#target.transport.name;
  }

  // Joining and leaving.

  #join(): void {
    const { group, filters } = this.#target;
    this.#capacity = this.#desiredCapacity;
    if (this.#client.lacksExtensions) {
      return this.#fail(
        new BusError(
          "unsupported",
          `cannot join the group ${group} at ${this.#url}: ${formatMissingExtension("work groups")}`,
        ),
      );
    }
    this.#client.sendControl(
      "__work",
      { ...this.#optionFields, group, topic: filters, jobs: this.#capacity },
      JOIN_REF,
    );
  }

  /** The connection has closed, and the hub gives the jobs back. The client reconnects. */
  async #handleDisconnect(closeInfo: CloseInfo): Promise<void> {
    this.#markAllJobsLost();
    const closed = `the connection to ${this.#url} closed before the hub had recorded the answer`;
    for (const { reject } of this.#pendingRequests.values()) {
      reject(new BusError("unknown-outcome", `${closed}; another worker may get the job`));
    }
    if (this.#hasJoined && !isForbidden(closeInfo)) return;
    this.#fail(await diagnoseConnectError(this.#target.transport, this.#client, closeInfo));
  }

  #fail(error: BusError): void {
    this.#joined.reject(error);
    this.jobs.fail(error);
  }

  async #leave(): Promise<void> {
    clearInterval(this.#pingTimer);
    // The grace period of the jobs begins when the hub receives the request.
    this.#markJobsLost([...this.#activeJobs.values()]);
    // Requests are answered in order, so the answers to jobs are recorded first.
    if (this.#hasJoined && this.#client.isOpen) {
      await waitAtMost(LEAVE_TIMEOUT_MS, this.#request("__leave", { group: this.#target.group }).catch(() => {}));
    }
    this.#markAllJobsLost();
    await this.#client.close();
    this.#joined.resolve();
  }

  /** Includes the jobs whose answers the hub has yet to record. */
  #markAllJobsLost(): void {
    this.#markJobsLost([
      ...this.#activeJobs.values(),
      ...[...this.#pendingRequests.values()].flatMap(({ job }) => job ?? []),
    ]);
  }

  /** The hub gives back the jobs of a connection that has closed. */
  #markJobsLost(jobs: readonly HubJob[]): void {
    const reason = new BusError(
      "conflict",
      `cannot answer a job of the group ${this.#target.group}: its connection to ${this.#url} has closed, ` +
        "and the hub has given the job back",
    );
    for (const job of jobs) this.#markJobLost(job, reason);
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
    queueMicrotask(() => {
      // After a `__leave`, this request would join the group again.
      if (!this.#client.isOpen || this.jobs.signal.aborted || this.#capacity === this.#desiredCapacity) return;
      this.#capacity = this.#desiredCapacity;
      this.#client.sendControl("__work", { group: this.#target.group, jobs: this.#capacity });
    });
  }

  // Jobs.

  #receive(type: string, payload: unknown): void {
    const members = toRecord(payload);
    if (type === "__job") return this.#receiveJob(members);
    if (type === "__cancelled" || type === "__lost") return this.#abortJob(type, members.job);
    if (members.ref === JOIN_REF) {
      const { max_message_bytes: bytes } = members;
      if (typeof bytes === "number") {
        this.#maxTextLength = Math.max(1, Math.floor((bytes - ACTION_OVERHEAD_BYTES) / MAX_JSON_BYTES_PER_CHARACTER));
      }
      this.#hasJoined = true;
      this.#joined.resolve();
    } else this.#pendingRequests.get(members.ref)?.resolve();
  }

  #receiveJob({ job: name, attempt, event }: Readonly<Record<string, unknown>>): void {
    const received = toReceivedEnvelope(event);
    if (typeof name !== "string" || received === undefined) {
      return this.#fail(new BusError("failed", `${this.#url} sent a job without an event, so it is not a hub`));
    }
    try {
      const parts = toEventParts(this.#url, typeAndIdToTopic(received), received);
      const job: HubJob = { name, id: parts.id, abortController: new AbortController() };
      this.#activeJobs.set(name, job);
      this.jobs.deliver(
        new Job(parts, {
          group: this.#target.group,
          attempt: Number(attempt),
          signal: job.abortController.signal,
          answer: (answer) => this.#settleJob(job, answer),
          extend: () => this.#sendJobRequest("__extend", job, {}),
          log: (output) => this.#sendOutput(job, output),
        }),
      );
    } catch (error) {
      if (!(error instanceof BusError || error instanceof TopicError)) throw error;
      this.#fail(new BusError(toErrorCode(error), error.message, { cause: error }));
    }
  }

  /** Aborts a job, unless the worker has answered it meanwhile. */
  #abortJob(type: "__cancelled" | "__lost", name: unknown): void {
    const job = this.#activeJobs.get(name);
    if (job === undefined) return;
    if (type === "__cancelled") {
      job.abortController.abort(new JobCancelledError(job.id));
    } else {
      const message = `${this.#url}: the job ${JSON.stringify(job.id)} is not this worker's any more`;
      this.#markJobLost(job, new BusError("conflict", message));
    }
  }

  /** Sends all chunks at once, so that an answer cannot come between them. */
  async #sendOutput(job: HubJob, output: JobOutput): Promise<void> {
    await Promise.all(
      splitOutput(output, this.#maxTextLength).map((chunk) => this.#sendJobRequest("__log", job, chunk)),
    );
  }

  async #settleJob(job: HubJob, answer: JobAnswer): Promise<void> {
    this.#activeJobs.delete(job.name);
    this.#capacity = this.#desiredCapacity;
    const fields = formatJobAction(answer);
    const reason = fields.reason?.slice(-this.#maxTextLength);
    try {
      await this.#sendJobRequest(`__${answer.type}`, job, { ...fields, reason, jobs: this.#capacity });
    } catch (error) {
      // The job can be answered again, unless another worker may have it.
      if (job.lossError === undefined) this.#activeJobs.set(job.name, job);
      throw error;
    }
  }

  /** Sends a request about a job. */
  async #sendJobRequest(type: string, job: HubJob, members: object): Promise<void> {
    if (job.lossError !== undefined) throw job.lossError;
    await this.#request(type, { job: job.name, ...members }, job);
  }

  // Requests.

  #request(type: string, payload: unknown, job?: HubJob): Promise<void> {
    const ref = `work ${++this.#lastRef}`;
    const request = { ...Promise.withResolvers<void>(), job };
    this.#pendingRequests.set(ref, request);
    this.#client.sendControl(type, payload, ref);
    return request.promise.finally(() => this.#pendingRequests.delete(ref));
  }

  #receiveError(reason: string, ref: unknown, isRefused: boolean | undefined, code: ErrorCode = "failed"): void {
    const error = new BusError(code, `${this.#url}: ${reason}`);
    if (ref === JOIN_REF) return this.#fail(error);
    const pending = this.#pendingRequests.get(ref);
    if (isRefused && pending?.job !== undefined) this.#markJobLost(pending.job, error);
    pending?.reject(error);
  }
}

/** Splits output into chunks that each fit in a message. No cut splits a surrogate pair. */
function splitOutput({ text, skipped }: JobOutput, length: number): JobOutput[] {
  const chunks: JobOutput[] = [];
  for (let start = 0, end; start < text.length; start = end) {
    end = start + Math.max(2, length);
    if (/[\udc00-\udfff]/.test(text.charAt(end))) end--;
    chunks.push({ text: text.slice(start, end), skipped: start === 0 ? skipped : 0 });
  }
  return chunks;
}

/**
 * Parses an envelope so that the payload of a job can be written again byte for byte. That takes longer if the payload
 * may hold a number.
 */
function parsePreservingNumbers(text: string): unknown {
  const parsed: unknown = JSON.parse(text);
  const { payload: job } = toRecord(parsed);
  const { event } = toRecord(job);
  const { payload, payload_base64 } = toRecord(event);
  const isPlain = payload === null || !["object", "number"].includes(typeof payload) || payload_base64 !== undefined;
  if (isPlain) return parsed;
  const exact = {
    ...toRecord(event),
    payload: new ExactJson(text).getExactMember(payload, "payload", "event", "payload"),
  };
  return { ...toRecord(parsed), payload: { ...toRecord(job), event: exact } };
}
