/**
 * A client of a hub's HTTP API, which manages work groups and delayed events.
 *
 * @module
 */
import {
  type DelayedEvent,
  type DelayedEvents,
  type DelayedQuery,
  matchesDelayedQuery,
} from "../../core/bus/delayed.ts";
import type { EventParts } from "../../core/event/event.ts";
import { escapeFilter } from "../../core/filter/foreign_wildcard.ts";
import { formatJobAction } from "../../core/work/fields.ts";
import type { JobLease, LeaseAction, SettleResult } from "../../core/work/job.ts";
import { PartialRetryError } from "../../core/work/rules.ts";
import {
  checkGroupName,
  type DeadJobsOptions,
  type GroupStatus,
  type JobDetails,
  type JobRange,
  type JobState,
  type JobStatus,
  type ListedJob,
  type RawWorkGroups,
  type RetryJobsOptions,
  type WorkerStatus,
} from "../../core/work/work.ts";
import { decodeBase64 } from "../../platform/encoding/base64.ts";
import { extractRawField, parseJson } from "../../platform/encoding/json.ts";
import { BusError, markPublic, prefixLocation } from "../../platform/errors/bus_error.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import type { DelayedPage, DelayedPageQuery } from "../../protocols/hub/delayed_page.ts";
import { formatLeaseToken } from "../../protocols/hub/lease_token.ts";
import { checkStatus, formatHttpRefusal, type HubResponse } from "./http_request.ts";
import type { Transport } from "./transport.ts";

/** The requests to one hub about one subject. Each failure is a {@linkcode BusError}. */
class HubApi {
  readonly #transport: Transport;
  readonly #subject: string;

  /** @param subject the name of the resource in errors, such as `work groups` */
  constructor(transport: Transport, subject: string) {
    this.#transport = transport;
    this.#subject = subject;
  }

  /** Sends a request, and parses its response. */
  async requestJson<Result>(method: string, path: string, body?: string): Promise<Result> {
    return this.parse(this.#checkStatus(await this.#request(method, path, body)));
  }

  /** Sends a request. Returns `undefined` if the hub responds with 404. */
  async requestOptional(method: string, path: string): Promise<HubResponse | undefined> {
    const response = await this.#request(method, path);
    return response.status === 404 ? undefined : this.#checkStatus(response);
  }

  /** Sends a request, and returns its status: one of success, or one of the `expected` others. */
  async requestStatus(method: string, path: string, body: string, expected: readonly number[]): Promise<number> {
    const response = await this.#request(method, path, body);
    return expected.includes(response.status) ? response.status : this.#checkStatus(response).status;
  }

  /** Parses a response. A hub responds with the types of its bus, and without a body for `void`. */
  parse<Result>({ text }: HubResponse): Result {
    const { name } = this.#transport;
    try {
      return text === "" ? undefined as Result : JSON.parse(text);
    } catch (error) {
      throw new BusError("failed", `${name} has answered with a text that is not JSON, so it is not a hub`, {
        cause: error,
      });
    }
  }

  async #request(method: string, path: string, body?: string): Promise<HubResponse> {
    const errorPrefix = `cannot ask ${this.#transport.name} ${
      method === "GET" ? "for" : "to change"
    } its ${this.#subject}`;
    await this.#transport.tokens?.refresh();
    let response;
    try {
      response = await this.#transport.request?.(method, path, body);
    } catch (error) {
      const reason = await this.#transport.explainRequest?.(error) ?? errorReason(error);
      throw new BusError("unavailable", `${errorPrefix}: ${reason}`, { cause: error });
    }
    if (response === undefined) throw new BusError("unsupported", `${errorPrefix}: use the hub's URL`);
    return response;
  }

  #checkStatus(response: HubResponse): HubResponse {
    const { name } = this.#transport;
    // A response without a code may be the page of a proxy, which can name the hub's address.
    return checkStatus(
      response,
      (reason) => response.code === undefined ? `${name}: ${reason}` : prefixLocation(name, reason),
    );
  }
}

/**
 * Checks `/readyz` of a hub. A server without that route passes.
 *
 * @throws {BusError} If the hub reports that it is not ready.
 */
