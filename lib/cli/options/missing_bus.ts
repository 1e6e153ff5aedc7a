/**
 * A directory or a SQLite bus that does not exist yet. Its path may have been mistyped.
 *
 * @module
 */
import type { BusLocation } from "../../core/bus/backend.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { logLine } from "../output/failure.ts";

/** Reports on standard error if subscribing will create the bus. Call it before subscribing. */
export function warnIfCreatingBus(commandName: string, location: BusLocation | undefined): void {
  if (location === undefined || !location.isCreatedBySubscriber || location.exists()) return;
  logLine(commandName, `there is no bus at ${location.name} yet: creating one`);
}

/** Reports on standard error if a subscription waits for its bus. Call it once the subscription is ready. */
export function warnIfWaitingForBus(commandName: string, location: BusLocation | undefined): void {
  if (location === undefined || location.isCreatedBySubscriber || location.exists()) return;
  logLine(commandName, `there is no bus at ${location.name} yet: waiting for one`);
}

/**
 * Refuses a missing bus, for a subcommand that does not wait for one.
 *
 * @throws {BusError} If there is no bus, or the directory cannot be read.
 */
export function requireBus(location: BusLocation | undefined): void {
  if (location === undefined) return;
  let reason = "there is no bus; check the path, or publish an event to create one";
  try {
    if (location.exists()) return;
  } catch (error) {
    reason = errorReason(error, location.path);
  }
  throw new BusError("not-found", `cannot read the events in ${location.name}: ${reason}`);
}
