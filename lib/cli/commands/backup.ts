/**
 * `ollie backup`: copies a SQLite bus into a file, also while it is in use.
 *
 * @module
 */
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
import { dropPermissionsExcept } from "../sandbox/permissions.ts";
import { confineIfExposed, hasExposedFile, listWrittenFiles, sharesWriters } from "../sandbox/written_files.ts";

const options = HELP_OPTION;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "backup",
  operands: [{ value: "BUS", backends: ["sqlite"] }, { value: "FILE" }],
  description: `Copy BUS, a SQLite bus, into FILE, with its events, jobs and schedules, also while it is in use. The
copy replaces FILE once it is whole and synced, so a failure leaves an earlier backup as it was. To restore the bus,
stop its programs, move its file away with -wal, -shm, -journal and -run beside it, and copy FILE into its place.

The copy has each event that was acknowledged before the command began, and only you can read it. ollie refuses to
replace another bus, its backup, or a file with later events than BUS. For other stores, see
docs/operations/backup-and-upgrade.md.`,
  options,
  examples: [
    ["ollie backup sqlite:bus.db backup.db", "back up a SQLite bus"],
    ["ollie doctor sqlite:backup.db", "check the backup"],
  ],
};

/** Runs `ollie backup`. */
export async function run(args: readonly string[]): Promise<number> {
  const { operands } = parseArgs(options, args);
  checkOperands(operands, 2);
  if (operands.length < 2 || operands[1] === "") {
    throw new UsageError("name the bus and the file of its backup: BUS FILE");
  }
  const [address, file] = [parseBusOperand(operands[0]), resolveParentSegments(operands[1])];
  const backend = findBackend(address);
  const location = backend.name === "sqlite" ? await backend.locate?.(address) : undefined;
  if (location === undefined) {
    const remedy = backend.isClient ? "on the server's machine, name the bus that it serves; " : "";
    throw new UsageError(
      `cannot back up ${
        redactSecrets(address)
      }: it is not sqlite:FILE; ${remedy}for other stores, see docs/operations/backup-and-upgrade.md`,
    );
  }
  if (/^sqlite:|^-$/.test(file)) throw new UsageError(`cannot back up to ${file}: name a file, such as backup.db`);
  if (!location.exists()) throw new BusError("not-found", `cannot back up ${address}: there is no such bus`);

  const { path } = location;
  await importSqlite();
  const files = [...listWrittenFiles(address), { kind: "backup", path: file } as const];
  if (hasExposedFile(files)) checkWriters(file, path);
  await confineIfExposed(files);
  dropPermissionsExcept("read", "write");
  await using resources = new AsyncDisposableStack();
  // A connection that may write enters `FILE-run`, which another user could redirect into the directory of the backup.
  const connect = async () => resources.use(await DatabaseConnection.open(path, "backup"));
  await backUpDatabase(address, path, connect, file);
  return 0;
}

/** Refuses a directory in which another user could swap the unfinished copy, and so get a bus that is not shared. */
function checkWriters(file: string, busPath: string): void {
  const { exposedPath } = inspectPath(file);
  const isPublicBus = ((inspectPath(busPath).info?.mode ?? 0) & OTHERS_WRITE) !== 0;
  if (exposedPath === undefined || isPublicBus || sharesWriters(getParentDirectory(file), busPath)) return;
  throw new CommandError(
    `cannot back up to ${file}: users without access to the bus can change ${exposedPath}; ` +
      `choose another path, or trust it with OLLIE_TRUSTED_PATHS=${exposedPath}`,
  );
}
