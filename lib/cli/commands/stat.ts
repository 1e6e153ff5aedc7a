/**
 * `ollie stat`: describes a bus.
 *
 * @module
 */
import { hasIdentity, readOrCreateIdentity } from "../../backends/directory/identity.ts";
import { listRecordedCursors, type RecordedCursor } from "../../backends/directory/recorded_cursors.ts";
import { findBackend } from "../../backends/registry.ts";
import { redactSecrets } from "../../core/bus/address.ts";
import { formatPortableJson } from "../../platform/encoding/json.ts";
import { toPrintable } from "../../platform/encoding/printable.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { checkOperands, createFormatOptions, HELP_OPTION, parseArgs } from "../options/args.ts";
import { BACKEND_OPTIONS, resolveAnyBus, type ResolvedBus } from "../options/backend.ts";
import { parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { requireBus } from "../options/missing_bus.ts";
import { countByReplay, EventCounts, readSummary } from "../output/event_counts.ts";
import { logLine } from "../output/failure.ts";
import { printResult } from "../output/stdout.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";

const options = {
  ...createFormatOptions("an object with the same members, on a line"),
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

/** The members of a description, in their order. Unknown ones are `undefined`. */
type Description = Readonly<Record<string, string | number | readonly RecordedCursor[] | undefined>>;

/** Runs `ollie stat`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = parseArgs(options, args, BACKEND_OPTIONS);
  checkOperands(operands, 1);
  const address = parseBusOperand(operands[0]);
  const resolved = await resolveAnyBus(address, backendFlags, { isOneShot: true });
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
  requireBus(resolved);
  const summary = await readSummary(resolved);
  const description: Description = {
    bus: redactSecrets(address),
    kind: findBackend(address).name,
    identity: await readIdentity(resolved),
    ...describeCounts(
      summary === undefined && resolved.path === undefined
        ? await countByReplay(resolved.bus, [">"], onMissing).catch(reportBusError)
        : new EventCounts(summary?.topics),
    ),
    pruned: summary?.pruned,
    cursors: resolved.path === undefined ? undefined : listRecordedCursors(resolved.path),
  };
  const lines = Object.entries(description).flatMap(([name, value]) => formatMember(name, value));
  await printResult(values.json ? `${formatPortableJson(description)}\n` : lines.join(""));
  return status;
}

/** Formats a member. Each cursor has a line. */
function formatMember(name: string, value: Description[string]): string[] {
  if (value === undefined) return [];
  if (typeof value !== "object") return [`${name.padEnd(9)} ${value}\n`];
  return value.map(({ path, changed }) => `cursor    ${changed} ${toPrintable(path)}\n`);
}

function readIdentity(resolved: ResolvedBus): Promise<string> | string | undefined {
  if (resolved.path === undefined) return resolved.bus.identity();
  // Do not create the identity, as the first request for it would.
  return hasIdentity(resolved.path) ? readOrCreateIdentity(resolved.path) : undefined;
}

function describeCounts(counts: EventCounts | undefined): Description {
  if (counts === undefined) return {};
  const { topics, total } = counts;
  const { events, bytes, first, last } = total ?? { events: 0, bytes: 0 };
  return { events, topics: topics.length, bytes, first, last };
}
