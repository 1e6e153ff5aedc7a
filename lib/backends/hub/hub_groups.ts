/**
 * The work groups of a hub's bus, over the hub's HTTP.
 *
 * @module
 */
import { formatLeaseToken } from "../../hub/protocol/lease_token.ts";
import { formatJobAction } from "../../work/fields.ts";
import type { JobLease, LeaseAction, SettleResult } from "../../work/job.ts";
import {
  checkGroupName,
  type GroupStatus,
  type JobDetails,
  type JobState,
  type JobStatus,
  type WorkGroups,
} from "../../work/work.ts";
import type { HubResponse } from "./http_request.ts";
import { HubApi } from "./hub_api.ts";
import type { Transport } from "./transport.ts";

/** Number of ids in a request. A hub limits the size of its body. */
const IDS_A_REQUEST = 1000;

/** The work groups of one hub. */
export class HubGroups implements WorkGroups {
  readonly #api: HubApi;

  /** @param transport transport to the hub */
  constructor(transport: Transport) {
    this.#api = new HubApi(transport, "work groups");
  }

  async list(): Promise<readonly GroupStatus[]> {
    return await this.#api.ask("GET", "work");
  }

  /** Lists up to `limit` jobs in some states, the newest first. */
  newestJobs(group: string, states: readonly JobState[], limit: number): Promise<readonly JobStatus[]> {
    return this.jobs(group, states, { order: "newest", limit: String(limit) });
  }

  /** @param query further parameters of the request */
  async jobs(group: string, states?: readonly JobState[], query?: Record<string, string>): Promise<JobStatus[]> {
    if (states?.length === 0) return [];
    const parameters = new URLSearchParams(query);
    for (const state of states ?? []) parameters.append("state", state);
    return await this.#api.ask("GET", `${formatGroupPath(group)}?${parameters}`);
  }

  async job(group: string, id: string): Promise<JobDetails | undefined> {
    const response = await this.#find(group, "job", id);
    return response && this.#api.parse<JobDetails>(response);
  }

  async payload(group: string, id: string): Promise<Uint8Array | undefined> {
    return (await this.#find(group, "payload", id))?.bytes;
  }

  async settle(group: string, lease: JobLease, action: LeaseAction): Promise<SettleResult> {
    const { text, reason, ...parameters } = formatJobAction(action);
    const query = new URLSearchParams(parameters);
    const path = `${formatGroupPath(group)}/${formatLeaseToken(lease)}/${action.type}?${query}`;
    const status = await this.#api.findStatus("POST", path, text ?? reason ?? "", [404, 410]);
    return status === 404 ? "lost" : status === 410 ? "cancelled" : "ok";
  }

  cancel(group: string, ids: readonly string[]): Promise<number> {
    return this.#change(`${formatGroupPath(group)}/cancel`, ids);
  }

  async pause(group: string): Promise<void> {
    await this.#api.ask("POST", `${formatGroupPath(group)}/pause`);
  }

  async resume(group: string): Promise<void> {
    await this.#api.ask("POST", `${formatGroupPath(group)}/resume`);
  }

  retry(group: string, ids?: readonly string[]): Promise<number> {
    return this.#change(`${formatGroupPath(group)}/retry`, ids);
  }

  drop(group: string, ids?: readonly string[]): Promise<number> {
    return this.#change(`${formatGroupPath(group)}/drop`, ids);
  }

  async delete(group: string): Promise<void> {
    await this.#api.ask("DELETE", formatGroupPath(group));
  }

  async #change(path: string, ids: readonly string[] | undefined): Promise<number> {
    const send = async (body: string) => (await this.#api.ask<{ readonly jobs: number }>("POST", path, body)).jobs;
    if (ids === undefined) return await send("*");
    let count = 0;
    for (let at = 0; at < ids.length; at += IDS_A_REQUEST) {
      count += await send(ids.slice(at, at + IDS_A_REQUEST).join("\n"));
    }
    return count;
  }

  /** Asks for a part of a job. Returns `undefined` if the hub does not have it. */
  async #find(group: string, part: "job" | "payload", id: string): Promise<HubResponse | undefined> {
    return await this.#api.find("GET", `${formatGroupPath(group)}/${part}?${new URLSearchParams({ id })}`);
  }
}

function formatGroupPath(group: string): string {
  checkGroupName(group);
  return `work/${group}`;
}
