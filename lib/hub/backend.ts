/**
 * Describes the hub backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import { withoutLogin } from "../bus/address.ts";
import type { Backend } from "../bus/backend.ts";
import { BusError } from "../bus/errors.ts";
import { hostOfUrl } from "../internal/network/address.ts";

/** A hub as a bus, over WebSocket. */
export const hub: Backend = {
  name: "hub",
  summary: "a hub, such as ollie hub",
  addresses: ["ws://HOST:PORT", "wss://HOST"],
  pattern: /^(ws|http)s?:/i,
  description: `wss:// is for a hub that speaks TLS. Where the hub asks for a token, write it before the host, as in
ws://:TOKEN@HOST:PORT.`,
  needsDeno: false,
  isShared: true,
  options: {},
  examples: [
    ["ollie hub --listen 8080 /tmp/a", "serve the directory /tmp/a"],
    ["ollie pub -d red ws://127.0.0.1:8080 color", "publish an event there"],
  ],
  async access(address) {
    checkScheme(address);
    const { parseHubAddress } = await import("./client/address.ts");
    return { hosts: [hostOfUrl(new URL(parseHubAddress(address).url))] };
  },
  async open(address) {
    checkScheme(address);
    return new (await import("./client/hub_bus.ts")).HubBus(address);
  },
};

function checkScheme(address: string): void {
  if (!/^http/i.test(address)) return;
  const shown = withoutLogin(address);
  throw new BusError(
    `${JSON.stringify(shown)} is not the address of a hub: write ${shown.replace(/^http/i, "ws")}`,
  );
}
