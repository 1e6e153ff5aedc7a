/**
 * A directory that is not a bus yet.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import { isBus } from "../../backends/directory/presence.ts";
import { reasonOf } from "../../internal/errors.ts";
import { logLine } from "../output/failure.ts";

/**
 * Reports on standard error that there is no bus in a directory. Its path may have been mistyped.
 *
 * @param who the program and subcommand, which wait for one
 * @param path the directory
 */
export function noteMissingBus(who: string, path: string): void {
  if (!isBus(path)) logLine(who, `there is no bus at ${path} yet: waiting for one`);
}

/**
 * Refuses a directory without a bus, for a subcommand that does not wait for one.
 *
 * @param path the directory
 * @throws {BusError} If there is no bus, or the directory cannot be read.
 */
export function requireBus(path: string): void {
  let reason = "there is no bus; check the path, or publish an event to create one";
  try {
    if (isBus(path)) return;
  } catch (error) {
    reason = reasonOf(error, path);
  }
  throw new BusError(`cannot read the events in ${path}: ${reason}`);
}
