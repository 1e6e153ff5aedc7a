/**
 * `ollie events`: prints the stored events, as `ollie sub --all` does.
 *
 * @module
 */
import { checkOperands, HELP_OPTION, printHelp } from "../options/args.ts";
import { busAddress, parseBusArgs, shellWord } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { printEvents } from "../output/event_printer.ts";
import { options as all } from "./sub.ts";

const options = {
  event: all.event,
  count: all.count,
  timeout: all.timeout,
  latest: all.latest,
  retained: all.retained,
  last: all.last,
  since: all.since,
  after: all.after,
  until: all.until,
  cursor: all.cursor,
  format: all.format,
  null: all.null,
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "events",
  operands: [{ value: "BUS", optional: true }],
  description: `Print the stored events and exit. This is ollie sub --all, which has more options.

BUS is a directory, or another address whose bus keeps events (default: $OLLIE_BUS, or .).`,
  options,
  examples: [
    ["ollie events /tmp/a", "print all events"],
    ["ollie events -e 'session.>' --since 1h -f text /tmp/a", "print some topics of the last hour"],
    ["ollie events --since $(date -d yesterday +%F) --until $(date +%F) /tmp/a", "print yesterday's events"],
    ["ollie events --latest -f json /tmp/a | jq .payload", "print the last value of each topic"],
  ],
};

/**
 * Runs `ollie events`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, given, operands } = await parseBusArgs(options, args);
  if (values.help) return await printHelp(command);
  checkOperands(operands, 1, "use --event to choose topics");
  const address = busAddress(operands[0], { instead: `for a topic, write -e ${shellWord(operands[0] ?? "")}` });
  return await printEvents("ollie events", address, given, { ...values, all: true });
}
