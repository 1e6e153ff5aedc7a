/**
 * The option `--no-sync` of the subcommands that write to a directory or a SQLite bus.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { UsageError } from "../errors.ts";
import type { OptionTable } from "./command.ts";

/** The definition of `--no-sync`. */
export const NO_SYNC_OPTION = {
  "no-sync": { help: "skip fsync, which is faster, but a power cut can lose or empty the last events" },
} as const satisfies OptionTable;

/**
 * Reads `--no-sync`, and returns whether to sync.
 *
 * @throws {UsageError} If the option is given for another bus.
 */
export function parseSync(values: { readonly "no-sync"?: boolean }, backend: Backend): boolean {
  if (!values["no-sync"]) return true;
  if (backend.locate === undefined) {
    throw new UsageError("--no-sync needs a directory or a SQLite bus: a server decides itself when it syncs");
  }
  return false;
}
