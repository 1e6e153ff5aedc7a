/**
 * `ollie events`: prints the stored events, each on a line.
 *
 * @module
 */
import { HELP_OPTION } from "../options/args.ts";
import { parseBusArgs } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { parseSoleBusOperand } from "../options/filters.ts";
import { printEvents } from "../output/event_printer.ts";
import { options as all } from "./sub.ts";

const options = {
  event: all.event,
  ...HELP_OPTION,
  since: { ...all.since, heading: all.new.heading },
  last: all.last,
  latest: all.latest,
  retained: all.retained,
  after: all.after,
  cursor: all.cursor,
  "widen-cursor": all["widen-cursor"],
  count: all.count,
  until: all.until,
  timeout: all.timeout,
  format: {
    ...all.format,
    help: "print each event as raw, text, json or a template (default: its payload, on a line)",
  },
  json: all.json,
  null: all.null,
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "events",
  operands: [{ value: "BUS", optional: true }],
  description: `Print the payload of each stored event on a line, and exit. To wait for new events, use ollie sub.`,
  options,
  examples: [
    ["ollie events /tmp/a", "print all events"],
    ["ollie events -e 'session.>' --since 1h -f text /tmp/a", "print some topics of the last hour"],
    ["ollie events --since 2026-12-07 --until 2026-12-08 /tmp/a", "print the events of one day"],
    ["ollie events --latest -f json /tmp/a | jq .payload", "print the last value of each topic"],
  ],
};

/** Runs `ollie events`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  const address = parseSoleBusOperand("ollie events", operands);
  return await printEvents("ollie events", address, backendFlags, { ...values, all: true, endsLines: true });
}
