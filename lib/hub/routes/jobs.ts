/**
 * Jobs for workers that have only HTTP. `POST /work/GROUP` waits for a job, and further requests act on it.
 *
 * No connection shows that such a worker has vanished, so each job gets a lease. The bus stores the lease, and any hub
 * of the bus accepts its token.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../async/event_loop.ts";
import type { Access } from "../../auth/access.ts";
import { concatenated } from "../../encoding/bytes.ts";
import { jsonOf, safeJson } from "../../event/json.ts";
import { wordOfTopic } from "../../event/topic.ts";
import { uncached } from "../../http/app.ts";
import { encodeHeader, withPlus } from "../../http/event_message.ts";
import { HttpError } from "../../network/http_error.ts";
import { messageOf } from "../../runtime/errors.ts";
import { findRefusal, JobSession, mayUseLease } from "../../server/job_session.ts";
import {
  count,
  type Fields,
  OPTION_NAMES,
  parseField,
  parseJobAction,
  parseLeaseTime,
  parseWorkOptions,
} from "../../work/fields.ts";
import { isAnswer, type Job, type JobLease, type LeaseAction } from "../../work/job.ts";
import type { WorkRequest } from "../../work/work.ts";
import { formatLeaseToken, parseLeaseToken } from "../protocol/lease_token.ts";
import { cloudEventSource } from "./cloud_event.ts";
import { eventResponse } from "./last_event.ts";
import { formatOf, MAX_WAIT_SECONDS, parametersOf, type RequestContext } from "./stream.ts";

/** Default time for which a client waits for a job, in seconds, and the times that it can ask for. */
const WAIT_SECONDS = 30;
const WAIT = { ...count(1, MAX_WAIT_SECONDS), expected: `a number of seconds from 1 to ${MAX_WAIT_SECONDS}` };

/** Default time for which a client has a job, in milliseconds. */
const LEASE_MS = 60_000;

/** Maximum number of leases that the hub watches for revoked tokens. */
const MAX_WATCHED_LEASES = 65_536;

/** The parameters of each action. The body is the text of `log`, and the reason of an answer. */
const ACTION_PARAMETERS: Readonly<Record<LeaseAction["type"], readonly string[]>> = {
  done: [],
  retry: ["delay"],
  fail: [],
  release: ["delay"],
  extend: ["lease"],
  log: ["skipped"],
};

/** A request for a path of a group, from a client that may work in that group. */
export interface GroupRequest extends RequestContext {
  readonly request: Request;
  readonly group: string;
  /** The lease in the path, if it has one. */
  readonly token: string;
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
  /** The sessions of the requests that wait for a job. */
  readonly #waiting = new Set<JobSession>();
  /** The leases that end early if their client loses its permissions, by secret. */
  readonly #watched = new Map<string, LeaseWatch>();

  /** @param log receives messages for the operator */
  constructor(log: (message: string) => void) {
    this.#log = log;
  }