export async function checkHubReady(transport: Transport): Promise<void> {
  // A ping reports a hub that cannot be reached.
  const response = await transport.request?.("GET", "readyz").catch(() => undefined);
  if (response?.status !== 503) return;
  const privateReason = formatHttpRefusal(response);
  throw new BusError("unavailable", { ...markPublic("its upstream hub is not ready"), privateReason });
}

/** Number of ids in a request. A hub limits the size of its body, and must answer before the timeout. */
const MAX_IDS_PER_REQUEST = 1000;

/** The work groups of one hub. */
export class HubGroups implements RawWorkGroups {
  readonly #api: HubApi;

  constructor(transport: Transport) {
    this.#api = new HubApi(transport, "work groups");
  }

  async list(): Promise<readonly GroupStatus[]> {
    return await this.#api.requestJson("GET", "work");
  }

  async workers(group: string): Promise<readonly WorkerStatus[]> {
    return await this.#api.requestJson("GET", `${formatGroupPath(group)}/workers`);
  }

  /** @param query further parameters of the request */
  async jobs(
    group: string,
    states?: readonly JobState[],
    query?: Record<string, string> | string[][],
  ): Promise<ListedJob[]> {
    if (states?.length === 0) return [];
    const parameters = new URLSearchParams(query);
    for (const state of states ?? []) parameters.append("state", state);
    return await this.#api.requestJson("GET", `${formatGroupPath(group)}?${parameters}`);
  }

  firstJobs(group: string, { states, filters = [], order, limit }: JobRange): Promise<ListedJob[]> {
    const query = [
      ["order", order],
      ["limit", String(limit)],
      ...filters.map((filter) => ["filter", escapeFilter(filter)]),
    ];
    return this.jobs(group, states, query);
  }

  async job(group: string, id: string): Promise<JobDetails | undefined> {
    const response = await this.#fetchJobPart(group, "job", id);
    const job = response && this.#api.parse<JobDetails>(response);
    const result = job && response && extractRawField(response.text, "result");
    return job && result !== undefined ? { ...job, result: parseJson(result) } : job;
  }

