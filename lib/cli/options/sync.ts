/**
 * The option `--no-sync` of the subcommands that write to a directory.
 *
 * @module
 */
import { UsageError } from "../errors.ts";
import type { OptionTable } from "./command.ts";

/** The option. */
export const NO_SYNC_OPTION = {
  "no-sync": { help: "do not wait for the disk of a directory; a power cut can then lose or empty the last events" },
} as const satisfies OptionTable;

/**
 * Reads the option.
 *
 * @param path the directory; `undefined` if the bus is not one
 * @returns whether to sync
 * @throws {UsageError} If it is given for another bus.
 */
export function parseSync(values: { readonly "no-sync"?: boolean }, path: string | undefined): boolean {
  if (!values["no-sync"]) return true;
  if (path === undefined) throw new UsageError("--no-sync needs a directory: a server decides itself when it syncs");
  return false;
}
