/**
 * `ollie link`: copies events from one bus to another.
 *
 * @module
 */
import { findBackend } from "../../backends/registry.ts";
import type { BusLocation } from "../../core/bus/backend.ts";
import { formatMissingStream } from "../../core/bus/capabilities.ts";
import { escapeFilter } from "../../core/filter/foreign_wildcard.ts";
import { link } from "../../core/link/link.ts";
import { caller } from "../../platform/files/trust.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { CommandError, UsageError } from "../errors.ts";
import { checkOperands, HELP_OPTION, parseArgs } from "../options/args.ts";
import { checkShared, getBackendOptions, openAnyBus, readLinkOptions } from "../options/backend.ts";
import { parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { parseCursor, WIDEN_CURSOR_OPTION } from "../options/cursor.ts";
import { FILTER_OPTION, parseFilters } from "../options/filters.ts";
import { warnIfCreatingBus, warnIfWaitingForBus } from "../options/missing_bus.ts";
import { NO_SYNC_OPTION, parseSync } from "../options/sync.ts";
import { logLine } from "../output/failure.ts";
import { dropPermissionsExcept, listRequiredPermissions } from "../sandbox/permissions.ts";
import { confineIfExposed, hasExposedFile, listWrittenFiles, sharesWriters } from "../sandbox/written_files.ts";
import { toServiceStatus, waitForSignal } from "../signals.ts";

const options = {
  event: { ...FILTER_OPTION, help: "copy only events whose topic matches FILTER; can be repeated" },
  cursor: {
    value: "FILE",
    help: "save the position in FILE, and resume there in the next run; the first run starts with the stored events",
  },
  ...WIDEN_CURSOR_OPTION,
  ...NO_SYNC_OPTION,
  ...HELP_OPTION,
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "link",
  operands: [{ value: "FROM" }, { value: "TO" }],
  description: `Copy (replicate) new events from the bus FROM to the bus TO, until SIGINT or SIGTERM. With --cursor,
copy the stored events, too. As FROM or TO, - stands for $OLLIE_BUS, which keeps a token off the command line.

ollie creates a missing SQLite bus or stream. It creates a missing directory as TO, and waits for one as FROM.

TO receives each event at least once, and ollie retries while TO is unreachable. If TO is a directory or a SQLite bus,
the event keeps its time. With --cursor, no event is missed between two runs. After a crash, ollie sends a few events
again. A directory, a SQLite bus and a stream of NATS or Redis drop these duplicates.

A link that is stopped has 5 seconds to finish. It exits with status 1 if it has skipped or dropped an event.

Links may form a loop: each event records the buses that it has been on, and is never copied back to one of them.`,
  options,
  examples: [
    [
      "ollie link /tmp/a ws://hub.example",
      "copy the events that scripts publish in /tmp/a to a hub",
    ],
    [
      "ollie link --cursor ~/.sent /tmp/a nats://h/app",
      "also store all events of /tmp/a in a stream of NATS",
    ],
    ["ollie link -e 'session.>' unix:/run/ollie /tmp/b", "copy some topics from a 9P server"],
  ],
};

/** Runs `ollie link`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = parseArgs(options, args, getBackendOptions(command));
  checkOperands(operands, 2);
  if (operands.length < 2) throw new UsageError("name two buses: FROM TO");
  const [from, to] = operands.map((operand) => parseBusOperand(operand === "-" ? undefined : operand));
  checkShared(from);
  checkShared(to);
  if (from === to) throw new UsageError(`cannot link ${from} to itself: name two buses`);
  const filter = parseFilters(values.event).map(escapeFilter);
  const cursorOptions = parseCursor(values);
  const sync = parseSync(values, findBackend(to));
  const [fromOptions, toOptions] = await readLinkOptions(from, to, backendFlags);
  const location = await findBackend(from).locate?.(from);
  await confineIfExposed([
    ...listWrittenFiles(from, { creates: true, isSource: true, cursor: values.cursor }),
    ...listWrittenFiles(to, { creates: true }),
  ]);
  if (caller.isConfined && !mayLink(from, to)) {
    throw new CommandError(
      `cannot link ${from} to ${to}: other writers of the source could use symbolic links to change the target; ` +
        "serve one of them with ollie hub, and name its URL",
    );
  }
  const stop = new AbortController();
  waitForSignal().then((signal) => stop.abort(signal));
  const getExitStatus = () => stop.signal.aborted ? toServiceStatus(stop.signal.reason) : 0;
  const log = (message: string) => logLine("ollie link", message);
  const buses = await Promise.all([
    openAnyBus(from, { ...fromOptions, log }),
    openAnyBus(to, { ...toOptions, sync, log }),
  ]);
  warnIfCreatingBus("ollie link", location);
  const source = { bus: buses[0], name: from, exists: location && (() => mayExist(location)) };
  const target = { bus: buses[1], name: to };
  dropPermissionsExcept(
    ...listRequiredPermissions(await findBackend(from).access(from)),
    ...listRequiredPermissions(await findBackend(to).access(to)),
    ...values.cursor === undefined ? [] : ["read", "write"] as const,
  );

  let isComplete = true;
  const activeLink = await link(source, target, {
    filter,
    ...cursorOptions,
    signal: stop.signal,
    log,
    onLoss: (message) => {
      log(message);
      isComplete = false;
    },
  });
  if (!stop.signal.aborted) {
    warnIfWaitingForBus("ollie link", location);
    log(`copying from ${from} to ${to}`);
    const warning = formatMissingStream(target.bus.capabilities);
    if (warning !== undefined) log(warning);
  }
  await activeLink.finished;
  return isComplete ? getExitStatus() : 1;
}

/** Whether each user who can change the files of FROM can change those of TO. Landlock cannot keep the two apart. */
function mayLink(from: string, to: string): boolean {
  const [source, target] = [from, to].map((address) => listWrittenFiles(address));
  if (target.length === 0 || !hasExposedFile(source)) return true;
  return hasExposedFile(target) && sharesWriters(source[0].path, target[0].path);
}

/** Whether a bus or its identity exists, or may exist. */
function mayExist(location: BusLocation): boolean {
  // After a failure, reading its identity will fail, too, and report why.
  return tryOrUndefined(() => location.exists() || location.hasIdentity()) ?? true;
}
