/**
 * Connects a client that retries while its hub is unreachable, but not when the hub refuses its token.
 *
 * @module
 */
import { parseHubAddress } from "../backends/hub/address.ts";
import { isForbidden } from "../backends/hub/connect_error.ts";
import type { Ending } from "../backends/hub/connection.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import type { HubClientHandlers, HubClientOptions } from "../backends/hub/options.ts";
import { type Transport, transportTo } from "../backends/hub/transport.ts";
import { BusError } from "../errors/bus_error.ts";

/**
 * Returns the transport to a hub.
 *
 * @throws {BusError} If the URL is not a hub's, or the token cannot be sent.
 */
export function toTransport(
  hub: string | URL | Transport,
  { token, ca }: { readonly token?: string; readonly ca?: string },
): Transport {
  return typeof hub === "string" || hub instanceof URL ? transportTo(parseHubAddress(hub, token, ca)) : hub;
}

/**
 * Starts a client. If the hub refuses it, the client fails with the reason, and calls `ended` without a time to retry.
 *
 * @param transport source of its connections
 * @param handlers callbacks of the client
 * @param options of the client
 */
export function connect(transport: Transport, handlers: HubClientHandlers, options: HubClientOptions): HubClient {
  let isAsking = false;

  async function giveUp(ending: Ending): Promise<void> {
    client.pause();
    const reason = await transport.explain?.(ending.reason, ending.status) ?? ending.reason;
    client.fail(new BusError("forbidden", `cannot connect to ${transport.name}: ${reason}`));
    handlers.ended?.({ ...ending, reason });
  }

  async function ended(ending: Ending, retryMs?: number): Promise<void> {
    if (retryMs !== undefined && isForbidden(ending)) return await giveUp(ending);
    handlers.ended?.(ending, retryMs);
    if (retryMs === undefined || ending.opened || ending.status !== undefined || isAsking) return;
    // The `WebSocket` of browsers and of Node hides the status. Only 401 counts here: a server that is not a hub, or a
    // proxy, may forbid this path and still accept the next WebSocket.
    isAsking = true;
    const response = await transport.request?.("GET", "access").catch(() => undefined);
    isAsking = false;
    if (response?.status === 401 && !client.isOpen && !client.isClosed) await giveUp({ ...ending, status: 401 });
  }

  const client = new HubClient(transport, { ...handlers, ended }, options);
  return client;
}