  /**
   * Waits for a job, and leases it to the client.
   *
   * @returns the job; a response without content if there was none in time
   * @throws {HttpError} If a parameter is invalid.
   * @throws {BusError} If the client may not join the group, or the group refuses the worker.
   */
  async take(context: GroupRequest): Promise<Response> {
    const { request, group, address, bus, responses } = context;
    const parameters = parametersOf(request, ["filter", ...OPTION_NAMES, "wait", "lease", "format"], "filter");
    const fields = toFields(Object.fromEntries(parameters));
    const filters = parameters.has("filter") ? parameters.getAll("filter").map(withPlus) : undefined;
    const work = { group, filters, options: parseWorkOptions(fields) };
    const waitMs = 1000 * (parseField(fields, "wait", WAIT) ?? WAIT_SECONDS);
    const leaseMs = parseLeaseTime(fields) ?? LEASE_MS;
    const format = formatOf(request, parameters);
    if (this.#watched.size >= MAX_WATCHED_LEASES) {
      throw new HttpError(503, "the hub keeps too many jobs of HTTP clients; retry later", { "retry-after": "5" });
    }
    // It takes a millisecond to open a group.
    if (isTurnOver()) await yieldToEventLoop();

    let { access } = context;
    const session = new JobSession(bus, work, { name: "HTTP client", access: () => access });
    this.#waiting.add(session);
    try {
      await session.ready;
      const source = format === "cloudevents" ? await cloudEventSource(bus) : undefined;
      // The permissions may have changed while the group was opened.
      access = await context.accessNow();
      session.checkAccess();
      const mayRead = (changed: Access) => findRefusal(changed, work) === undefined;
      const reader = { request, access, address, kind: "worker", filters: filters ?? [], group, mayRead } as const;
      const secret = crypto.randomUUID();
      const job = await responses.wait(reader, waitMs, async (signal) => {
        const taken = await session.take(signal);
        const standing = taken && await session.settle(taken.name, { type: "lease", secret, leaseMs });
        return standing === "ok" ? taken?.job : undefined;
      });
      if (job === undefined) return new Response(null, { status: 204 });
      const lease = { id: job.id, topic: job.topic, secret };
      if (access !== undefined) this.#watch(work, lease, leaseMs, context);
      // To format a large job takes long.
      if (isTurnOver()) await yieldToEventLoop();
      const token = formatLeaseToken(lease);
      return format === "ndjson" ? formatJobLine(job, token) : addJobHeaders(eventResponse(job, source), job, token);
    } finally {
      await session.close().catch((error) => this.#logFailure(group, error));
      this.#waiting.delete(session);
    }
  }

  /**
   * Performs an action on a leased job.
   *
   * @param body the output, or the reason of an answer
   * @throws {HttpError} If a parameter is invalid, or the client does not have the job or should stop it.
   * @throws {BusError} If the group could not record the action.
   */
  async settle(context: GroupRequest, type: LeaseAction["type"], body: string): Promise<Response> {
    const { request, group, token, bus, accessNow } = context;
    const parameters = Object.fromEntries(parametersOf(request, ACTION_PARAMETERS[type]));
    const action = parseJobAction(type, toFields({ ...parameters, text: body, reason: body.trimEnd() || undefined }));
    const lease = parseLeaseToken(token);
    const access = await accessNow();
    // A client that may not read the job's event must not discover that the job exists.
    if (lease === undefined || (access !== undefined && !mayUseLease(access, group, lease))) throw noSuchJob();
    const standing = await bus.groups?.settle(group, lease, action) ?? "lost";
    if (standing === "lost") throw noSuchJob();
    if (isAnswer(action)) this.#watched.get(lease.secret)?.end();
    if (action.type === "extend") this.#watched.get(lease.secret)?.extend(action.leaseMs);
    if (standing === "cancelled") throw new HttpError(410, "the job was cancelled: stop it, then release it");
    return new Response(null, { status: 204 });
  }

  /** Ends the waits for jobs. The leases stay on the bus. */
  async close(): Promise<void> {
    await Promise.allSettled(Array.from(this.#waiting, (session) => session.close()));
    for (const watch of this.#watched.values()) watch.end();
  }

  /** Gives a job back as soon as its client may not have it any more. */
  #watch({ group, options }: WorkRequest, lease: JobLease, leaseMs: number, { bus, keep }: RequestContext): void {
    const stop = keep(async (access) => {
      if (access !== undefined && mayUseLease(access, group, lease)) return;
      end();
      const release = { type: "release", delayMs: options.graceMs, reason: "the worker lost its permission" } as const;
      await bus.groups?.settle(group, lease, release).catch((error) => this.#logFailure(group, error));
    });
    const end = () => {
      clearTimeout(timer);
      stop();
      this.#watched.delete(lease.secret);
    };
    const extend = (newMs = leaseMs) => {
      leaseMs = newMs;
      clearTimeout(timer);
      timer = setTimeout(end, leaseMs);
    };
    let timer = setTimeout(end, leaseMs);
    this.#watched.set(lease.secret, { extend, end });
  }

  #logFailure(group: string, error: unknown): void {
    this.#log(`cannot give back the job of an HTTP client in the group ${group}: ${messageOf(error)}`);
  }
}

function toFields(parameters: Readonly<Record<string, string | undefined>>): Fields {
  return { get: (name) => parameters[name], refuse: (name, problem) => new HttpError(400, `${name}= ${problem}`) };
}

function noSuchJob(): HttpError {
  return new HttpError(404, "there is no such job: it has been answered, or its time was up and another worker has it");
}

/** Adds the lease token, attempt and topic of a job to a response. */
function addJobHeaders(response: Response, { topic, attempt }: Job, token: string): Response {
  response.headers.set("ollie-job", token);
  response.headers.set("ollie-attempt", String(attempt));
  response.headers.set("ollie-topic", encodeHeader(wordOfTopic(topic)));
  return response;
}

/** Formats a job as an event on a line, with its token and its attempt. */
function formatJobLine(job: Job, token: string): Response {
  const members = safeJson(`,"attempt":${job.attempt},"job":"${token}"}\n`);
  return uncached(concatenated([jsonOf(job).subarray(0, -1), members]), "application/x-ndjson");
}
