/**
 * Describes the hub backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { CA_OPTION } from "../../core/bus/ca_option.ts";
import { listRequiredHosts } from "../../platform/network/proxy.ts";
import { guardCallbacks } from "../../platform/runtime/callbacks.ts";
import type { HubBusOptions } from "./transport.ts";

/** A hub as a bus, over WebSocket. */
export const hub: Backend<HubBusOptions> = {
  name: "hub",
  summary: "a hub, such as ollie hub",
  addresses: ["ws://HOST:PORT", "wss://HOST"],
  pattern: /^(ws|http)s?:/i,
  description: `Use wss:// for a hub with TLS. If the hub requires authentication, write the token before the host:
ws://:TOKEN@HOST:PORT. Put such an address into $OLLIE_BUS, since ps shows a command line to other users. You can also
write http:// for ws://, and https:// for wss://.

ws:// uses the proxy in $HTTP_PROXY, and wss:// the one in $HTTPS_PROXY. Both fall back to $ALL_PROXY. ollie connects
directly to this machine and to the hosts in $NO_PROXY.`,
  runsOn: "all",
  isShared: true,
  isClient: true,
  options: { ca: CA_OPTION },
  examples: [
    ["ollie hub --listen 8080 /tmp/a", "serve the directory /tmp/a"],
    ["ollie pub -d red ws://127.0.0.1:8080 color", "publish an event there"],
  ],
  async access(address) {
    const { parseHubAddress } = await import("./address.ts");
    return { hosts: listRequiredHosts(new URL(parseHubAddress(address).url)) };
  },
  async open(address, options) {
    const { HubBus } = await import("./hub_bus.ts");
    return new HubBus(address, guardCallbacks(options));
  },
};
