/**
 * Connects a client that retries while its hub is unreachable, but not when the hub refuses its token.
 *
 * @module
 */
import { parseHubAddress } from "../backends/hub/address.ts";
import { isForbidden } from "../backends/hub/connect_error.ts";
import type { CloseInfo } from "../backends/hub/connection.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import type { HubClientHandlers, HubClientOptions } from "../backends/hub/options.ts";
import { createUrlTransport, type Transport } from "../backends/hub/transport.ts";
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
  return typeof hub === "string" || hub instanceof URL ? createUrlTransport(parseHubAddress(hub, token, ca)) : hub;
}

/**
 * Starts a client. If the hub refuses it, the client fails with the reason, and calls `onClose` without a time to
 * retry.
 *
 * @param transport source of its connections
 * @param handlers callbacks of the client
 * @param options of the client
 */
export function connect(transport: Transport, handlers: HubClientHandlers, options: HubClientOptions): HubClient {
  let isProbing = false;

  async function failPermanently(closeInfo: CloseInfo): Promise<void> {
    client.pause();
    const reason = await transport.explain?.(closeInfo.reason, closeInfo.status) ?? closeInfo.reason;
    client.fail(new BusError("forbidden", `cannot connect to ${transport.name}: ${reason}`));
    handlers.onClose?.({ ...closeInfo, reason });
  }

  async function onClose(closeInfo: CloseInfo, retryMs?: number): Promise<void> {
    if (retryMs !== undefined && isForbidden(closeInfo)) return await failPermanently(closeInfo);
    handlers.onClose?.(closeInfo, retryMs);
    if (retryMs === undefined || closeInfo.opened || closeInfo.status !== undefined || isProbing) return;
    // The `WebSocket` of browsers and of Node hides the status. Only 401 counts here: a server that is not a hub, or a
    // proxy, may forbid this path and still accept the next WebSocket.
    isProbing = true;
    const response = await transport.request?.("GET", "access").catch(() => undefined);
    isProbing = false;
    if (response?.status === 401 && !client.isOpen && !client.isClosed) {
      await failPermanently({ ...closeInfo, status: 401 });
    }
  }

  const client = new HubClient(transport, { ...handlers, onClose }, options);
  return client;
}
