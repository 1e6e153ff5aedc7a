/**
 * Describes the memory backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { BusError } from "../../platform/errors/bus_error.ts";

/** A bus within one process. */
export const memory: Backend<{ readonly maxQueueBytes?: number }> = {
  name: "memory",
  summary: "a bus in the memory of one process",
  addresses: ["mem:"],
  pattern: /^mem:/,
  description:
    `The bus keeps no events and ends with its process. Other processes reach it only through a server, such as
ollie hub.`,
  runsOn: "all",
  isShared: false,
  options: {},
  examples: [["ollie hub mem:", "serve a new bus to this machine"]],
  access(address) {
    checkAddress(address);
    return {};
  },
  async open(address, { maxQueueBytes }) {
    checkAddress(address);
    return new (await import("./memory_bus.ts")).MemoryBus({ maxQueueBytes });
  },
};

function checkAddress(address: string): void {
  if (address !== "mem:") throw new BusError("invalid", `${JSON.stringify(address)} is not a bus: write mem: alone`);
}
