/**
 * A directory or a database that does not exist yet.
 *
 * @module
 */
import { isBus } from "../../backends/directory/presence.ts";
import type { BusFiles } from "../../backends/registry.ts";
import { BusError } from "../../errors/bus_error.ts";
import { unlessMissing } from "../../files/paths.ts";
import { reasonOf, unlessThrown } from "../../runtime/errors.ts";
import { logLine } from "../output/failure.ts";

/**
 * Reports on standard error that there is no bus. Its path may have been mistyped.
 *
 * @param who the program and subcommand, which wait for one
 */
export function noteMissingBus(who: string, { path, database }: BusFiles): void {
  if (database !== undefined && !mayExist(database)) {
    logLine(who, `there is no bus at sqlite:${database} yet: creating one`);
  }
  if (path !== undefined && !isBus(path)) logLine(who, `there is no bus at ${path} yet: waiting for one`);
}

/**
 * Refuses a missing bus, for a subcommand that does not wait for one.
 *
 * @throws {BusError} If there is no bus, or the directory cannot be read.
 */
export function requireBus({ path, database }: BusFiles): void {
  let reason = "there is no bus; check the path, or publish an event to create one";
  try {
    if (path !== undefined ? isBus(path) : database === undefined || mayExist(database)) return;
  } catch (error) {
    reason = reasonOf(error, path);
  }
  throw new BusError("not-found", `cannot read the events in ${path ?? `sqlite:${database}`}: ${reason}`);
}

/** Whether a database may exist. To open it reports other failures. */
function mayExist(path: string): boolean {
  return unlessThrown(() => unlessMissing(() => Deno.statSync(path)) !== undefined) ?? true;
}
