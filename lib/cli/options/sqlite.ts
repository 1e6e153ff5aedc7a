/**
 * Imports SQLite for a subcommand. The library would take it from the global `process`, whose first use takes 25 ms.
 *
 * @module
 */
import { provideSqlite } from "../../platform/sqlite/sqlite.ts";

/** Imports `node:sqlite`. Call it before the subcommand opens a directory or a database. */
export async function importSqlite(): Promise<void> {
  provideSqlite(await import("node:sqlite"));
}
