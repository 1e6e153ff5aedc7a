/**
 * Describes the backend for a hub over Iroh, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { createUnregisteredDriver, type Driver } from "../../core/bus/driver.ts";

/** Importing `@ollie/ollie/iroh` registers it. */
export const driver: Driver<unknown> = createUnregisteredDriver("iroh");

/** A hub as a bus, over Iroh. */
export const iroh: Backend = {
  name: "iroh",
  summary: "a hub without a public address, such as ollie hub --iroh",
  addresses: ["iroh://SECRET@ENDPOINT"],
  pattern: /^iroh:/i,
  description:
    `ollie hub --iroh prints the address. It names no host: Iroh connects the two machines by QUIC, also where the hub has no
public address. Where the hub asks for a token, write it after the secret, as in iroh://SECRET:TOKEN@ENDPOINT.

The executable has no library for Iroh: docs/reference/iroh.md shows where to put it.`,
  runsOn: "Deno",
  isShared: true,
  options: {},
  examples: [
    ["ollie hub --iroh /tmp/a", "serve the directory /tmp/a, and print the address"],
    ["ollie sub -m iroh://SECRET@ENDPOINT", "print its events on another machine"],
  ],
  access: () => ({ isNative: true }),
  open: async (address, options) => await driver.open(address, options),
};