  async payload(group: string, id: string): Promise<Uint8Array | undefined> {
    return (await this.#fetchJobPart(group, "payload", id))?.bytes;
  }

  async *payloads(group: string, jobs: readonly JobStatus[]): AsyncIterable<[JobStatus, Uint8Array | undefined]> {
    for (const job of jobs) yield [job, await this.payload(group, job.id)];
  }

  previews(group: string, state: JobState, order: "oldest" | "newest", limit: number): Promise<ListedJob[]> {
    return this.jobs(group, [state], { search: "", order, limit: String(limit) });
  }

  async settle(group: string, lease: JobLease, action: LeaseAction): Promise<SettleResult> {
    const { text, reason, result, ...parameters } = formatJobAction(action);
    const query = new URLSearchParams(parameters);
    const path = `${formatGroupPath(group)}/${formatLeaseToken(lease)}/${action.type}?${query}`;
    const status = await this.#api.requestStatus("POST", path, text ?? reason ?? result ?? "", [404, 410]);
    return status === 404 ? "lost" : status === 410 ? "cancelled" : "ok";
  }

  cancel(group: string, ids: readonly string[]): Promise<number> {
    return this.#changeJobs(group, "cancel", ids);
  }

  async pause(group: string): Promise<void> {
    await this.#api.requestJson("POST", `${formatGroupPath(group)}/pause`);
  }

  async resume(group: string): Promise<void> {
    await this.#api.requestJson("POST", `${formatGroupPath(group)}/resume`);
  }

  retry(group: string, ids?: readonly string[], options?: RetryJobsOptions & DeadJobsOptions): Promise<number> {
    return this.#changeJobs(group, "retry", ids, options);
  }

  async drop(group: string, ids?: readonly string[], options: DeadJobsOptions = {}): Promise<number> {
    const { deadOnly, clearDiscarded = ids === undefined } = options;
    const count = await this.#changeJobs(group, "drop", ids, { deadOnly });
    // Only `*` resets the count of discarded jobs.
    return clearDiscarded ? count + await this.#changeJobs(group, "drop", ["*"]) : count;
  }

  async removeFilter(group: string, filter: string): Promise<void> {
    await this.#api.requestJson("POST", `${formatGroupPath(group)}/remove-filter?${new URLSearchParams({ filter })}`);
  }

  async delete(group: string): Promise<void> {
    await this.#api.requestJson("DELETE", formatGroupPath(group));
  }

  /** Changes jobs in batches. It lists all dead jobs only once, so a job that dies again is not retried twice. */
  async #changeJobs(
    group: string,
    action: "cancel" | "retry" | "drop",
    requestedIds: readonly string[] | undefined,
    { restart, deadOnly }: RetryJobsOptions & DeadJobsOptions = {},
  ): Promise<number> {
    const query = new URLSearchParams();
    if (deadOnly || requestedIds === undefined) query.set("state", "dead");
    if (restart === false) query.set("restart", "false");
    const path = `${formatGroupPath(group)}/${action}?${query}`;
    let ids = requestedIds ?? (await this.jobs(group, ["dead"])).map(({ id }) => id);
    // A script may have named an event's file so that its id does not survive as a line.
    if (requestedIds === undefined && ids.some((id) => /\n|\s$/.test(id))) ids = ["*"];
    let conflictReason: string | undefined;
    let count = 0;
    for (let offset = 0; offset < ids.length; offset += MAX_IDS_PER_REQUEST) {
      const body = ids.slice(offset, offset + MAX_IDS_PER_REQUEST).join("\n");
      try {
        count += (await this.#api.requestJson<{ readonly jobs: number }>("POST", path, body)).jobs;
      } catch (error) {
        // A job whose event was removed must not stop the later batches.
        if (!(error instanceof PartialRetryError) || ids.length <= MAX_IDS_PER_REQUEST) throw error;
        count += error.retriedCount;
        conflictReason ??= error.reason;
      }
    }
    if (conflictReason === undefined) return count;
    const jobs = `${ids.length - count} of the jobs of the group ${group} (retried: ${count})`;
    throw new PartialRetryError(markPublic(`cannot retry ${jobs}: ${conflictReason}`), count, conflictReason);
  }

  /** Asks for a part of a job. Returns `undefined` if the hub does not have it. */
  async #fetchJobPart(group: string, part: "job" | "payload", id: string): Promise<HubResponse | undefined> {
    return await this.#api.requestOptional("GET", `${formatGroupPath(group)}/${part}?${new URLSearchParams({ id })}`);
  }
}

function formatGroupPath(group: string): string {
  checkGroupName(group);
  return `work/${group}`;
}

type EncodedEvent = Omit<EventParts, "payload"> & { readonly payload_base64: string };

/** The delayed events of one hub. */
export class HubDelayedEvents implements DelayedEvents {
  readonly #api: HubApi;

  constructor(transport: Transport) {
    this.#api = new HubApi(transport, "delayed events");
  }

  async list(query: DelayedQuery = {}): Promise<readonly DelayedEvent[]> {
    const events = await this.#api.requestJson<(DelayedEvent & { readonly tz?: string })[]>("GET", "later");
    return events.filter((event) => matchesDelayedQuery(event, query))
      .map(({ tz, ...event }) => tz === undefined ? event : { ...event, timeZone: tz });
  }

  /** Lists some of the events, with the start of their payloads. */
  listPage({ kind, topic, search = "", offset, limit }: DelayedPageQuery): Promise<DelayedPage> {
    const query = new URLSearchParams({ kind, topic, search, offset: String(offset), limit: String(limit) });
    return this.#api.requestJson("GET", `later/page?${query}`);
  }

  async read(id: string): Promise<EventParts | undefined> {
    const response = await this.#api.requestOptional("GET", `later/event?${new URLSearchParams({ id })}`);
    if (response === undefined) return undefined;
    const { payload_base64: base64, ...event } = this.#api.parse<EncodedEvent>(response);
    return { ...event, payload: decodeBase64(base64) };
  }

  async cancel(id: string): Promise<boolean> {
    return await this.#api.requestOptional("DELETE", `later?${new URLSearchParams({ id })}`) !== undefined;
  }

  async cancelKey(topic: string, key: string): Promise<boolean> {
    return await this.#api.requestOptional("DELETE", `later?${new URLSearchParams({ topic, key })}`) !== undefined;
  }
}
