/**
 * Describes the backend for a hub over Iroh, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { createUnregisteredDriver, type Driver } from "../../core/bus/driver.ts";
import type { HubBusOptions } from "../hub/transport.ts";

/** Options of a bus over Iroh. */
export type IrohBusOptions = Pick<HubBusOptions, "log">;

/** The driver of Iroh, which an import of `@ollie/ollie/iroh` registers. */
export const driver: Driver<IrohBusOptions> = createUnregisteredDriver("iroh");

/** A hub as a bus, over Iroh. */
export const iroh: Backend = {
  name: "iroh",
  summary: "a hub without a public address, such as ollie hub --iroh",
  addresses: ["iroh://SECRET@ENDPOINT"],
  pattern: /^iroh:/i,
  description: `ollie hub --iroh prints the address. Iroh connects the two machines peer-to-peer over QUIC, so the
address needs no host name. If the hub requires authentication, add the token: iroh://SECRET:TOKEN@ENDPOINT.

Iroh needs a native library, which the executable does not include. docs/hub.md#iroh shows how to install it.`,
  runsOn: "Deno",
  isShared: true,
  isClient: true,
  options: {},
  examples: [
    ["ollie hub --iroh /tmp/a", "serve the directory /tmp/a, and print the address"],
    ["OLLIE_BUS=iroh://SECRET@ENDPOINT ollie sub -m", "print its events on another machine"],
  ],
  access: () => ({ isNative: true }),
  open: async (address, options) => await driver.open(address, options),
};
