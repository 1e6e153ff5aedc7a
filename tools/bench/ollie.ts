/**
 * The command that the soak runs as `ollie`: the environment variable OLLIE, or the source with the Deno that runs the
 * soak.
 *
 * Set OLLIE to compare executables or releases of Deno: `OLLIE=dist/ollie`, or
 * `OLLIE="PATH/deno run --no-prompt --allow-all --unstable-net --unstable-worker-options cli.ts"`.
 */
import { ENTRY, PERMISSIONS, ROOT, UNSTABLE_FLAGS } from "../release/program.ts";

const override = Deno.env.get("OLLIE");

/** The words before Ollie's own arguments. White space separates the words of the variable OLLIE. */
export const OLLIE: readonly string[] = override === undefined || override.trim() === ""
  ? [Deno.execPath(), "run", "--quiet", ...PERMISSIONS, ...UNSTABLE_FLAGS, new URL(ENTRY, ROOT).pathname]
  : override.trim().split(/\s+/);
