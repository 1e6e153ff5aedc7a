/**
 * Opens the backend of an address.
 *
 * @module
 */
import { redactSecrets } from "../core/bus/address.ts";
import type { Backend } from "../core/bus/backend.ts";
import type { RawBus } from "../core/bus/bus.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { findCaProblem } from "../platform/network/certificates.ts";
import { guardCallbacks } from "../platform/runtime/callbacks.ts";
import "../platform/time/register_croner.ts";
import { isDeno } from "../platform/runtime/system.ts";
import { BACKENDS, findBackend, listSchemes, type RawBusOptions } from "./registry.ts";

/**
 * Opens the bus at an address, as `openBus` does, but in topics and bytes.
 *
 * @example
 * ```ts
 * import { openRawBus } from "@ollie/ollie/unstable/backend";
 *
 * await using bus = await openRawBus("mem:");
 * await bus.publishBatch([{ topic: "color", payload: "red" }, { topic: "color", payload: "green" }]);
 * ```
 */
export async function openRawBus(address: string, options: RawBusOptions = {}): Promise<RawBus> {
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
  if (options.retention !== undefined) {
    (await import("./store/retention/rules.ts")).checkRetention(options.retention);
    if (backend.isClient) {
      const reason = "only its server can remove events; set the limits there, as with ollie hub --retention";
      guardCallbacks(options).log(`${redactSecrets(address)} ignores the option retention: ${reason}`);
    }
  }
  return await backend.open(address, options);
}

function runsHere({ runsOn }: Pick<Backend, "runsOn">): boolean {
  return runsOn === "all" || isDeno || (runsOn === "servers" && "process" in globalThis);
}
