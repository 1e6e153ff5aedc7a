/**
 * The parts of `ollie pub` that one event in a directory does not need. Deno reads each module that an `import()`
 * names, so they are named here.
 *
 * @module
 */
import { parseDatabasePath } from "../../../core/bus/address.ts";
import type { Publisher } from "../../../core/bus/bus.ts";

/** Loads the code of `--lines` and `--json`. */
export function loadLines(): Promise<typeof import("./lines.ts")> {
  return import("./lines.ts");
}

/** Opens `sqlite:FILE` for one event. The registry would make Deno read the modules of all backends. */
export async function openDatabase(address: string, sync: boolean): Promise<Publisher> {
  const { createSinglePublisher } = await import("../../../backends/sqlite/single_publisher.ts");
  return createSinglePublisher(parseDatabasePath(address), sync);
}

/** Loads the rules of headers. */
export function loadHeaders(): Promise<typeof import("../../../core/event/headers.ts")> {
  return import("../../../core/event/headers.ts");
}
