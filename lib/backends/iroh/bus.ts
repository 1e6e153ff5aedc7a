/**
 * A hub over Iroh as a bus.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import { guardCallbacks } from "../../platform/runtime/callbacks.ts";
import { HubBus } from "../hub/hub_bus.ts";
import { driver, type IrohBusOptions } from "./backend.ts";
import { irohTransport, waitForEndpointsToClose } from "./client.ts";
import { type IrohLibrary, loadIroh, provideIrohPackage } from "./library.ts";

/** Enables Iroh in this thread, for clients and servers. */
export function registerIroh(importPackage: () => Promise<IrohLibrary>): void {
  provideIrohPackage(importPackage);
  driver.open = openIrohBus;
}

/**
 * Opens the bus of a hub. It connects when it is first used, but loads the library at once, while the program may do
 * so.
 *
 * @throws {BusError} If the text is not an address, or the library cannot be loaded.
 */
async function openIrohBus(address: string, options: IrohBusOptions): Promise<RawBus> {
  const transport = irohTransport(address);
  await loadIroh();
  return new IrohBus(transport, { log: guardCallbacks(options).log });
}

class IrohBus extends HubBus {
  /**
   * Closes the bus, and waits for pending calls to the library. WORKAROUND(Deno 2.9.6): Deno aborts the process if the
   * thread of a test ends during one.
   */
  override async close(): Promise<void> {
    await super.close();
    await waitForEndpointsToClose();
  }
}
