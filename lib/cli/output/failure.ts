/**
 * Reports a failure by one line on standard error and an exit status.
 *
 * @module
 */
import { redactSecrets } from "../../core/bus/address.ts";
import { TopicError } from "../../core/event/topic.ts";
import { FilterError } from "../../core/filter/filter_error.ts";
import { toPrintable } from "../../platform/encoding/printable.ts";
import { BusError, ERROR_CODES, toErrorCode } from "../../platform/errors/bus_error.ts";
import { errorMessage, explainPermissionError, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { CommandError, UsageError } from "../errors.ts";

/** The directory of the program, which loads its modules on request. */
const INSTALL_DIRECTORY = decodeURIComponent(new URL("../../..", import.meta.url).pathname);

/** Exit status of a wrong command line. */
const EXIT_USAGE = 2;

/**
 * Reports an error on standard error.
 *
 * @param commandName the program and subcommand, such as `ollie pub`
 * @returns the exit status: 2 if the command line was wrong, else that of the error's code
 */
export function reportFailure(commandName: string, error: unknown): number {
  if (error instanceof UsageError || error instanceof TopicError || error instanceof FilterError) {
    logLine(commandName, `${error.message} (${commandName} --help explains)`, { level: "error" });
    return EXIT_USAGE;
  }
  const missing = error instanceof Error ? explainPermissionError(error.message, INSTALL_DIRECTORY) : undefined;
  if (error instanceof BusError || error instanceof CommandError) {
    logLine(commandName, error.message, { level: "error" });
  } // Errors of a bus already name missing permissions. The remaining ones are about modules of ollie.
  else if (missing !== undefined) logLine(commandName, `cannot load a part of ollie: ${missing}`, { level: "error" });
  // Any other error is a bug in ollie, and the stack helps to find it.
  else logLine(commandName, `internal error: ${error instanceof Error ? error.stack : error}`, { level: "error" });
  return ERROR_CODES[toErrorCode(error)].exit;
}

/** Structured fields of a log message. A log in JSON has all of them, and a terminal shows the level by a colour. */
export interface LogDetails {
  /** How serious the message is. `@default {"info"}` */
  readonly level?: "info" | "warning" | "error";
  /** Further fields, such as the number of a connection. */
  readonly [name: string]: string | number | undefined;
}

type LogWriter = (commandName: string, message: string, details: LogDetails) => void;

const writeLine: LogWriter = (...entry) => printError(formatLogLine(...entry));
let writeLog = writeLine;

/** Sets the function that writes all further messages of this thread; without one, restores the default. */
export function setLogWriter(writer: LogWriter = writeLine): void {
  writeLog = writer;
}

/**
 * Writes a message on standard error. Removes the secrets in its addresses, and escapes control characters for a
 * terminal.
 *
 * @param commandName the program and subcommand
 * @param details the level and structured fields of the message
 */
export function logLine(commandName: string, message: string, details: LogDetails = {}): void {
  writeLog(commandName, message, details);
}

/** Formats a message for people, without a newline at its end. */
export function formatLogLine(commandName: string, message: string, { level = "info" }: LogDetails): string {
  // Red would make a line such as "listening on …" look like a failure, so those are bold.
  const style = level === "info" ? 1 : 31;
  const prefix = Deno.stderr.isTerminal() && !Deno.noColor ? `\x1b[${style}m${commandName}:\x1b[0m` : `${commandName}:`;
  // A message may quote a client or a publisher. Its further lines must not pass for messages of their own.
  return `${prefix} ${toPrintable(redactSecrets(message)).replace(/\n(?! )/g, "\n  ")}`;
}

/**
 * Writes a line on standard error, if possible. A log on a full disk or in a closed terminal must not end a server or
 * change an exit status.
 *
 * @param line the line, without a newline
 */
export function printError(line: string): void {
  // There is no other place to report a failure of this.
  tryOrUndefined(() => console.error(line));
}

/** Logs why a running server cannot use a changed file. */
export function logReloadFailure(commandName: string, error: unknown): void {
  logLine(commandName, `${errorMessage(error)}; the server keeps using the file's previous contents`);
}
