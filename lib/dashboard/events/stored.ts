/**
 * Reads events that the hub's bus keeps: the last ones, those from a time on, or the last one of each topic.
 *
 * @module
 */
import type { HubAddress } from "../../backends/hub/address.ts";
import { type ClientObserver, HubClient } from "../../backends/hub/hub_client.ts";
import { createUrlTransport } from "../../backends/hub/transport.ts";
import type { RawSubscribeOptions } from "../../core/bus/bus.ts";
import type { PageEvent } from "./ring.ts";

/** A request for stored events. */
export interface StoredRequest {
  /** Filters, of which an event must match one. */
  readonly filters: readonly string[];
  /** Position of the first event. */
  readonly from: RawSubscribeOptions["from"];
  /**
   * Only events before this time are read.
   *
   * @default now
   */
  readonly before?: string;
  /**
   * Texts that the hub searches for: it sends only events that contain each of them.
   *
   * @default {[]}
   */
  readonly texts?: readonly string[];
  /**
   * Called during a search for `texts` with the time that the hub has reached: at the first event, then once a second.
   */
  readonly onProgress?: (time: string) => void;
}

/** Reads events, as {@linkcode readStored} does, from the page's hub. */
export type ReadStored = (
  request: StoredRequest,
  onEvent: (event: PageEvent) => boolean,
  signal: AbortSignal,
) => Promise<boolean>;

/**
 * Reads events in the order of the bus. If the connection closes, it connects again and goes on.
 *
 * @param onEvent called with each event; returns whether it wants more
 * @param observer is told of the connection
 * @returns whether `onEvent` has received all requested events
 * @throws {BusError} If the hub refuses: the bus keeps no events, or the user may not read them.
 */
export async function readStored(
  address: HubAddress,
  { filters, from, before, texts = [], onProgress }: StoredRequest,
  onEvent: (event: PageEvent) => boolean,
  signal: AbortSignal,
  observer: ClientObserver = {},
): Promise<boolean> {
  if (filters.length === 0) return true;
  if (signal.aborted) return false;
  const { promise, resolve, reject } = Promise.withResolvers<boolean>();
  const client = new HubClient({ ...createUrlTransport(address), name: "the hub" });
  client.observers.add(observer);
  client.subscriptions.add({
    filters,
    from,
    until: before === undefined ? "now" : { before },
    texts: texts.length > 0 ? texts : undefined,
    onEvent({ topic, envelope: { at, time = "", deadline }, text }) {
      if (onEvent({ id: at, topic, time, line: text, deadline })) return;
      resolve(false);
      // Closes the client at once, since more events may be in flight.
      client.close();
    },
    onSearched: onProgress,
    onComplete: () => resolve(true),
    onFailure: reject,
  });
  const stop = () => resolve(false);
  signal.addEventListener("abort", stop);
  try {
    return await promise;
  } finally {
    signal.removeEventListener("abort", stop);
    client.close();
  }
}
