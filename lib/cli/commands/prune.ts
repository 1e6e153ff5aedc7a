/**
 * `ollie prune`: removes old events from a directory, a SQLite bus or a stream of NATS.
 *
 * @module
 */
import { findBackend } from "../../backends/registry.ts";
import { hasLimit } from "../../backends/store/retention/rules.ts";
import type { RawBus } from "../../core/bus/bus.ts";
import { formatBlockingGroups, type Pruned } from "../../core/bus/upkeep.ts";
import { compileFilters } from "../../core/filter/filter.ts";
import { inflect, pluralize } from "../../platform/encoding/plural.ts";
import { warn } from "../../platform/runtime/errors.ts";
import { UsageError } from "../errors.ts";
import { checkOperands, HELP_OPTION } from "../options/args.ts";
import { BUS_VARIABLE, parseBusArgs, parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { readOptionalEnv } from "../options/environment.ts";
import { FILTER_OPTION, parseFilters } from "../options/filters.ts";
import { checkRules, parseLimits, PRUNABLE_BACKENDS } from "../options/limits.ts";
import { resolveBus } from "../options/resolve_bus.ts";
import { ProgressBar } from "../output/progress.ts";
import { print } from "../output/stdout.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";
import { toSignalStatus, waitForSignal } from "../signals.ts";

const options = {
  "older-than": { heading: "Limits", value: "DURATION", help: "remove events older than DURATION, such as 12h or 7d" },
  keep: { value: "N", help: "remove all but the newest N events (0 erases the topics of -e)" },
  "max-bytes": { value: "BYTES", help: "remove the oldest events until the rest fits in BYTES, such as 100M or 1G" },
  "keep-per-topic": { value: "N", help: "remove all but the newest N events of each topic" },
  "max-bytes-per-topic": { value: "BYTES", help: "remove the oldest events of each topic until it fits in BYTES" },

  "dry-run": { heading: "Other options", help: "remove nothing, and print what would be removed" },
  event: { ...FILTER_OPTION, help: "count and remove only events whose topic matches FILTER; can be repeated" },
  "keep-latest": { help: "keep the last event of each topic, unless a byte limit needs its space" },
  force: { help: "also remove events that a work group has not finished" },
  ...HELP_OPTION,
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "prune",
  operands: [{ value: "BUS", backends: PRUNABLE_BACKENDS, optional: true, hasNoFallback: true }],
  description: `Apply a retention policy once: remove the events that exceed any of the limits. ollie also removes
events whose time to live (TTL) has ended. In a directory, it removes files that killed publishers left in tmp/ over an
hour ago.

A subscriber that has not yet received a removed event gets a gap error, also if it resumes later with --cursor. Events
that a work group has not finished stay, unless you give --force. ollie doctor BUS says why they wait.

The retained event of a topic (ollie pub --retain) is removed only by --keep 0, or by a byte limit after the other
events. The latest event of a topic stays while an older one does, also if it has expired. Events dated in the future
never cause the removal of other events. The age of an imported event counts from its arrival.

For the byte limits, the size of an event is that of its payload, topic and headers, plus 256 bytes. On most disks, each
event of a directory takes 4 KB or more. So if payloads are small, give --keep as well as --max-bytes.`,
  options,
  examples: [
    ["ollie prune --older-than 365d /tmp/a", "keep a year"],
    ["ollie prune --keep 100000 --max-bytes 1G /tmp/a", "keep at most 100,000 events, and at most 1 GB"],
    ["ollie prune --older-than 7d --keep-latest /tmp/a", "keep a week, and the last event of each topic"],
    ["ollie prune -e 'sensor.>' --keep 50 /tmp/a", "keep 50 events of the sensors, and all others"],
    ["ollie prune -e user:ann --keep 0 /tmp/a", "erase a topic from the files of the bus"],
    ["ollie prune --dry-run --older-than 7d /tmp/a", "print what would be removed"],
  ],
};

/** Runs `ollie prune`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  checkOperands(operands, 1);
  // The current directory may only look like a bus, and would lose the old files in its `tmp/`.
  if ((operands[0] ?? readOptionalEnv(BUS_VARIABLE)) === undefined) {
    throw new UsageError(`name the bus: ollie prune BUS, or set $${BUS_VARIABLE}`);
  }
  const address = parseBusOperand(operands[0]);
  if (!PRUNABLE_BACKENDS.includes(findBackend(address).name)) {
    throw new UsageError(`cannot prune ${address}: it is not a directory, a SQLite bus or NATS`);
  }
  const isErasure = values.keep === "0";
  if (isErasure && values["keep-latest"]) throw new UsageError("--keep 0 erases whole topics; leave out --keep-latest");
  if (isErasure && values.event.length === 0) {
    throw new UsageError("--keep 0 would remove all events; name the topics to erase with -e FILTER");
  }
  const limits = isErasure ? { ...parseLimits({ ...values, keep: undefined }), keep: 0 } : parseLimits(values);
  const filter = values.event.length === 0 ? ">" : values.event;
  checkRules([{ ...limits, filter }]);
  const keepLatest = values["keep-latest"];

  const resolved = await resolveBus(address, backendFlags);
  await using bus = resolved.bus;
  dropPermissionsExcept(...resolved.permissions);
  const needsLimit = values.event.length > 0 || keepLatest;
  if (needsLimit && !hasLimit(limits)) throw new UsageError("give a limit: --older-than, --keep or --max-bytes");

  const dryRun = values["dry-run"];
  const stop = new AbortController();
  waitForSignal().then((signal) => stop.abort(signal));
  let pruned: Pruned;
  {
    using bar = new ProgressBar();
    pruned = await bus.prune({
      ...limits,
      filter,
      keepLatest,
      force: values.force,
      dryRun,
      signal: stop.signal,
      onProgress: ({ phase, done, total }) => bar.show(phase, done, total),
    });
  }
  await print(`${formatSummary(pruned, dryRun)}\n`);
  if (stop.signal.aborted) return toSignalStatus(stop.signal.reason);
  const reasons = isErasure && !dryRun ? await explainKept(bus, parseFilters(values.event), pruned) : [];
  if (pruned.unerasedReason !== undefined) reasons.push(pruned.unerasedReason);
  for (const reason of reasons) warn({ message: `ollie prune: cannot erase all payloads: ${reason}` });
  return isErasure && reasons.length > 0 ? 1 : 0;
}

/** Returns why the bus still has events of the topics that a user has erased. */
async function explainKept(bus: RawBus, filters: readonly string[], { unfinished }: Pruned): Promise<string[]> {
  const reasons = unfinished > 0 ? ["work groups have not finished some events; to lose their jobs, add --force"] : [];
  const matches = compileFilters(filters);
  if ((await bus.later?.list())?.some(({ topic }) => matches(topic))) {
    reasons.push("some events are not due yet; ollie later lists them, and ollie later cancel removes them");
  }
  return reasons;
}

function formatSummary(pruned: Pruned, dryRun: boolean): string {
  const { events, bytes, orphans, ahead, arrivedLater, unfinished, retained, latest } = pruned;
  const orphanClause = orphans === 0 ? "" : `, and ${pluralize(orphans, "file")} left in tmp/`;
  const formatKept = (count: number, kind: string) =>
    count === 0 ? "" : `; ${pluralize(count, "event")} ${kind} ${inflect(count, "stays", "stay")}`;
  const size = pluralize(bytes, "byte");
  return `${dryRun ? "would remove" : "removed"} ${pluralize(events, "event")} (${size})${orphanClause}` +
    formatKept(ahead, "dated in the future") +
    formatKept(arrivedLater, "with an older date that arrived later") +
    formatKept(unfinished, `unfinished by ${formatBlockingGroups(pruned)}`) +
    formatKept(retained, "published with --retain") +
    formatKept(latest, "needed as a topic's latest value");
}
