/**
 * Jobs for workers that have only HTTP. `POST /work/GROUP` waits for a job, and further requests act on it.
 *
 * No connection shows that such a worker has vanished, so each job gets a lease. The bus stores the lease, and any hub
 * of the bus accepts its token.
 *
 * @module
 */
import type { RawEvent } from "../../../core/event/event.ts";
import { encodeEventJson, encodeTerminalSafeJson, type PayloadEncoding } from "../../../core/event/json.ts";
import { sanitizeTopic } from "../../../core/event/topic.ts";
import { unescapeProgramFilter } from "../../../core/filter/foreign_wildcard.ts";
import { isAnswer, type JobLease, type LeaseAction } from "../../../core/work/job.ts";
import type { LeasedJob, LeaseTerms, WorkRequest } from "../../../core/work/work.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { concatBytes } from "../../../platform/encoding/bytes.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { createOverloadError, HttpError } from "../../../platform/network/http_error.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { formatLeaseToken, parseLeaseToken } from "../../../protocols/hub/lease_token.ts";
import { createUncachedResponse } from "../../http/app.ts";
import { encodeHeader } from "../../http/event_message.ts";
import { JobSession, toProxyRequest } from "../../shared/job_session.ts";
import type { Input } from "../api/operation.ts";
import type { TAKE_JOB } from "../api/work.ts";
import { getCloudEventSource } from "./cloud_event.ts";
import { createEventResponse } from "./last_event.ts";
import { negotiateFormat, type RequestContext } from "./stream.ts";

/** Default maximum number of leases that the hub watches for revoked tokens. */
const MAX_WATCHED_LEASES = 65_536;

/** The name of a worker that has named none. */
const CLIENT_NAME = "HTTP client";

/** A request for a path of a group, from a client that may work in that group. */
export interface GroupRequest extends RequestContext {
  readonly group: string;
}

/** A request for a job. */
interface JobPoll {
  readonly context: GroupRequest;
  readonly workRequest: WorkRequest;
  readonly terms: LeaseTerms;
  readonly waitMs: number;
}

/** Watches the permissions of a lease's client until the lease expires. */
interface LeaseWatch {
  /** Restarts the timer, optionally with a new duration. */
  extend(leaseMs?: number): void;
  end(): void;
}

/** The jobs of HTTP clients. */
export class HttpJobs {
  readonly #log: (message: string) => void;
  readonly #maxLeases: number;
  /** The sessions of the requests that wait for a job. */
  readonly #waitingSessions = new Set<JobSession>();
  /** The leases that end early if their client loses its permissions, by secret. */
  readonly #leaseWatches = new Map<string, LeaseWatch>();

  constructor(log: (message: string) => void, maxLeases = MAX_WATCHED_LEASES) {
    this.#log = log;
    this.#maxLeases = maxLeases;
  }

  /**
   * Waits for a job, and leases it to the client.
   *
   * @returns the job; a response without content if there was none in time
   * @throws {HttpError} If the hub has too many leases.
   * @throws {BusError} If the client may not join the group, or the group refuses the worker.
   */
  async take(context: GroupRequest, { query }: Input<typeof TAKE_JOB>): Promise<Response> {
    const { request, group, bus, visitor } = context;
    const { filter, wait, lease: leaseMs, format: named, payload: encoding, ...fields } = query;
    const { backoff: backoffMs, grace: graceMs, "group-limit": limit, "limit-per-id": limitPerId, ...options } = fields;
    const filters = filter?.map(unescapeProgramFilter);
    const workRequest = { group, filters, options: { ...options, backoffMs, graceMs, limit, limitPerId } };
    const format = named === "json" ? named : negotiateFormat(request, { format: named, payload: encoding });
    if (this.#leaseWatches.size >= this.#maxLeases) {
      throw createOverloadError("HTTP clients hold too many job leases on this hub; retry later");
    }
    const source = format === "cloudevents" ? await getCloudEventSource(bus) : undefined;
    // The client may disconnect, or lose its permission, while the claim waits for its commit. Deno watches the
    // connection only from the first access to the signal on.
    const { signal } = request;
    const mayTake = ({ topic, payload }: RawEvent) =>
      !signal.aborted && visitor.mayRead(topic, payload) && visitor.findJoinRefusal(workRequest) === undefined;
    const terms = { secret: crypto.randomUUID(), leaseMs, mayTake };
    const poll = { context, workRequest, terms, waitMs: wait * 1000 };
    // It takes a millisecond to open a group.
    if (isTurnOver()) await waitForTurn();
    const job = await takeReadyJob(poll) ?? await this.#waitForJob(poll);
    if (job === undefined) return new Response(null, { status: 204 });
    const { event } = job;
    const lease = { id: event.id, topic: event.topic, secret: terms.secret };
    if (visitor.access !== undefined) this.#watchLease(workRequest, lease, leaseMs, context);
    // To format a large job takes long.
    if (isTurnOver()) await waitForTurn();
    const token = formatLeaseToken(lease);
    return format === "json" || format === "ndjson"
      ? formatJobLine(job, token, encoding, format)
      : createEventResponse(event, source, createJobHeaders(job, token));
  }

