/**
 * Errors of the command line itself. `failure.ts` reports them.
 *
 * @module
 */

/** The command line is wrong. The message says how to write it. */
export class UsageError extends Error {
  /** `"UsageError"`. */
  override name = "UsageError";
}

/** A subcommand cannot do its work, and neither the command line nor the bus is the reason. */
export class CommandError extends Error {
  /** `"CommandError"`. */
  override name = "CommandError";
}

/** The command line has `--help`. The subcommand ends, and its help is printed. */
export class HelpRequest extends Error {}
