/**
 * The work groups of a hub's bus, over the hub's HTTP.
 *
 * @module
 */
import { formatJobAction } from "../../core/work/fields.ts";
import type { JobLease, LeaseAction, SettleResult } from "../../core/work/job.ts";
import {
  checkGroupName,
  type GroupStatus,
  type JobDetails,
  type JobState,
  type JobStatus,
  type ListedJob,
  type WorkerStatus,
  type WorkGroups,
} from "../../core/work/work.ts";
import { formatLeaseToken } from "../../protocols/hub/lease_token.ts";
import type { HubResponse } from "./http_request.ts";
import { HubApi } from "./hub_api.ts";
import type { Transport } from "./transport.ts";

/** Number of ids in a request. A hub limits the size of its body. */
const MAX_IDS_PER_REQUEST = 1000;

/** The work groups of one hub. */
export class HubGroups implements WorkGroups {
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
  async jobs(group: string, states?: readonly JobState[], query?: Record<string, string>): Promise<ListedJob[]> {
    if (states?.length === 0) return [];
    const parameters = new URLSearchParams(query);
    for (const state of states ?? []) parameters.append("state", state);
    return await this.#api.requestJson("GET", `${formatGroupPath(group)}?${parameters}`);
  }

  async job(group: string, id: string): Promise<JobDetails | undefined> {
    const response = await this.#fetchJobPart(group, "job", id);
    return response && this.#api.parse<JobDetails>(response);
  }

  async payload(group: string, id: string): Promise<Uint8Array | undefined> {
    return (await this.#fetchJobPart(group, "payload", id))?.bytes;
  }

  async *payloads(group: string, jobs: readonly JobStatus[]): AsyncIterable<[JobStatus, Uint8Array | undefined]> {
    for (const job of jobs) yield [job, await this.payload(group, job.id)];
  }

  async settle(group: string, lease: JobLease, action: LeaseAction): Promise<SettleResult> {
    const { text, reason, ...parameters } = formatJobAction(action);
    const query = new URLSearchParams(parameters);
    const path = `${formatGroupPath(group)}/${formatLeaseToken(lease)}/${action.type}?${query}`;
    const status = await this.#api.requestStatus("POST", path, text ?? reason ?? "", [404, 410]);
    return status === 404 ? "lost" : status === 410 ? "cancelled" : "ok";
  }

  cancel(group: string, ids: readonly string[]): Promise<number> {
    return this.#changeJobs(`${formatGroupPath(group)}/cancel`, ids);
  }

  async pause(group: string): Promise<void> {
    await this.#api.requestJson("POST", `${formatGroupPath(group)}/pause`);
  }

  async resume(group: string): Promise<void> {
    await this.#api.requestJson("POST", `${formatGroupPath(group)}/resume`);
  }

  retry(group: string, ids?: readonly string[]): Promise<number> {
    return this.#changeJobs(`${formatGroupPath(group)}/retry`, ids);
  }

  drop(group: string, ids?: readonly string[]): Promise<number> {
    return this.#changeJobs(`${formatGroupPath(group)}/drop`, ids);
  }

  async delete(group: string): Promise<void> {
    await this.#api.requestJson("DELETE", formatGroupPath(group));
  }

  async #changeJobs(path: string, ids: readonly string[] | undefined): Promise<number> {
    const send = async (body: string) =>
      (await this.#api.requestJson<{ readonly jobs: number }>("POST", path, body)).jobs;
    if (ids === undefined) return await send("*");
    let count = 0;
    for (let offset = 0; offset < ids.length; offset += MAX_IDS_PER_REQUEST) {
      count += await send(ids.slice(offset, offset + MAX_IDS_PER_REQUEST).join("\n"));
    }
    return count;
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
