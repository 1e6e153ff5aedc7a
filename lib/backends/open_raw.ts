/**
 * Opens the bus at an address.
 *
 * @module
 */
import { redactSecrets } from "../core/bus/address.ts";
import type { Backend } from "../core/bus/backend.ts";
import type { RawBus } from "../core/bus/bus.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { findCaProblem } from "../platform/network/certificates.ts";
import "../platform/time/register_croner.ts";
import { isDeno } from "../platform/runtime/system.ts";
import { BACKENDS, type BusOptions, findBackend, listSchemes } from "./registry.ts";

/**
 * Opens the bus at an address.
 *
 * | address | backend | where it runs |
 * | --- | --- | --- |
 * | a path, or `dir:PATH` | a directory | Deno |
 * | `sqlite:FILE` | a SQLite database | Deno, Node, Bun |
 * | `mem:` | a new bus within this process | anywhere |
 * | `unix:PATH`, `tcp:HOST:PORT` | the files of a 9P server, such as `ollie serve9p` | Deno |
 * | `ws://HOST:PORT`, `wss://HOST` | a hub, such as `ollie hub`; with a token, `ws://:TOKEN@HOST` | anywhere |
 * | `iroh://SECRET@ENDPOINT` | a hub without a public address, such as `ollie hub --iroh` | Deno |
 * | `nats://HOST:PORT/PREFIX`, `tls://…` | NATS, below a prefix; with a login, `USER:PASSWORD@HOST` | Deno |
 * | `redis://HOST:PORT/KEY`, `rediss://…` | a stream of Redis or Valkey; with a login, `USER:PASSWORD@HOST` | Deno |
 * | `redis+sentinel://HOST:PORT/NAME/KEY`, `redis+unix:///PATH?key=KEY` | the same, by Sentinel or socket | Deno |
 *
 * For NATS, Redis or Iroh, first import `@ollie/ollie/nats`, `@ollie/ollie/redis` or `@ollie/ollie/iroh`.
 *
 * @returns the bus, which has created nothing yet. Only a bus on NATS may have connected, to search for its stream
 * @throws {BusError} If no backend has such addresses, if it does not run here, if `ca` cannot be used, or if that
 * search fails.
 *
 * @example
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import assert from "node:assert/strict";
 *
 * await using bus = await openBus("mem:");
 * await using events = bus.subscribe(">");
 * await bus.publish("color", "red");
 * for await (const event of events) {
 *   assert.equal(event.topic, "color");
 *   break;
 * }
 * ```
 */
export async function openRawBus(address: string, options: BusOptions = {}): Promise<RawBus> {
  const backend = findBackend(address);
  if (!runsHere(backend)) {
    const needed = backend.runsOn === "Deno" ? "Deno" : "Deno, Node or Bun";
    const schemes = BACKENDS.filter(runsHere).flatMap(listSchemes);
    throw new BusError(
      "unsupported",
      `cannot open ${JSON.stringify(redactSecrets(address))}: such a bus needs ${needed}; ` +
        `use one of ${schemes.join(", ")}`,
    );
  }
  const problem = options.ca === undefined ? undefined : findCaProblem(options.ca);
  if (problem !== undefined) {
    throw new BusError("invalid", `cannot use the option ca for ${redactSecrets(address)}: ${problem}`);
  }
  return await backend.open(address, options);
}

function runsHere({ runsOn }: Pick<Backend, "runsOn">): boolean {
  return runsOn === "all" || isDeno || (runsOn === "servers" && "process" in globalThis);
}
