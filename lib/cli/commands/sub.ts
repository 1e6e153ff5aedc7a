/**
 * `ollie sub`: prints the events that match.
 *
 * @module
 */
import { HELP_OPTION, JSON_OPTION } from "../options/args.ts";
import { parseBusArgs } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { FILTER_OPTION, parseSoleBusOperand } from "../options/filters.ts";
import { printEvents } from "../output/event_printer.ts";
import { FORMATS } from "../output/event_writer.ts";

/** Its options. `ollie events` has some of them, too. */
export const options = {
  monitor: { short: "m", help: "continue after the first event" },
  event: { ...FILTER_OPTION, help: "print only matching events; repeat it to match several" },
  count: { short: "c", value: "N", help: "exit after N events" },
  timeout: { short: "W", value: "DURATION", help: "exit with status 124 when DURATION has passed" },
  all: { short: "a", help: "print the stored events and exit" },
  historic: { short: "H", help: "begin with the stored events (default: for a directory or a database)" },
  new: { short: "n", help: "print only new events (default: for all other buses)" },
  latest: { help: "begin with the last event of each topic" },
  retained: { help: "begin with the retained event of each topic; see ollie pub --retain" },
  last: { value: "N", help: "begin with the last N events" },
  since: {
    value: "TIME",
    help: "begin at TIME: 10m (ago), or 2026-12-01T08:00 (local)",
  },
  after: { value: "ID", help: "begin with the events that arrived after the event ID" },
  until: { value: "TIME", help: "print the events before TIME, then exit" },
  cursor: {
    value: "FILE",
    help:
      "resume where the last run with FILE ended; options that say where to begin apply only if FILE does not exist",
  },
  format: {
    short: "f",
    value: "FORMAT",
    words: FORMATS,
    takesOthers: true,
    help: "print raw, text, json or a template (default: raw); a template is such as '{time} {topic} {payload}'",
  },
  ...JSON_OPTION,
  null: { short: "0", help: "end each event with a NUL character" },
  "ready-fd": {
    value: "N",
    help: "write a line to file descriptor N once subscribed; ollie sub then closes it, and misses no later event",
  },
  verbose: { short: "v", help: "print each event's id on standard error" },
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "sub",
  operands: [{ value: "BUS", optional: true }],
  description: `Print the first event, or with --monitor every event.

BUS is a directory, a database or another address (default: $OLLIE_BUS, or .). ollie waits for a missing directory, and
creates a missing database. From a server, it prints only new events, unless you ask for stored ones. A FILTER is a
topic in which a segment may be * (any one segment) or name:* (any id), and the last may be > (one segment or more). A
DURATION is such as 500ms, 5s, 2m or 1h.

With --latest, --last or --since, ollie prints these events and exits; with --monitor or --count it continues. A
template has {id}, {time}, {topic}, {payload}, {headers.NAME}, and the escapes \\n, \\t, \\0, \\\\ and \\{.

ollie reports events that were removed before it could print them, and events that it cannot read, on standard error. It
prints all others, and then exits with status 1. An event of more than 10 MiB is printed only with -f raw, and only from
a directory.`,
  options,
  examples: [
    ["ollie sub -m /tmp/a", "print the stored events, then new ones"],
    ["ollie sub -m -n -e 'session.*.state' -f text /tmp/a", "print new states, each with its topic"],
    ["ollie sub -m --latest -f text /tmp/a", "print the last event of each topic, then new ones"],
    [
      "ollie sub --since 10m -f '{time} {topic}' /tmp/a",
      "print the time and topic of the events of the last ten minutes",
    ],
    ["ollie sub -W 10s -n -e ready /tmp/a", "wait for an event, for at most ten seconds"],
    [
      "ollie sub --all --cursor ~/.seen /tmp/a",
      "print the events since the last run with this file, and exit",
    ],
  ],
};

/**
 * Runs `ollie sub`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  // Like inotify-sub, it waits for a bus in the current directory.
  return await printEvents("ollie sub", parseSoleBusOperand("ollie sub", operands, "."), backendFlags, values);
}
