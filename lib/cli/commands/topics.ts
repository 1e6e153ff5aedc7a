/**
 * `ollie topics`: lists the topics of the stored events.
 *
 * @module
 */
import { DirectoryBus } from "../../backends/directory/directory_bus.ts";
import type { Bus } from "../../bus/bus.ts";
import type { BusError } from "../../errors/bus_error.ts";
import { wordOfTopic } from "../../event/topic.ts";
import { compileFilters } from "../../filter/filter.ts";
import { formatTime } from "../../time/clock.ts";
import { momentOf } from "../../time/parse.ts";
import { UsageError } from "../errors.ts";
import { formatOptions, HELP_OPTION } from "../options/args.ts";
import type { FoundBus } from "../options/backend.ts";
import { findBus, parseBusArgs } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { FILTER_OPTION, onlyBus, parseFilters } from "../options/filters.ts";
import { requireBus } from "../options/missing_bus.ts";
import { countingErrors, countOnBus, type EventCount, EventCounts, summarize } from "../output/event_counts.ts";
import { logLine } from "../output/failure.ts";
import { printAnswer } from "../output/stdout.ts";
import { LiveText, tableInColumns, tableWithTabs } from "../output/terminal.ts";
import { keepPermissions } from "../sandbox/permissions.ts";

const options = {
  event: { ...FILTER_OPTION, help: "list only matching topics; repeat it to match several" },
  watch: { short: "w", help: "show a table that follows new events, until Ctrl-C" },
  ...formatOptions("an object for each topic, on a line, with topic, events, last and bytes"),
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "topics",
  operands: [{ value: "BUS", optional: true }],
  description: `List the topics of the stored events, by name: each with its number of events, the time of the last one,
and the bytes of all payloads together. Where the output is not a terminal, tabs separate them.

BUS is a directory, a database, or another address whose bus keeps events (default: $OLLIE_BUS, or .). A server sends
all of its events for this.`,
  options,
  examples: [
    ["ollie topics /tmp/a", "list all topics"],
    ["ollie topics -w -e 'session.>' /tmp/a", "watch some topics"],
    ["ollie topics /tmp/a | sort -t $'\\t' -rnk 2 | head", "list the topics with the most events"],
  ],
};

/**
 * Runs `ollie topics`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, given, operands } = await parseBusArgs(options, args);
  const address = onlyBus("ollie topics", operands);
  const filters = parseFilters(values.event);
  if (values.watch && (values.json || !Deno.stdout.isTerminal())) {
    throw new UsageError("--watch draws on a terminal; ollie sub --monitor prints new events anywhere");
  }
  const found = await findBus(address, given, { isOneShot: !values.watch });
  keepPermissions(...found.permissions);
  let status = 0;
  const onMissing = (error: BusError) => {
    logLine("ollie topics", error.message);
    status = 1;
  };
  if (values.watch) {
    await watch(found, filters, onMissing);
    return status;
  }
  requireBus(found);
  const counts = await countStored(found, filters) ?? await countOnBus(open(found), filters, onMissing);
  await printAnswer(values.json ? jsonLines(counts) : topicTable(counts.topics, Deno.stdout.isTerminal()));
  return status;
}

/** Shows the counts until the subscription fails. */
async function watch(found: FoundBus, filters: readonly string[], onMissing: (error: BusError) => void): Promise<void> {
  // The subscription continues after the events that the bus has counted.
  const counts = await countStored(found, filters) ?? new EventCounts();
  const newest = counts.total?.last;
  await using events = open(found).subscribe(filters, {
    from: newest === undefined ? "start" : { since: formatTime(momentOf(newest) + 1n) },
    ...countingErrors(counts, onMissing),
  });
  using table = new LiveText((lines) => newestTopics(counts.topics, lines));
  table.changed();
  for await (const event of events) {
    counts.add(event, event.payload.length);
    table.changed();
  }
}

function open(found: FoundBus): Bus {
  return found.path === undefined ? found.bus : new DirectoryBus(found.path);
}

/** Returns the counts that a directory or a database has; `undefined` for another bus. */
async function countStored(found: FoundBus, filters: readonly string[]): Promise<EventCounts | undefined> {
  const matches = compileFilters(filters);
  const summary = await summarize(found);
  return summary && new EventCounts(summary.topics.filter(({ topic }) => matches(topic)));
}

function jsonLines({ topics }: EventCounts): string {
  return topics.map(([topic, { events, last, bytes }]) =>
    `${JSON.stringify({ topic: wordOfTopic(topic), events, last, bytes })}\n`
  ).join("");
}

const COLUMNS = { TOPIC: "text", EVENTS: "number", LAST: "text", BYTES: "number" } as const;

type Topics = readonly (readonly [topic: string, count: EventCount])[];

/**
 * Formats topics as lines.
 *
 * @param topics in the order of the lines
 * @param isShown whether a person sees them on a terminal: in columns, with headings. Otherwise, tabs separate the
 * values.
 */
function topicTable(topics: Topics, isShown: boolean): string {
  const rows = topics.map(([topic, { events, last, bytes }]) => [wordOfTopic(topic), `${events}`, last, `${bytes}`]);
  if (!isShown) return tableWithTabs(rows);
  return tableInColumns(
    COLUMNS,
    rows.map(([topic, events, last, bytes]) => [topic, events, toSecond(last), bytes]),
  );
}

/**
 * Formats the topics with the newest events.
 *
 * @param topics in the order of the lines
 * @param lines maximum number of lines
 */
function newestTopics(topics: Topics, lines: number): string {
  // The headings and the last line take two.
  const room = Math.max(1, lines - 2);
  const shown = topics.length <= room ? topics : newest(topics, room);
  const rest = topics.length - shown.length;
  return topicTable(shown, true) + (rest === 0 ? "" : `and ${rest} more, whose last events are older\n`);
}

/** Returns a time without the fraction of its second. */
function toSecond(time: string): string {
  return time.replace(/\.\d+/, "");
}

/** Selects the topics with the newest events, and keeps their order. */
function newest(topics: Topics, count: number): Topics {
  const edge = topics.map(([, { last }]) => last).sort()[topics.length - count];
  return topics.filter(([, { last }]) => last >= edge).slice(0, count);
}
