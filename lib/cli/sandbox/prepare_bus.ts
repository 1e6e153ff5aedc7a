/**
 * Prepares the bus of a server. Its worker lacks the permissions to do so.
 *
 * @module
 */
import { openRawBus } from "../../backends/open_raw.ts";
import { findBackend } from "../../backends/registry.ts";
import type { BusAccess } from "../../core/bus/backend.ts";
import { resolvePath } from "../../platform/files/paths.ts";
import { PinnedPath } from "../../platform/files/pinned_path.ts";
import { createCheckedDirectories } from "../../platform/files/trust.ts";
import type { Log } from "../../platform/runtime/callbacks.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { hasPermission } from "../../platform/runtime/system.ts";
import { UnusableDatabaseError } from "../../platform/sqlite/unusable_database.ts";
import { CommandError } from "../errors.ts";
import { logLine } from "../output/failure.ts";
import type { LandlockRules } from "./landlock.ts";
import { checkFiles, listWrittenFiles } from "./written_files.ts";

/** A bus that a worker can open. */
export interface PreparedBus {
  readonly address: string;
  readonly access: BusAccess;
  /** The rules under which it was prepared, if other users can change it. */
  readonly rules?: LandlockRules | undefined;
}

/** Prepares a bus, and finds the resources that it needs. */
export async function prepareBus(named: string, commandName: string): Promise<PreparedBus> {
  const address = await prepareFiles(named, (text) => logLine(commandName, text));
  return { address, access: await findBackend(address).access(address) };
}

/** Creates or migrates the files of a bus, if it has some. Returns the address at which the worker opens the bus. */
async function prepareFiles(address: string, log: Log): Promise<string> {
  const backend = findBackend(address);
  if (backend.locate === undefined) return address;
  const { path } = await backend.locate(address);
  if (backend.name === "sqlite") {
    // The worker may not create files beside the database.
    await using bus = await openRawBus(address, { log });
    await bus.identity();
    return `sqlite:${resolvePath(path)}`;
  }
  try {
    // The worker may not read the parents. So it can neither check them, nor inherit from them, nor sync them.
    // Without this permission, the start of the worker fails, and names the flag.
    if (hasPermission("read", path)) createCheckedDirectories(path);
  } catch (cause) {
    throw new CommandError(`cannot make the bus ${path}: ${errorReason(cause, path)}`, { cause });
  }
  checkFiles(listWrittenFiles(address));
  await prepareWork(path, log);
  // WORKAROUND(Deno 2.9.6): Deno checks some calls against the path as it is written, and others against the path
  // without links.
  return `dir:${resolvePath(path)}`;
}

/**
 * Creates or migrates `work/`. The worker could not name a process that prevents the migration. And while `work/` is
 * missing, a newer version could create it in a format that this server cannot use.
 */
async function prepareWork(path: string, log: Log): Promise<void> {
  const { SharedDatabase } = await import("../../backends/directory/work/database.ts");
  await using database = new SharedDatabase(new PinnedPath(path), { log });
  try {
    await database.create();
  } catch (error) {
    // After another failure, the server still serves the events, and reports that it is not ready.
    if (error instanceof UnusableDatabaseError && error.code !== "unavailable") {
      throw database.toBusError(`open ${path}`, error);
    }
  }
}
