/**
 * A directory or a database that does not exist yet.
 *
 * @module
 */
import { isBusDirectory } from "../../backends/directory/presence.ts";
import type { BusFiles } from "../../backends/registry.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import { errorReason, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { logLine } from "../output/failure.ts";

/**
 * Reports on standard error that there is no bus. Its path may have been mistyped.
 *
 * @param commandName the program and subcommand that waits for the bus
 */
export function warnIfBusMissing(commandName: string, { path, database }: BusFiles): void {
  if (database !== undefined && !mayExist(database)) {
    logLine(commandName, `there is no bus at sqlite:${database} yet: creating one`);
  }
  if (path !== undefined && !isBusDirectory(path)) {
    logLine(commandName, `there is no bus at ${path} yet: waiting for one`);
  }
}

/**
 * Refuses a missing bus, for a subcommand that does not wait for one.
 *
 * @throws {BusError} If there is no bus, or the directory cannot be read.
 */
export function requireBus({ path, database }: BusFiles): void {
  let reason = "there is no bus; check the path, or publish an event to create one";
  try {
    if (path !== undefined ? isBusDirectory(path) : database === undefined || mayExist(database)) return;
  } catch (error) {
    reason = errorReason(error, path);
  }
  throw new BusError("not-found", `cannot read the events in ${path ?? `sqlite:${database}`}: ${reason}`);
}

/** Whether a database may exist. To open it reports other failures. */
function mayExist(path: string): boolean {
  return tryOrUndefined(() => ignoreNotFound(() => Deno.statSync(path)) !== undefined) ?? true;
}
