/**
 * `ollie stat`: describes a bus.
 *
 * @module
 */
import { redactSecrets } from "../../core/bus/address.ts";
import type { RecordedCursor } from "../../core/bus/catalog.ts";
import { formatPortableJson } from "../../platform/encoding/json.ts";
import { toPrintable } from "../../platform/encoding/printable.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { checkOperands, createFormatOptions, HELP_OPTION } from "../options/args.ts";
import { parseBusArgs, parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { requireBus } from "../options/missing_bus.ts";
import { resolveBus } from "../options/resolve_bus.ts";
import { countByReplay, type EventCounts } from "../output/event_counts.ts";
import { logLine } from "../output/failure.ts";
import { ProgressBar } from "../output/progress.ts";
import { printResult } from "../output/stdout.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";

const options = {
  ...createFormatOptions("an object with the same fields, on a line"),
  ...HELP_OPTION,
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "stat",
  operands: [{ value: "BUS", optional: true }],
  description: `Print the kind and the identity of a bus, its numbers of events and topics, the total size of the
payloads, and the times of the first and the last event. "pruned" is the time of the last event that was removed. For a
directory, also list the cursors of subscribers on this machine, and when each last advanced.

If BUS is a server, ollie downloads all of its events to count them.`,
  options,
  examples: [
    ["ollie stat /tmp/a", "describe a directory"],
    ["ollie stat --json ws://hub.example | jq .events", "print how many events a hub keeps"],
  ],
};

/** The fields of a description, in their order. Unknown ones are `undefined`. */
type Description = Readonly<Record<string, string | number | readonly RecordedCursor[] | undefined>>;

/** Runs `ollie stat`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  checkOperands(operands, 1);
  const address = parseBusOperand(operands[0]);
  const bar = new ProgressBar();
  const resolved = await resolveBus(address, backendFlags, { isOneShot: true, ...bar.toBusOptions("ollie stat") });
  await using bus = resolved.bus;
  dropPermissionsExcept(...resolved.permissions);
  let status = 0;
  const onMissing = (error: BusError) => {
    logLine("ollie stat", error.message);
    status = 1;
  };
  // A bus that keeps no events still has an identity.
  const reportBusError = (error: unknown) => {
    if (!(error instanceof BusError)) throw error;
    onMissing(error);
    return undefined;
  };
  requireBus(resolved.location);
  const totals = await bus.totals?.().finally(() => bar[Symbol.dispose]());
  const description: Description = {
    bus: redactSecrets(address),
    kind: resolved.backend.name,
    // Do not create the identity, as the first request for it would.
    identity: resolved.location?.hasIdentity() === false ? undefined : await bus.identity(),
    ...totals ?? describeCounts(await countByReplay(bus, [">"], onMissing).catch(reportBusError)),
    cursors: bus.listCursors?.(),
  };
  const lines = Object.entries(description).flatMap(([name, value]) => formatField(name, value));
  await printResult(values.json ? `${formatPortableJson(description)}\n` : lines.join(""));
  return status;
}

/** Formats a field. Each cursor has a line. */
function formatField(name: string, value: Description[string]): string[] {
  if (value === undefined) return [];
  if (typeof value !== "object") return [`${name.padEnd(9)} ${value}\n`];
  return value.map(({ path, changed }) => `cursor    ${changed} ${toPrintable(path)}\n`);
}

function describeCounts(counts: EventCounts | undefined): Description {
  if (counts === undefined) return {};
  const { topics, total } = counts;
  const { events, bytes, first, last } = total ?? { events: 0, bytes: 0 };
  return { events, topics: topics.length, bytes, first, last };
}
