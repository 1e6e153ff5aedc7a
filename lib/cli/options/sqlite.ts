/**
 * Imports SQLite for a subcommand. The library would take it from the global `process`, whose first use takes 25 ms.
 *
 * @module
 */
import { retainLockAccess } from "../../platform/files/lock_holders.ts";
import { provideSqlite } from "../../platform/sqlite/sqlite.ts";

/** Imports `node:sqlite`. Call it before the subcommand opens a directory or a SQLite bus, or drops permissions. */
export async function importSqlite(): Promise<void> {
  provideSqlite(await import("node:sqlite"));
  // A migration or a move names the processes that prevent it.
  retainLockAccess();
}
