/** Opens the database of a directory's work groups, as another program would. */
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";

/** Returns the path of the database. */
export function databasePath(bus: string): string {
  const [{ name }] = [...Deno.readDirSync(`${bus}/work`)].filter(({ name }) => name.endsWith(".db"));
  return `${bus}/work/${name}`;
}

/** Runs statements, and keeps the connection until the end of the block. */
export function runSql(bus: string, statements: string): Disposable {
  const sql = new Sqlite(databasePath(bus));
  sql.exec(statements);
  return { [Symbol.dispose]: () => sql.close() };
}
