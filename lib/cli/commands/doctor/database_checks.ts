/**
 * The checks of `ollie doctor` for a SQLite bus. They repair nothing.
 *
 * @module
 */
import { DatabaseConnection } from "../../../backends/sqlite/connection.ts";
import { describeError } from "../../../backends/sqlite/files.ts";
import { FORMAT } from "../../../backends/store/format.ts";
import type { DiskSpace } from "../../../platform/files/free_space.ts";
import { getLastName, lstatIfExists, resolvePath } from "../../../platform/files/paths.ts";
import { MAX_KEPT_WAL_BYTES } from "../../../platform/sqlite/durable_sqlite.ts";
import { CorruptDatabaseError } from "../../../platform/sqlite/sqlite.ts";
import { checkSpace, checkSyncConflicts, checkTemporaryDirectory } from "./directory_checks.ts";
import { errorToFinding, type Finding, type Level, note, ok, problem, UNUSED_BACKUP } from "./finding.ts";

/** Checks a SQLite bus. To read all of its pages takes seconds for a million events. */
export async function checkDatabase(path: string, space: DiskSpace | undefined): Promise<Finding[]> {
  if (lstatIfExists(path) === undefined) {
    return [problem("database", `there is no file ${path}`, "check the path, or publish an event to create it")];
  }
  const file = resolvePath(path);
  const sync = checkSyncConflicts(file, `${getLastName(file)}*`);
  try {
    await using connection = await DatabaseConnection.open(path, "maintenance");
    const { table } = connection;
    const { walBytes } = connection.checkFiles();
    checkIntegrity(connection);
    return [
      ok("database", `it is sound, and has ${table.readTotals().events} events in format ${FORMAT}`),
      await checkPublishing(connection),
      walBytes <= 2 * MAX_KEPT_WAL_BYTES
        ? ok("log", `its write-ahead log has ${walBytes} bytes`)
        : note("log", `its write-ahead log has ${walBytes} bytes`, "end the program that keeps a transaction open"),
      sync,
      checkTemporaryDirectory(path),
      checkSpace(space),
    ].filter((finding) => finding !== undefined);
  } catch (error) {
    return [toFinding("database", error), sync, checkSpace(space)].filter((finding) => finding !== undefined);
  }
}

async function checkPublishing(connection: DatabaseConnection): Promise<Finding> {
  if (connection.writeError !== undefined) return toFinding("publish", connection.writeError, "note");
  if (connection.isBackup) return ok("publish", UNUSED_BACKUP);
  return await connection.append(() => {}).then(
    () => ok("publish", "you can publish"),
    (error: unknown) => toFinding("publish", error),
  );
}

function checkIntegrity(connection: DatabaseConnection): void {
  try {
    if (!connection.table.isConsistent()) throw new CorruptDatabaseError("its integrity check fails");
  } catch (error) {
    connection.stopWritesIfCorrupt(error);
    throw error;
  }
}

function toFinding(check: string, error: unknown, level: Level = "problem"): Finding {
  return { ...errorToFinding(check, describeError(error), "check the file"), level };
}
