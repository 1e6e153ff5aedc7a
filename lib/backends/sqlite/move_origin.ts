/**
 * A SQLite bus as the old bus of a move. Its fence is `FILE-run/moved-to`, so a copy of the file has none.
 *
 * @module
 */
import { copyPermissions, writeFileAtomically } from "../../platform/files/writer.ts";
import { runIfUnused } from "../../platform/sqlite/sqlite.ts";
import { awaitUnused, lockAgainstMoves } from "../store/move/exclusion.ts";
import { FENCE_FILE, formatFence, readFence } from "../store/move/fence.ts";
import type { MoveOrigin } from "../store/move/move.ts";
import type { SourceStore } from "../store/move/source.ts";
import { DatabaseConnection } from "./connection.ts";
import { checkFinished } from "./files.ts";

/**
 * Opens a SQLite bus for the time of its move. It throws the errors of SQLite and of the system, as the methods do.
 *
 * @param name the name of the bus, for errors
 */
export async function openDatabaseOrigin(name: string, file: string): Promise<MoveOrigin> {
  await using connection = await DatabaseConnection.open(file, "move");
  checkFinished(connection.sql);
  if (connection.writeError !== undefined) throw connection.writeError;
  const { path } = connection;
  const identity = connection.table.readIdentity();
  const moveLock = lockAgainstMoves(name, `${path}-run`, [path]);
  const movedTo = readFence(`${path}-run`);
  return {
    name,
    identity,
    movedTo,
    async open() {
      await awaitUnusedDatabase(name, path);
      return toSourceStore(await DatabaseConnection.open(path, "move"));
    },
    async fence(address) {
      const permissions = copyPermissions(Deno.statSync(path));
      if (movedTo === undefined) {
        writeFileAtomically(`${path}-run/${FENCE_FILE}`, formatFence(address), permissions, "create").close();
      }
      await awaitUnusedDatabase(name, path);
    },
    unfence: () => Deno.removeSync(`${path}-run/${FENCE_FILE}`),
    [Symbol.dispose]: () => moveLock[Symbol.dispose](),
  };
}

/** Waits a moment until no connection has a database open, also of this process or of another program. */
function awaitUnusedDatabase(name: string, path: string): Promise<void> {
  return awaitUnused({ name, paths: [path], isUnused: () => runIfUnused(path, () => true) ?? false });
}

function toSourceStore(connection: DatabaseConnection): SourceStore {
  const { table, sql } = connection;
  return {
    table,
    sql,
    load: (row) => table.load(row),
    listProducers: () => connection.listProducers(),
    [Symbol.asyncDispose]: () => connection[Symbol.asyncDispose](),
  };
}
