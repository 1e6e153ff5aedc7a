/**
 * `ollie later`: lists the delayed and the recurring events of a bus, and cancels them.
 *
 * @module
 */
import { type DelayedEvent, formatDelayedJson } from "../../core/bus/delayed.ts";
import { hashScheduleKey, scopeKey } from "../../core/bus/publish/recurrence.ts";
import { sanitizeTopic } from "../../core/event/topic.ts";
import { toPrintable } from "../../platform/encoding/printable.ts";
import { UsageError } from "../errors.ts";
import { prependDefaultBus, splitAction } from "../options/action.ts";
import { createFormatOptions, HELP_OPTION } from "../options/args.ts";
import { looksLikeBus, parseBusArgs, parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { requireBus } from "../options/missing_bus.ts";
import { resolveBus } from "../options/resolve_bus.ts";
import { formatLocalTime } from "../options/time.ts";
import { logLine } from "../output/failure.ts";
import { type Listing, printListing } from "../output/pager.ts";
import { printResult } from "../output/stdout.ts";
import { type Columns, formatAlignedTable, formatTsv } from "../output/terminal.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";

const options = {
  topic: { short: "t", value: "TOPIC", help: "select only events of TOPIC; several topics may use the same KEY" },
  author: { value: "NAME", help: "select only events scheduled by the user NAME; cancel then needs no ID" },
  ...createFormatOptions(
    "an object for each event, on a line, with id, time, topic, key, author and size, and cron and tz if it recurs",
  ),
  ...HELP_OPTION,
} as const;

const ACTIONS = {
  list: "list the events (default)",
  cancel: "cancel events by their IDs, or by the KEY of ollie pub --key",
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "later",
  operands: [
    { value: "ACTION", words: ACTIONS, skippable: true },
    { value: "BUS", backends: ["directory", "sqlite", "hub", "iroh", "nats"], optional: true },
    { value: "ID...", optional: true },
  ],
  description: `List or cancel the events scheduled with ollie pub --in, --at or --cron. Each line shows when the event
is due next, its topic, and its key or else its id. It also shows the cron expression and the time zone of a recurring
event, and the user who scheduled the event.

In a pipe or a file, tabs separate these columns: the time in UTC, the topic, the id, the cron expression, the time zone,
the user and the key.`,
  options,
  examples: [
    ["ollie later /tmp/a", "list the scheduled events"],
    ["id=$(ollie pub -v --in 10m -d up /tmp/a alarm)", "publish an event later, and remember its id"],
    ['ollie later cancel /tmp/a "$id"', "cancel that event"],
    ["ollie later cancel -t backup /tmp/a nightly", "cancel the event of a topic by its key"],
    ["ollie later cancel --author ann /tmp/a", "cancel all events of one user"],
  ],
};

/** Runs `ollie later`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  const [action, rest] = splitAction(ACTIONS, operands);
  const isCancelling = action === "cancel";
  const [operand, ...ids] = isCancelling ? completeOperands(rest, values.author) : rest;
  if (isCancelling && values.author === undefined && ids.length === 0) {
    throw new UsageError("name the events to cancel: cancel BUS ID..., or --author NAME");
  }
  if (!isCancelling && ids.length > 0) throw new UsageError(`unexpected argument ${JSON.stringify(ids[0])}`);
  const address = parseBusOperand(operand);
  const resolved = await resolveBus(address, backendFlags);
  await using bus = resolved.bus;
  const { later } = bus;
  if (later === undefined) {
    throw new UsageError(
      `cannot list the delayed events of ${address}: it is not a directory, a SQLite bus, a hub, or NATS; ` +
        "name one of these",
    );
  }
  // NATS lists a recurring event with the module for cron expressions, which loads on demand.
  dropPermissionsExcept("read", ...resolved.permissions);
  requireBus(resolved.location);

  const { author, topic } = values;
  const list = () => later.list({ author, topic });
  if (!isCancelling) {
    const scan: Listing<DelayedEvent>["scan"] = (onPage) => later.scan?.({ author, topic }, onPage);
    await printEvents({ scan, list }, values.json);
    return 0;
  }
  if (ids.length === 0) {
    let count = 0;
    for (const { id } of await list()) if (await later.cancel(id)) count++;
    logLine("ollie later", `cancelled ${count} of the events of ${author}`);
    return 0;
  }
  let status = 0;
  for (const id of ids) {
    // An id, or a key with its topic, needs no listing. Only the key of another author does.
    const cancel = () => topic === undefined ? later.cancel(id) : later.cancelKey(topic, id);
    if (author === undefined && await cancel()) continue;
    const ownIds = (author ?? topic) === undefined ? await later.findKey?.(id) ?? [] : [];
    const foundIds = ownIds.length > 0 ? ownIds : findIds(await list(), id);
    if (foundIds.length === 1 && await later.cancel(foundIds[0])) continue;
    const reason = foundIds.length > 1
      ? `several events have this key; add --topic or --author, or name one of ${foundIds.join(", ")}`
      : `no such delayed event is pending, or it has another topic or author; ollie later ${address} lists the ids`;
    logLine("ollie later", `cannot cancel ${id}: ${reason}`);
    status = 1;
  }
  return status;
}

/** Adds the default bus to the operands of `cancel`. A single one is a key, even if it has a colon or a slash. */
function completeOperands(operands: readonly string[], author: string | undefined): readonly string[] {
  const isSoleKey = operands.length === 1 && author === undefined && !looksLikeBus(operands[0]);
  return isSoleKey ? [parseBusOperand(undefined), ...operands] : prependDefaultBus(operands);
}

/**
 * Finds the events with an id or a key. The id is a hash of the key, to which a hub with tokens adds the author. A key
 * without an author comes first, as with a topic.
 */
function findIds(events: readonly DelayedEvent[], key: string): string[] {
  const own = events.filter(({ id, topic }) => [key, hashScheduleKey(topic, key)].includes(id));
  const isAuthors = ({ id, topic, author }: DelayedEvent) =>
    id === hashScheduleKey(topic, scopeKey({ name: author }, key));
  return (own.length > 0 ? own : events.filter(isAuthors)).map(({ id }) => id);
}

async function printEvents({ scan, list }: Pick<Listing<DelayedEvent>, "scan" | "list">, json: boolean): Promise<void> {
  if (Deno.stdout.isTerminal() && !json) return await printResult(formatTable(await list()));
  // Trailing columns that are empty in every row are left out.
  let width = 0;
  const measure = (events: readonly DelayedEvent[]) => {
    for (const event of events) width = Math.max(width, toCells(event).findLastIndex((cell) => cell !== "") + 1);
    return events;
  };
  await printListing({
    scan: (onPage) => scan((page) => onPage(measure(page))),
    list: () => list().then(measure),
    getId: ({ id }) => id,
    getRank: ({ time }) => time,
    format: (events) =>
      json ? formatJsonLines(events) : formatTsv(events.map((event) => toCells(event).slice(0, width))),
  });
}

function formatJsonLines(events: readonly DelayedEvent[]): string {
  return events.map((event) => `${formatDelayedJson({ ...event, topic: sanitizeTopic(event.topic) })}\n`).join("");
}

/** Formats the events for people, with the keys and the local times that they have typed. */
function formatTable(events: readonly DelayedEvent[]): string {
  const hasRecurring = events.some(({ cron }) => cron !== undefined);
  const hasAuthors = events.some(({ author }) => author !== undefined);
  const columns: Columns = {
    DUE: "text",
    TOPIC: "text",
    "KEY OR ID": "text",
    ...hasRecurring && { CRON: "text", ZONE: "text" },
    ...hasAuthors && { AUTHOR: "text" },
  };
  const rows = events.map(({ id, time, topic, key, cron = "", timeZone = "", author = "" }) => [
    formatLocalTime(time),
    sanitizeTopic(topic),
    key ?? id,
    ...hasRecurring ? [cron, timeZone] : [],
    ...hasAuthors ? [author] : [],
  ]);
  return formatAlignedTable(columns, rows);
}

/** Returns the columns of an event for programs. */
function toCells({ id, time, topic, key = "", cron = "", timeZone = "", author = "" }: DelayedEvent): string[] {
  return [time, sanitizeTopic(topic), id, cron, timeZone, toPrintable(author), toPrintable(key)];
}
