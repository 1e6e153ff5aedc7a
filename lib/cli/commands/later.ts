/**
 * `ollie later`: lists the delayed events of a bus, and cancels them.
 *
 * @module
 */
import type { EventHead } from "../../bus/event/event.ts";
import { wordOfTopic } from "../../bus/event/topic.ts";
import { DirectoryBus } from "../../backends/directory/directory_bus.ts";
import { HELP_OPTION, printHelp } from "../options/args.ts";
import { defaultBus, findBus, parseBusArgs } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { UsageError } from "../errors.ts";
import { logLine } from "../output/failure.ts";
import { requireBus } from "../options/missing_bus.ts";
import { printAnswer } from "../output/stdout.ts";
import { keepPermissions } from "../sandbox/permissions.ts";
import { type Columns, tableInColumns, tableWithTabs } from "../output/terminal.ts";

const options = {
  json: { help: "print each event as an object with id, time and topic" },
  ...HELP_OPTION,
} as const;

const CANCEL = "cancel";

const COLUMNS: Columns = { DUE: "text", TOPIC: "text", ID: "text" };

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "later",
  operands: [
    { value: "ACTION", words: { [CANCEL]: "cancel each event that an ID names" }, skippable: true },
    { value: "BUS", backends: ["directory", "nats", "redis"], optional: true },
    { value: "ID...", optional: true },
  ],
  description:
    `List the delayed events of BUS (default: $OLLIE_BUS, or .), which ollie pub --in and --at have added. Each line has the time
when the event is due, its topic and its id. If the output is not a terminal, tabs separate them.`,
  options,
  examples: [
    ["ollie later /tmp/a", "list the events that wait"],
    ["id=$(ollie pub -v --in 10m -d up /tmp/a alarm)", "publish an event later, and remember its id"],
    ['ollie later cancel /tmp/a "$id"', "cancel it"],
  ],
};

/**
 * Runs `ollie later`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, given, operands } = await parseBusArgs(options, args);
  if (values.help) return await printHelp(command);
  const isCancelling = operands[0] === CANCEL;
  const [address = defaultBus(), ...ids] = isCancelling ? operands.slice(1) : operands;
  if (isCancelling && ids.length === 0) throw new UsageError("name the events to cancel: cancel BUS ID...");
  if (!isCancelling && ids.length > 0) throw new UsageError(`unexpected argument ${JSON.stringify(ids[0])}`);
  const found = await findBus(address, given);
  await using bus = found.path === undefined ? found.bus : new DirectoryBus(found.path);
  if (bus.later === undefined) {
    throw new UsageError(
      `cannot list the delayed events of ${address}: it is neither a directory nor a stream; ` +
        "name the bus that this server serves",
    );
  }
  keepPermissions(...found.permissions);
  if (found.path !== undefined) requireBus(found.path);

  if (!isCancelling) {
    const events = (await bus.later.list()).map((event) => ({ ...event, topic: wordOfTopic(event.topic) }));
    await printAnswer(values.json ? jsonLines(events) : table(events, Deno.stdout.isTerminal()));
    return 0;
  }
  let status = 0;
  for (const id of ids) {
    if (await bus.later.cancel(id)) continue;
    logLine("ollie later", `cannot cancel ${id}: it is not a delayed event; it may have been published or cancelled`);
    status = 1;
  }
  return status;
}

function jsonLines(events: readonly EventHead[]): string {
  return events.map(({ id, time, topic }) => `${JSON.stringify({ id, time, topic })}\n`).join("");
}

function table(events: readonly EventHead[], isShown: boolean): string {
  const rows = events.map(({ id, time, topic }) => [time, topic, id]);
  return isShown ? tableInColumns(COLUMNS, rows) : tableWithTabs(rows);
}
