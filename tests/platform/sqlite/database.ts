/** A small database for the tests of this folder. */
import { DurableSqlite } from "../../../lib/platform/sqlite/durable_sqlite.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** A database in WAL mode with a table of numbers. Its connections close at the end of the block. */
export class NumberDatabase implements Disposable {
  readonly #resources = new DisposableStack();
  readonly directory = this.#resources.use(temporaryDirectory()).path;
  readonly path = `${this.directory}/numbers.db`;
  /** The file that records a failed sync. */
  readonly marker = `${this.directory}/failed`;

  constructor() {
    const sql = new Sqlite(this.path);
    sql.exec("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE numbers (number UNIQUE)");
    sql.close();
    Deno.writeTextFileSync(this.marker, "");
  }

  connect(maxWalBytes = 1e9): DurableSqlite {
    const sql = new DurableSqlite(this.path, { getFailureMarker: () => this.marker, maxWalBytes });
    return this.#resources.adopt(sql, () => sql.close());
  }

  /** Commits a number, and leaves it in the WAL with no connection open, as a killed process does. */
  leaveInWal(number: number): void {
    const [sql, last] = [this.connect(), new Sqlite(this.path, { readOnly: true })];
    sql.commit(() => addNumber(sql, number));
    readNumbers(last);
    sql.close();
    last.close();
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}

export function addNumber(sql: Sqlite, number: number): void {
  sql.run("INSERT INTO numbers VALUES (?)", number);
}

export function readNumbers(sql: Sqlite): number[] {
  return sql.allNumbers("SELECT number FROM numbers ORDER BY number");
}
