/**
 * Opens a bus on any backend, including those that a program has to import.
 *
 * @module
 */
import { openBus } from "../../backends/open.ts";
import { type BusOptions, findBackend } from "../../backends/registry.ts";
import type { Bus } from "../../core/bus/bus.ts";
import { importModule } from "../modules.ts";

/** Imports the backend of an address, then opens the bus as {@linkcode openBus} does. */
export async function openAnyBus(address: string, options: BusOptions): Promise<Bus> {
  const { name } = findBackend(address);
  if (name === "nats") await importModule(new URL("../../backends/nats/mod.ts", import.meta.url));
  if (name === "redis") await importModule(new URL("../../backends/redis/mod.ts", import.meta.url));
  if (name === "iroh") await importModule(new URL("./iroh.ts", import.meta.url));
  return await openBus(address, options);
}
