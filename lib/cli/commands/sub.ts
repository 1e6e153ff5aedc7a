/**
 * `ollie sub`: prints the events that match.
 *
 * @module
 */
import { HELP_OPTION, JSON_OPTION } from "../options/args.ts";
import { parseBusArgs } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { WIDEN_CURSOR_OPTION } from "../options/cursor.ts";
import { FILTER_OPTION, parseSoleBusOperand } from "../options/filters.ts";
import { printEvents } from "../output/event_printer.ts";
import { FORMATS } from "../output/event_writer.ts";

/** The options of `ollie sub`. `ollie events` shares some of them. */
export const options = {
  monitor: { short: "m", help: "keep printing events, instead of exiting after the first" },
  all: { short: "a", help: "print all stored events, then exit" },
  event: { ...FILTER_OPTION, help: "print only events whose topic matches FILTER, such as 'order.>'; can be repeated" },
  ...HELP_OPTION,

  new: {
    heading: "Where to start (choose one)",
    short: "n",
    help: "skip the stored events (default at a hub or a 9P server)",
  },
  historic: {
    short: "H",
    help: "start with the oldest stored event (default on a directory, SQLite, NATS or a Redis stream)",
  },
  since: { value: "TIME", help: "start at TIME, such as 10m (ten minutes ago), 08:00 or 2026-12-01T08:00" },
  last: { value: "N", help: "start with the last N events" },
  latest: { help: "start with the last event of each topic" },
  retained: { help: "start with the retained event of each topic (see ollie pub --retain)" },
  after: { value: "ID", help: "start after the event with this ID" },

  cursor: {
    heading: "Resuming",
    value: "FILE",
    help:
      "save the position in FILE, and resume there in the next run; once FILE exists, it overrides the options above",
  },
  ...WIDEN_CURSOR_OPTION,

  count: { heading: "When to stop", short: "c", value: "N", help: "exit after N events" },
  until: { value: "TIME", help: "print the events before TIME, then exit" },
  timeout: { short: "W", value: "DURATION", help: "exit with status 124 after DURATION, such as 500ms, 5s, 2m or 1h" },

  format: {
    heading: "Output",
    short: "f",
    value: "FORMAT",
    words: FORMATS,
    takesOthers: true,
    help:
      "print each event as raw (its payload), text, json, or a template such as '{topic} {payload}' (default: its payload, on a line if there can be several)",
  },
  ...JSON_OPTION,
  null: { short: "0", help: "end each event with a NUL character" },
  verbose: { short: "v", help: "print each event's id on standard error" },
  "ready-fd": {
    value: "N",
    help: "write a line to file descriptor N once subscribed; ollie sub then closes it, and misses no later event",
  },
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "sub",
  operands: [{ value: "BUS", optional: true }],
  description: `Print the first event that matches, and exit. With --monitor, print all events, and wait for new ones.
With --since, --last, --latest or --retained, print those events and exit, unless you add --monitor.

Without --format, ollie prints a single event exactly as it was published, also with --last 1, or with --latest and one
topic. If the options can select several events, it ends each with a newline, unless the payload has one. With -f raw,
it adds nothing.

ollie waits for a missing directory, and creates a missing SQLite bus or stream. TOPICS AND FILTERS, below, explains
FILTER. A template may have {id}, {time}, {topic}, {payload}, {headers.NAME}, and the escapes \\n, \\t, \\0, \\\\
and \\{.

If an event was removed before ollie could print it, or cannot be read, ollie reports that on standard error. It prints
the other events, and then exits with status 1. An event of more than 10 MiB is printed only with -f raw, and only from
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

/** Runs `ollie sub`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  // Like inotify-sub, it waits for a bus in the current directory.
  return await printEvents("ollie sub", parseSoleBusOperand("ollie sub", operands, "."), backendFlags, values);
}