  /** Joins the group until a job comes, and leases that. */
  async #waitForJob(poll: JobPoll): Promise<LeasedJob | undefined> {
    const { context: { bus, visitor, responses, group }, workRequest, terms: { secret, leaseMs } } = poll;
    const session = new JobSession(bus, workRequest, { name: CLIENT_NAME, visitor });
    this.#waitingSessions.add(session);
    try {
      await session.ready;
      // The permissions may have changed while the group was opened.
      const job = await responses.waitForEvent(await admitPoll(poll), poll.waitMs, async (signal) => {
        const taken = await session.take(signal);
        const outcome = taken && await session.settle(taken.name, { type: "lease", secret, leaseMs });
        return outcome === "ok" ? taken?.job : undefined;
      });
      return job && { event: job, attempt: job.attempt };
    } finally {
      await session.close().catch((error) => this.#logFailure(group, error));
      this.#waitingSessions.delete(session);
    }
  }

  /**
   * Performs an action on a leased job.
   *
   * @param token the token that identifies the lease
   * @throws {HttpError} If the client does not have the job or should stop it.
   * @throws {BusError} If the group could not record the action.
   */
  async settle({ group, bus, visitor }: GroupRequest, token: string, action: LeaseAction): Promise<Response> {
    const lease = parseLeaseToken(token);
    await visitor.refresh();
    // A client that may not read the job's event must not discover that the job exists.
    if (lease === undefined || !visitor.mayUseLease(group, lease)) throw jobNotFoundError();
    const outcome = await bus.groups?.settle(group, lease, action) ?? "lost";
    if (outcome === "lost") throw jobNotFoundError();
    if (isAnswer(action)) this.#leaseWatches.get(lease.secret)?.end();
    if (action.type === "extend") this.#leaseWatches.get(lease.secret)?.extend(action.leaseMs);
    if (outcome === "cancelled") throw new HttpError(410, "the job was cancelled: stop it, then release it");
    return new Response(null, { status: 204 });
  }

  /** Ends the waits for jobs. The leases stay on the bus. */
  async close(): Promise<void> {
    await Promise.allSettled(Array.from(this.#waitingSessions, (session) => session.close()));
    for (const watch of this.#leaseWatches.values()) watch.end();
  }

  /** Gives a job back as soon as its client may not have it any more. */
  #watchLease(
    { group, options }: WorkRequest,
    lease: JobLease,
    leaseMs: number,
    { bus, visitor }: RequestContext,
  ): void {
    const { stop } = visitor.watch(async (change) => {
      // After an expiry, the client may log in again. If it cannot, the lease ends by itself.
      if (change instanceof BusError ? change.retryable : visitor.mayUseLease(group, lease)) return;
      end();
      const release = { type: "release", delayMs: options.graceMs, reason: "the worker lost its permission" } as const;
      await bus.groups?.settle(group, lease, release).catch((error) => this.#logFailure(group, error));
    });
    const end = () => {
      realTime.clearTimeout(timer);
      stop();
      this.#leaseWatches.delete(lease.secret);
    };
    const extend = (newMs = leaseMs) => {
      leaseMs = newMs;
      realTime.clearTimeout(timer);
      timer = realTime.setTimeout(end, leaseMs);
    };
    let timer = realTime.setTimeout(end, leaseMs);
    this.#leaseWatches.set(lease.secret, { extend, end });
  }

  #logFailure(group: string, error: unknown): void {
    this.#log(`cannot give back the job of an HTTP client in the group ${group}: ${errorMessage(error)}`);
  }
}

/** Leases a job without a session, if the bus can, and one is ready. */
async function takeReadyJob(poll: JobPoll): Promise<LeasedJob | undefined> {
  const { context: { bus: { groups }, visitor, responses }, workRequest, terms } = poll;
  if (groups?.takeLeased === undefined) return undefined;
  // It waits for no job, so nothing needs to end it. But it counts against the client's limits.
  const response = responses.add(await admitPoll(poll), () => ({ end() {} }));
  try {
    const job = await groups.takeLeased(toProxyRequest(workRequest, { name: CLIENT_NAME, visitor }), terms);
    if (job !== undefined) visitor.record.recordSentEvent(job.event);
    return job;
  } finally {
    responses.delete(response);
  }
}

/** Checks the client's current permissions, and describes it as the reader of a response. */
async function admitPoll({ context: { request, visitor }, workRequest }: JobPoll) {
  await visitor.refresh();
  visitor.checkJoin(workRequest);
  const { group, filters = [] } = workRequest;
  const isPermitted = () => visitor.findJoinRefusal(workRequest) === undefined;
  return { request, visitor, kind: "poll", filters, group, isPermitted } as const;
}

function jobNotFoundError(): HttpError {
  return new HttpError(
    404,
    "there is no such job lease: the job's outcome was already reported, or the lease has expired",
  );
}

/** Returns the headers with the lease token, the attempt and the topic of a job. */
function createJobHeaders({ event: { topic }, attempt }: LeasedJob, token: string): Record<string, string> {
  return { "ollie-job": token, "ollie-attempt": String(attempt), "ollie-topic": encodeHeader(sanitizeTopic(topic)) };
}

/** Formats a job as an event on a line, with its token and its attempt. */
function formatJobLine(job: LeasedJob, token: string, encoding: PayloadEncoding, format: "json" | "ndjson"): Response {
  const fields = encodeTerminalSafeJson(`,"attempt":${job.attempt},"job":"${token}"}\n`);
  return createUncachedResponse(
    concatBytes([encodeEventJson(job.event, encoding).subarray(0, -1), fields]),
    format === "json" ? "application/json" : "application/x-ndjson",
  );
}
