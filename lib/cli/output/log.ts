/**
 * The log of a server, on standard error: lines for people, or JSON for programs.
 *
 * @module
 */
import { redactSecrets } from "../../core/bus/address.ts";
import { encodeTerminalSafeJson } from "../../core/event/json.ts";
import { redirectWarnings } from "../../platform/runtime/errors.ts";
import { formatEpochMs } from "../../platform/time/clock.ts";
import type { OptionTable } from "../options/command.ts";
import { type LogDetails, logLine, printError, setLogWriter } from "./failure.ts";

/** `--log` of the servers. */
export const LOG_OPTION = {
  log: {
    heading: "Logging",
    aliases: ["-f", "--format"],
    value: "FORMAT",
    words: {
      text: "lines for people, the default",
      json: "an object on each line, with time, level, program, message and details",
    },
    help: "write the log on standard error as text or json",
  },
  json: { wordOf: "log", help: "use --log json" },
} as const satisfies OptionTable;

/** A format of the log. */
export type LogFormat = keyof typeof LOG_OPTION.log.words;

/** Sets the log format of this thread, and sends the warnings of its bus to the log. */
export function setUpLog(commandName: string, format: LogFormat | undefined): void {
  redirectWarnings((message) => logLine(commandName, message, { level: "warning" }));
  if (format === "json") setLogWriter(writeJson);
}

function writeJson(program: string, message: string, { level = "info", ...details }: LogDetails): void {
  const entry = { time: formatEpochMs(Date.now()), level, program, message: redactSecrets(message), ...details };
  printError(new TextDecoder().decode(encodeTerminalSafeJson(JSON.stringify(entry))));
}
