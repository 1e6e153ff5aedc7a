/**
 * A bus for ntfy clients: where the server listens, and which clients it lets in.
 *
 * @module
 */
import { type BusHandle, unwrapBus } from "../../core/bus/handle.ts";
import { joinHostPort } from "../../platform/network/address.ts";
import { guardCallbacks } from "../../platform/runtime/callbacks.ts";
import { getCeiling, sizeCeilings } from "../../platform/runtime/memory_ceilings.ts";
import { checkOptions } from "../../platform/runtime/options.ts";
import { ClientLimiter } from "../auth/limiter.ts";
import { serveOnWs } from "../http/transports/ws.ts";
import {
  changeCertificate,
  createOriginPolicy,
  SERVE_RULES,
  type Served,
  type ServeOptions,
  startListening,
} from "../shared/listening.ts";
import { NtfyServer } from "./server.ts";

/**
 * Serves a bus to ntfy clients, as `ollie hub --ntfy` does: they publish and subscribe to its topics over HTTP.
 *
 * @param served the bus to serve; the caller closes it
 * @returns the server, which is already listening
 * @throws {BusError} If the server cannot listen there, or if other machines could use it without a token and
 * `anonymous` does not allow it.
 *
 * @example
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { serveNtfy } from "@ollie/ollie/ntfy";
 * import assert from "node:assert/strict";
 *
 * await using bus = await openBus("mem:");
 * await using served = serveNtfy(bus, { port: 0 });
 * await using alerts = bus.subscribe("backup");
 * await alerts.ready;
 *
 * await fetch(`${served.url}/backup`, { method: "POST", body: "done", headers: { title: "Backup" } });
 * const { value } = await alerts.next();
 * assert.deepEqual([value?.text(), value?.headers], ["done", { title: "Backup" }]);
 * ```
 */
export function serveNtfy(served: BusHandle, options: ServeOptions = {}): Served {
  const bus = unwrapBus(served);
  checkOptions("serve ntfy", options, SERVE_RULES);
  sizeCeilings(options.memoryBytes);
  const { hostname = "127.0.0.1", port = 2586, tls, tokens, anonymous = false } = options;
  const { maxConnections = getCeiling("connections"), maxMessageBytes = 1024 * 1024 } = options;
  const { log, onReport = () => {} } = guardCallbacks(options);
  const originPolicy = createOriginPolicy("ntfy", { ...options, hostname, port });
  const { limiter = new ClientLimiter({ maxConnections, log }) } = options;
  const server = new NtfyServer({ bus, tokens, anonymous, limiter, originPolicy, maxMessageBytes, onReport, log });
  const { handle } = server;
  const http = startListening({ hostname, port, tls, maxConnections, maxMessageBytes, handle, log }, serveOnWs);
  const upkeep = bus.upkeep?.addServer();
  let closed: Promise<void> | undefined;
  const close = () => {
    upkeep?.[Symbol.dispose]();
    server.close();
    return closed ??= http.shutdown();
  };
  const url = `${tls === undefined ? "http" : "https"}://${joinHostPort(http.addr.hostname, http.addr.port)}`;
  return {
    url,
    changeTokens: (tokens) => server.changeTokens(tokens),
    recheck: (name) => server.recheck(name),
    changeCertificate: (certificate) => changeCertificate(http, certificate),
    close,
    [Symbol.asyncDispose]: close,
  };
}
