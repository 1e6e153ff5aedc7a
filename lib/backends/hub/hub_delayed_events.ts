/**
 * The delayed and the recurring events of a hub's bus, over the hub's HTTP.
 *
 * @module
 */
import type { DelayedEvent, DelayedEvents } from "../../bus/delayed.ts";
import { HubApi } from "./hub_api.ts";
import type { Transport } from "./transport.ts";

/** The delayed events of one hub. */
export class HubDelayedEvents implements DelayedEvents {
  readonly #api: HubApi;

  /** @param transport transport to the hub */
  constructor(transport: Transport) {
    this.#api = new HubApi(transport, "delayed events");
  }

  async list(): Promise<readonly DelayedEvent[]> {
    const events = await this.#api.requestJson<(DelayedEvent & { readonly tz?: string })[]>("GET", "later");
    return events.map(({ tz, ...event }) => tz === undefined ? event : { ...event, timeZone: tz });
  }

  async cancel(id: string): Promise<boolean> {
    return await this.#api.requestOptional("DELETE", `later?${new URLSearchParams({ id })}`) !== undefined;
  }
}
