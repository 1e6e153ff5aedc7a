/**
 * Errors of the command line itself. `failure.ts` reports them.
 *
 * @module
 */

/** The error for a wrong command line. The message says how to write it. */
export class UsageError extends Error {
  /** `"UsageError"`. */
  override name = "UsageError";
}

/** The error for a subcommand that fails for a reason other than its command line or its bus. */
export class CommandError extends Error {
  /** `"CommandError"`. */
  override name = "CommandError";
}

/** Thrown when the command line has `--help`, to end the subcommand and print its help. */
export class HelpRequest extends Error {}
