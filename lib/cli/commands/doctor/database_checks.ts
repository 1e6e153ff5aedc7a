/**
 * The checks of `ollie doctor` for a database. They repair nothing.
 *
 * @module
 */
import { MAX_WAL_BYTES } from "../../../backends/sqlite/checkpointer.ts";
import { Connection } from "../../../backends/sqlite/connection.ts";
import { describeError, findFile } from "../../../backends/sqlite/files.ts";
import { SCHEMA_VERSION } from "../../../backends/sqlite/schema.ts";
import { CorruptDatabaseError } from "../../../files/sqlite.ts";
import { checkTemporaryDirectory } from "./directory_checks.ts";
import { type Finding, note, ok, problem } from "./finding.ts";

/** Checks a database. To read all of its pages takes seconds for a million events. */
export async function checkDatabase(path: string): Promise<Finding[]> {
  if (findFile(path) === undefined) {
    return [problem("database", `there is no file ${path}`, "check the path, or publish an event to create it")];
  }
  try {
    using connection = await Connection.open(path, false);
    const { table, refusal } = connection;
    const { walBytes } = connection.checkFiles();
    checkIntegrity(connection);
    const lock = refusal ?? await connection.transact("publish", () => undefined).catch((error: unknown) => error);
    return [
      ok("database", `it is sound, and has ${table.totals().events} events in a schema of version ${SCHEMA_VERSION}`),
      lock === undefined ? ok("publish", "you can publish") : toFinding(refusal ? note : problem, "publish", lock),
      walBytes <= 2 * MAX_WAL_BYTES
        ? ok("log", `its write-ahead log has ${walBytes} bytes`)
        : note("log", `its write-ahead log has ${walBytes} bytes`, "end the program that keeps a transaction open"),
      checkTemporaryDirectory(path),
    ].filter((finding) => finding !== undefined);
  } catch (error) {
    return [toFinding(problem, "database", error)];
  }
}

function checkIntegrity(connection: Connection): void {
  try {
    if (!connection.table.isSound()) throw new CorruptDatabaseError("its integrity check fails");
  } catch (error) {
    connection.protectIfDamaged(error);
    throw error;
  }
}

function toFinding(level: typeof problem, check: string, error: unknown): Finding {
  const [reason, remedy = "check the file"] = describeError(error).split(/; (.*)/s);
  return level(check, reason, remedy);
}
