/**
 * Refuses to start a server in Node or Bun.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { getDenoRuntime } from "../../platform/runtime/deno.ts";

/**
 * Checks that the program runs in Deno.
 *
 * @throws {BusError} If this is another runtime.
 */
export function requireDeno(action: string, remedy: string): void {
  if (getDenoRuntime() === undefined) throw new BusError("unsupported", `cannot ${action}: that needs Deno; ${remedy}`);
}
