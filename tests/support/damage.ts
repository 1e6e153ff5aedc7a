/** Damages and reads the files of SQLite as another program would. */
import { DatabaseSync } from "node:sqlite";

/** Lists the pages that hold the rows of each table and index, in their order. It first empties the WAL. */
export function listPages(path: string): { name: string; page: number }[] {
  using sql = new DatabaseSync(path);
  sql.exec("PRAGMA wal_checkpoint(TRUNCATE)");
  return sql.prepare("SELECT name, pageno FROM dbstat WHERE pagetype = 'leaf' AND ncell > 0 ORDER BY name, path").all()
    .map(({ name, pageno }) => ({ name: String(name), page: Number(pageno) }));
}

/** Overwrites a page with zeros. */
export function erasePage(path: string, page: number): void {
  const bytes = Deno.readFileSync(path);
  const pageBytes = new DataView(bytes.buffer).getUint16(16);
  Deno.writeFileSync(path, bytes.fill(0, (page - 1) * pageBytes, page * pageBytes));
}

/** Returns the rows of all tables, by table. */
export function dumpRows(path: string): Record<string, unknown[]> {
  using sql = new DatabaseSync(path, { readOnly: true });
  const names = sql.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'").all().map(({ name }) => name);
  return Object.fromEntries(names.map((name) => {
    const select = sql.prepare(`SELECT * FROM ${name}`);
    select.setReadBigInts(true);
    return [name, select.all()];
  }));
}
