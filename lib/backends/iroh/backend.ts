/**
 * Describes the backend for a hub over Iroh, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { locateModule } from "../../platform/runtime/deno.ts";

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
  needsDeno: true,
  isShared: true,
  options: {},
  examples: [
    ["ollie hub --iroh /tmp/a", "serve the directory /tmp/a, and print the address"],
    ["ollie sub -m iroh://SECRET@ENDPOINT", "print its events on another machine"],
  ],
  access: () => ({ isNative: true }),
  async open(address) {
    // Only a program that opens such a bus loads `bus.ts`. If its name stood in the import, Deno and bundlers would
    // always load it.
    const url = locateModule(new URL("./bus.ts", import.meta.url));
    const { openIrohBus }: typeof import("./bus.ts") = await import(url);
    return await openIrohBus(address);
  },
};
