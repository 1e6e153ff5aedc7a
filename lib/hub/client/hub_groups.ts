/**
 * The work groups of a hub's bus, over the hub's HTTP.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import { checkGroupName, type GroupStatus, type JobState, type JobStatus, type WorkGroups } from "../../bus/work.ts";
import { messageOf, missingPermission } from "../../internal/errors.ts";
import type { Transport } from "./transport.ts";

/** Number of ids in a request. A hub limits the size of its body. */
const IDS_A_REQUEST = 1000;

/** The work groups of one hub. */
export class HubGroups implements WorkGroups {
  readonly #transport: Transport;

  /** @param transport transport to the hub */
  constructor(transport: Transport) {
    this.#transport = transport;
  }

  async list(): Promise<readonly GroupStatus[]> {
    return await this.#ask("GET", "work");
  }

  /**
   * Lists jobs, as {@linkcode WorkGroups.jobs} does.
   *
   * @param limit maximum number of jobs `@default all`
   */
  async jobs(group: string, states?: readonly JobState[], limit?: number): Promise<readonly JobStatus[]> {
    if (states?.length === 0) return [];
    const parameters = new URLSearchParams(states?.map((state) => ["state", state]));
    if (limit !== undefined) parameters.set("limit", String(limit));
    return await this.#ask("GET", `${pathOf(group)}?${parameters}`);
  }

  retry(group: string, ids?: readonly string[]): Promise<number> {
    return this.#change(`${pathOf(group)}/retry`, ids);
  }

  drop(group: string, ids?: readonly string[]): Promise<number> {
    return this.#change(`${pathOf(group)}/drop`, ids);
  }

  async delete(group: string): Promise<void> {
    await this.#ask("DELETE", pathOf(group));
  }

  async #change(path: string, ids: readonly string[] | undefined): Promise<number> {
    if (ids === undefined) return await this.#changeSome(path, "*");
    let count = 0;
    for (let at = 0; at < ids.length; at += IDS_A_REQUEST) {
      count += await this.#changeSome(path, ids.slice(at, at + IDS_A_REQUEST).join("\n"));
    }
    return count;
  }

  async #changeSome(path: string, ids: string): Promise<number> {
    const { jobs } = await this.#ask<{ readonly jobs: number }>("POST", path, ids);
    return jobs;
  }

  /** Sends a request. The hub's answers have the types of {@linkcode WorkGroups}. */
  async #ask<Answer>(method: string, path: string, body?: string): Promise<Answer> {
    const { name } = this.#transport;
    let answer;
    try {
      answer = await this.#transport.request?.(method, path, body);
    } catch (error) {
      const reason = missingPermission(messageOf(error)) ?? messageOf(error);
      throw new BusError(`cannot ask ${name} for its work groups: ${reason}`, { cause: error });
    }
    if (answer === undefined) throw new BusError(`cannot ask ${name} for its work groups: use the hub's URL`);
    const { status, text } = answer;
    if (status < 200 || status > 299) throw new BusError(`${name}: ${text.trimEnd() || `the answer was ${status}`}`);
    try {
      return text === "" ? undefined as Answer : JSON.parse(text);
    } catch (error) {
      throw new BusError(`${name} has answered with a text that is not JSON, so it is not a hub`, { cause: error });
    }
  }
}

function pathOf(group: string): string {
  checkGroupName(group);
  return `work/${group}`;
}
