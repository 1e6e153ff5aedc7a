/**
 * The delayed and the recurring events of a hub's bus, over the hub's HTTP.
 *
 * @module
 */
import type { DelayedEvent, DelayedEvents } from "../../core/bus/delayed.ts";
import type { EventParts } from "../../core/event/event.ts";
import { decodeBase64 } from "../../platform/encoding/base64.ts";
import type { DelayedPage, DelayedPageQuery } from "../../protocols/hub/delayed_page.ts";
import { HubApi } from "./hub_api.ts";
import type { Transport } from "./transport.ts";

type EncodedEvent = Omit<EventParts, "payload"> & { readonly payload_base64: string };

/** The delayed events of one hub. */
export class HubDelayedEvents implements DelayedEvents {
  readonly #api: HubApi;

  constructor(transport: Transport) {
    this.#api = new HubApi(transport, "delayed events");
  }

  async list(): Promise<readonly DelayedEvent[]> {
    const events = await this.#api.requestJson<(DelayedEvent & { readonly tz?: string })[]>("GET", "later");
    return events.map(({ tz, ...event }) => tz === undefined ? event : { ...event, timeZone: tz });
  }

  /** Lists some of the events, with the start of their payloads. */
  listPage({ kind, topic, offset, limit }: DelayedPageQuery): Promise<DelayedPage> {
    const query = new URLSearchParams({ kind, topic, offset: String(offset), limit: String(limit) });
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
}
