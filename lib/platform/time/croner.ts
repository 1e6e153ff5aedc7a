// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
/**
 * The npm package `croner`. Only a process that meets a recurring event loads it.
 *
 * @module
 */
import type * as Croner from "npm:croner@^11.2.3";
import { BusError } from "../errors/bus_error.ts";

export type { Croner };

/**
 * Imports the package.
 *
 * @throws {BusError} If the program lacks it.
 */
export async function importCroner(): Promise<typeof Croner> {
  try {
    // Only Deno's tools resolve this name. esbuild skips it because of the `try`, and Vite 8 because of the comment.
    return await import(/* @vite-ignore */ "npm:croner@^11.2.3");
  } catch (cause) {
    const reason = "the npm package croner is missing; run or bundle the program with Deno, which downloads it";
    throw new BusError("unsupported", `cannot read a cron expression: ${reason}`, { cause });
  }
}
