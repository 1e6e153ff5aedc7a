/**
 * `ollie backup`: copies a directory or a SQLite bus, also while it is in use.
 *
 * @module
 */
import { DirectoryBus } from "../../backends/directory/directory_bus.ts";
import { findBackend } from "../../backends/registry.ts";
import { backUpDatabase } from "../../backends/sqlite/backup.ts";
import { DatabaseConnection } from "../../backends/sqlite/connection.ts";
import { redactSecrets } from "../../core/bus/address.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { getParentDirectory } from "../../platform/files/paths.ts";
import { inspectPath, resolveParentSegments } from "../../platform/files/trust.ts";
import { OTHERS_WRITE } from "../../platform/files/writer.ts";
import { CommandError, UsageError } from "../errors.ts";
import { checkOperands, HELP_OPTION, parseArgs } from "../options/args.ts";
import { parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { importSqlite } from "../options/sqlite.ts";
import { ProgressBar } from "../output/progress.ts";
import type { WrittenFile } from "../sandbox/confine.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";
import { confineIfExposed, hasExposedFile, listWrittenFiles, sharesWriters } from "../sandbox/written_files.ts";

const options = HELP_OPTION;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "backup",
  operands: [{ value: "BUS", backends: ["directory", "sqlite"] }, { value: "PATH" }],
  description: `Copy BUS, a directory or a SQLite bus, to PATH, with its events, jobs and schedules, also while it is in
use. The copy has each event that was acknowledged before the command began, unless it is pruned meanwhile. After a
failure, an earlier backup stays usable.

The backup of a directory is a directory with the same owner and modes. A later run copies only the new files, and
removes the pruned ones. The backup of a SQLite bus is one file, which only you can read.

ollie refuses to replace another bus, its backup, or a copy with events that BUS never had. To restore a bus, and for
other stores, see docs/operations/backup-and-upgrade.md.`,
  options,
  examples: [
    ["ollie backup /tmp/a /tmp/a-backup", "back up a directory"],
    ["ollie backup sqlite:bus.db backup.db", "back up a SQLite bus"],
    ["ollie doctor sqlite:backup.db", "check the backup"],
  ],
};

/** Runs `ollie backup`. */
export async function run(args: readonly string[]): Promise<number> {
  const { operands } = parseArgs(options, args);
  checkOperands(operands, 2);
  if (operands.length < 2 || operands[1] === "") throw new UsageError("name the bus and its backup: BUS PATH");
  const [address, target] = [parseBusOperand(operands[0]), resolveParentSegments(operands[1])];
  const backend = findBackend(address);
  const location = await backend.locate?.(address);
  if (location === undefined) {
    const remedy = backend.isClient ? "on the server's machine, name the bus that it serves; " : "";
    throw new UsageError(
      `cannot back up ${redactSecrets(address)}: it is not a directory or a SQLite bus; ` +
        `${remedy}for other stores, see docs/operations/backup-and-upgrade.md`,
    );
  }
  const isDirectory = backend.name === "directory";
  if (/^(sqlite|dir):|^[a-z][\w+.-]+:\/\/|^-$/i.test(target)) {
    const example = isDirectory ? "a directory, such as ./backup" : "a file, such as backup.db";
    throw new UsageError(`cannot back up to ${redactSecrets(target)}: name ${example}`);
  }
  if (!location.exists()) throw new BusError("not-found", `cannot back up ${address}: there is no such bus`);

  await importSqlite();
  const written: WrittenFile = isDirectory
    ? { kind: "directory", path: target, creates: true }
    : { kind: "backup", path: target };
  const files = [...listWrittenFiles(address), written];
  if (hasExposedFile(files)) checkWriters(target, location.path, isDirectory);
  await confineIfExposed(files);
  dropPermissionsExcept("read", "write");
  if (isDirectory) {
    using bar = new ProgressBar();
    await using bus = new DirectoryBus(location.path);
    await bus.backup(target, (phase, done) => bar.show(phase, done, undefined));
  } else {
    await using resources = new AsyncDisposableStack();
    // A connection that may write enters `FILE-run`, which another user could redirect into the directory of the backup.
    const connect = async () => resources.use(await DatabaseConnection.open(location.path, "backup"));
    await backUpDatabase(address, location.path, connect, target);
  }
  return 0;
}

/** Refuses a directory in which another user could swap the unfinished copy, and so get a bus that is not shared. */
function checkWriters(file: string, busPath: string, isDirectory: boolean): void {
  const { path, exposedPath } = inspectPath(file);
  // The backup of a directory has the writers of its bus.
  if (isDirectory && exposedPath === path) return;
  const isPublicBus = ((inspectPath(busPath).info?.mode ?? 0) & OTHERS_WRITE) !== 0;
  if (exposedPath === undefined || isPublicBus || sharesWriters(getParentDirectory(file), busPath)) return;
  throw new CommandError(
    `cannot back up to ${file}: users without access to the bus can change ${exposedPath}; ` +
      `choose another path, or trust it with OLLIE_TRUSTED_PATHS=${exposedPath}`,
  );
}
