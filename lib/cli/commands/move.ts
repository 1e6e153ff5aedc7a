/**
 * `ollie move`: moves a directory or a SQLite bus, with all its state, into a new store.
 *
 * @module
 */
import { DirectoryOrigin } from "../../backends/directory/move_origin.ts";
import { ensureBusDirectory } from "../../backends/directory/presence.ts";
import { findBackend } from "../../backends/registry.ts";
import { describeError } from "../../backends/sqlite/files.ts";
import { openDatabaseOrigin } from "../../backends/sqlite/move_origin.ts";
import { DatabaseTarget } from "../../backends/sqlite/move_target.ts";
import { moveBus, type MoveTarget } from "../../backends/store/move/move.ts";
import { parseDatabasePath } from "../../core/bus/address.ts";
import type { BusLocation } from "../../core/bus/backend.ts";
import { inflect } from "../../platform/encoding/plural.ts";
import { BusError, wrapError } from "../../platform/errors/bus_error.ts";
import { getParentDirectory } from "../../platform/files/paths.ts";
import { PinnedPath } from "../../platform/files/pinned_path.ts";
import { inspectPath } from "../../platform/files/trust.ts";
import { copyPermissions, inheritPermissions, type Permissions, STICKY_BIT } from "../../platform/files/writer.ts";
import { CommandError, UsageError } from "../errors.ts";
import { importModule } from "../modules.ts";
import { checkOperands, HELP_OPTION, parseArgs } from "../options/args.ts";
import { getBackendOptions, readBusOptions } from "../options/backend.ts";
import { parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { importSqlite } from "../options/sqlite.ts";
import { ProgressBar } from "../output/progress.ts";
import { print } from "../output/stdout.ts";
import { dropPermissionsExcept, listRequiredPermissions } from "../sandbox/permissions.ts";
import { confineIfExposed, listWrittenFiles } from "../sandbox/written_files.ts";

const FROM_BACKENDS = ["directory", "sqlite"];
const TO_BACKENDS = ["sqlite", "nats"];

const options = {
  force: { help: "go on without the things that TO cannot hold, and without unreadable files" },
  ...HELP_OPTION,
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "move",
  operands: [{ value: "FROM", backends: FROM_BACKENDS }, { value: "TO", backends: TO_BACKENDS }],
  description: `Move (migrate) the directory or SQLite bus FROM into TO, a new SQLite bus or a new stream of NATS.
Events keep their order, times and headers, and jobs their states. Work groups, schedules and keys go on. Cursors,
MQTT sessions and the clients of a hub resume where they were.

Stop the hubs, workers and subscribers of FROM first, and start them with TO afterwards. Before it writes anything,
ollie lists what TO cannot hold, and each unreadable file. If there are any, it stops, unless you give --force.

From then on FROM refuses use, and names TO. TO refuses use until it is complete. If the move is refused or fails, FROM
stays in use. If it is interrupted, run the same command again.

FROM keeps its data. To return to it, remove the files moved-to and tmp from a directory, or FILE-run/moved-to of a
SQLite bus. It then lacks all that has happened on TO.`,
  options,
  examples: [
    ["ollie move /tmp/a sqlite:bus.db", "move a directory into a SQLite bus"],
    ["ollie move --replicas 3 sqlite:bus.db nats://a,b,c/app", "move a SQLite bus to a cluster"],
  ],
};

/** Runs `ollie move`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = parseArgs(options, args, getBackendOptions(command));
  checkOperands(operands, 2);
  if (operands.length < 2) throw new UsageError("name two buses: FROM TO");
  const [from, to] = operands.map((operand) => parseBusOperand(operand));
  const location = await findBackend(from).locate?.(from);
  if (location === undefined) {
    throw new UsageError(`cannot move ${from}: it is not a directory or a SQLite bus; ollie link copies its events`);
  }
  if (!TO_BACKENDS.includes(findBackend(to).name)) {
    throw new UsageError(
      `cannot move a bus to ${to}: name a new SQLite bus, sqlite:FILE, or a new stream, nats://HOST/PREFIX`,
    );
  }
  const busOptions = await readBusOptions(to, backendFlags);
  if (!location.exists()) throw new CommandError(`cannot move ${from}: there is no such bus`);

  await importSqlite();
  // A confined process cannot read further modules.
  const nats: typeof import("../../backends/nats/move/target.ts") | undefined = findBackend(to).name === "nats"
    ? await importModule(new URL("../../backends/nats/move/target.ts", import.meta.url))
    : undefined;
  const isDirectory = findBackend(from).name === "directory";
  // The mode of `events/` decides who may use the new bus, and a backup may have dropped that directory.
  if (isDirectory) ensureBusDirectory(new PinnedPath(location.path));
  const permissions = choosePermissions(location, isDirectory);
  await confineIfExposed([...listWrittenFiles(from), ...listWrittenFiles(to, { creates: true, permissions })]);
  dropPermissionsExcept("read", "write", ...listRequiredPermissions(await findBackend(to).access(to)));

  try {
    using bar = new ProgressBar();
    const { onProgress, log } = bar.toBusOptions("ollie move");
    using origin = isDirectory
      ? new DirectoryOrigin(location.path, onProgress)
      : await openDatabaseOrigin(location.name, location.path);
    await using target: MoveTarget = await nats?.NatsTarget.open(to, busOptions) ??
      new DatabaseTarget(parseDatabasePath(to), permissions);
    const onLoss = (description: string) => log(`${values.force ? "leaves out" : "would lose"} ${description}`);
    const events = await moveBus(origin, target, { force: values.force === true, onLoss, onNote: log, onProgress });
    bar[Symbol.dispose]();
    const count = `${events?.toLocaleString("en")} ${inflect(events ?? 0, "event")}`;
    await print(
      events === undefined
        ? `${from} has already moved to ${target.address}\n`
        : `moved ${from}, with ${count}, to ${target.address}\n`,
    );
    return 0;
  } catch (error) {
    throw error instanceof BusError ? error : wrapError(error, `cannot move ${from} to ${to}: ${describeError(error)}`);
  }
}

/**
 * Returns the permissions of a new SQLite bus: it is for the owner of a bus, and for the users who can write to that.
 */
function choosePermissions(location: BusLocation, isDirectory: boolean): Permissions {
  const { path } = inspectPath(location.path);
  const { uid } = Deno.lstatSync(path);
  const file = isDirectory ? `${path}/events` : path;
  const info = Deno.lstatSync(file);
  const permissions = isDirectory ? inheritPermissions(info, "writers' file") : copyPermissions(info);
  // In a sticky directory, a user may add events, but cannot change those of others.
  let mode = (info.mode ?? 0) & STICKY_BIT ? 0o600 : permissions.mode;
  // A directory above the bus may keep out the users whom its own mode admits.
  for (let directory = file; directory !== "/" && Deno.build.os !== "windows";) {
    directory = getParentDirectory(directory).replace(/(?<=.)\/$/, "");
    const { gid, mode: parentMode } = Deno.lstatSync(directory);
    if ((parentMode ?? 0) & 0o001) continue;
    mode &= gid === info.gid && (parentMode ?? 0) & 0o010 ? 0o660 : 0o600;
  }
  return { uid, gid: info.gid, mode };
}
