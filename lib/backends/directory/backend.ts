/**
 * Describes the directory backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import { checkDirectorySupport } from "../../core/bus/address.ts";
import type { Backend } from "../../core/bus/backend.ts";
import type { UpkeepOptions } from "../../core/bus/upkeep.ts";
import { BusError } from "../../platform/errors/bus_error.ts";

/** Options of a directory that are not in its address. */
export interface DirectoryOptions {
  /**
   * The default of the option `sync`, of each event and each worker in a directory or a SQLite bus. `@default {true}`
   */
  readonly sync?: boolean | undefined;
  /**
   * Receives the progress while the index is brought up to date, which takes seconds in a large directory.
   *
   * @param done number of files handled so far
   * @param total total number of files, if known
   */
  readonly onProgress?: ((phase: "listing" | "indexing", done: number, total: number | undefined) => void) | undefined;
}

/** A directory as a bus. */
export const directory: Backend<DirectoryOptions & UpkeepOptions> = {
  name: "directory",
  summary: "a directory, which needs no server",
  addresses: ["PATH", "dir:PATH"],
  pattern: /^dir:|^(?![A-Za-z][A-Za-z0-9+.-]+:)/,
  description: `Each event is a file in PATH/events. The first publisher creates the directory. It keeps all events
until they are removed, for example by ollie prune. If PATH looks like another kind of address, write dir:PATH.

Only a directory and a SQLite bus take --no-sync.`,
  runsOn: "Deno",
  isShared: true,
  options: {},
  examples: [
    ["echo red | ollie pub /tmp/a color", "publish an event"],
    ["ollie sub -m /tmp/a", "print all events and wait for more"],
  ],
  access: (address) => ({ files: [parseDirectoryPath(address)] }),
  locate: async (address) => (await import("./location.ts")).locateDirectory(parseDirectoryPath(address)),
  open: async (address, { sync, retention, log, onProgress }) =>
    new (await import("./directory_bus.ts")).DirectoryBus(parseDirectoryPath(address), {
      sync,
      retention,
      log,
      onProgress,
    }),
};

/**
 * Returns the path of a directory.
 *
 * @param address `PATH` or `dir:PATH`
 * @throws {BusError} If the path is empty, or on Windows.
 */
function parseDirectoryPath(address: string): string {
  const path = address.replace(/^dir:/, "");
  if (path === "") throw new BusError("invalid", "the path of the bus is empty: for the current directory, write .");
  checkDirectorySupport(path);
  return path;
}
