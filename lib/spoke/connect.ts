/**
 * Connects a client that retries while its hub is unreachable, but not when the hub refuses its only token.
 *
 * @module
 */
import { type CloseInfo, isForbidden } from "../backends/hub/connect_error.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import type { HubClientHandlers, HubClientOptions } from "../backends/hub/options.ts";
import type { Transport } from "../backends/hub/transport.ts";
import { BusError } from "../platform/errors/bus_error.ts";

/**
 * Starts a client. If the hub refuses it, the client fails with the reason, and calls `onClose` without a time to
 * retry.
 *
 * @param transport source of its connections
 */
export function connect(transport: Transport, handlers: HubClientHandlers, options: HubClientOptions): HubClient {
  let isProbing = false;

  /** Reports why the hub has refused the client. Only a client with a source of tokens goes on. */
  async function handleRefusal(closeInfo: CloseInfo): Promise<void> {
    const isPermanent = transport.tokens === undefined || closeInfo.status !== 401;
    if (isPermanent) client.pause();
    const reason = await transport.explain?.(closeInfo.reason, closeInfo.status) ?? closeInfo.reason;
    const error = new BusError("forbidden", `cannot connect to ${transport.name}: ${reason}`);
    if (isPermanent) {
      client.fail(error);
      handlers.onClose?.({ ...closeInfo, reason });
    } else if (!client.isClosed) {
      handlers.onTokenError?.(error);
    }
  }

  async function onClose(closeInfo: CloseInfo, retryMs?: number): Promise<void> {
    const isRefused = isForbidden(closeInfo) || closeInfo.status === 401;
    if (retryMs !== undefined && isRefused) return await handleRefusal(closeInfo);
    handlers.onClose?.(closeInfo, retryMs);
    if (retryMs === undefined || closeInfo.opened || closeInfo.status !== undefined || isProbing) return;
    // The client has not tried to connect, since it has yet to get a token.
    if (transport.tokens !== undefined && transport.tokens.current === undefined) return;
    // The `WebSocket` of browsers and of Node hides the status. Only 401 counts here: a server that is not a hub, or a
    // proxy, may forbid this path and still accept the next WebSocket.
    isProbing = true;
    const response = await transport.request?.("GET", "access").catch(() => undefined);
    isProbing = false;
    if (response?.status === 401 && !client.isOpen && !client.isClosed) {
      await handleRefusal({ ...closeInfo, status: 401 });
    }
  }

  const client = new HubClient(transport, { ...handlers, onClose }, options);
  return client;
}
