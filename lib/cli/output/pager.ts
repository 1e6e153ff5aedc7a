/**
 * Prints a sorted listing a page at a time, so that it does not hold all rows in memory.
 *
 * The stores have no index in the order of a listing. So SQLite sorts the rows in a temporary file, which it creates
 * only for a long listing. The output begins after the last read of the bus, so a slow reader holds up no publisher.
 *
 * @module
 */
import type { OnPage } from "../../core/bus/catalog.ts";
import { isOutOfSpaceError, Sqlite } from "../../platform/sqlite/sqlite.ts";
import { print } from "./stdout.ts";

/** Number of rows that are formatted and written together. */
const PAGE_SIZE = 512;

/** Lists the last row of each id, in the order of the listing. */
const SORT_ROWS = `CREATE TEMP TABLE places AS
  SELECT number FROM (SELECT max(rowid) AS number, rank FROM rows GROUP BY id) ORDER BY rank, number`;

const SELECT_PAGE = `SELECT json FROM places CROSS JOIN rows ON rows.rowid = number
  WHERE places.rowid > ? ORDER BY places.rowid LIMIT ${PAGE_SIZE}`;

/** The rows of a listing, with their order and their format. */
export interface Listing<Row> {
  /** Passes on the rows, in any order. Returns `undefined` if the bus cannot, as a server that sends all in one reply. */
  scan(onPage: OnPage<Row>): Promise<void> | undefined;
  /** Returns all rows in order. The pager calls it if there is no scan, or no room for the temporary file. */
  list(): Promise<readonly Row[]>;
  /** Identifies a scanned row. It replaces an earlier one with the same id. */
  getId(row: Row): string;
  /** Returns the text by which a row is sorted, as with `<`. Rows of equal rank keep the order of the scan. */
  getRank(row: Row): string;
  /** Formats a page. All rows have been read before the first call. */
  format(rows: readonly Row[]): string | Uint8Array;
}

/**
 * Prints a listing to standard output. Stops at a broken pipe.
 *
 * @throws {CommandError} If standard output cannot be written.
 */
export async function printListing<Row>(listing: Listing<Row>): Promise<void> {
  using sorter = new RowSorter(listing);
  const scanning = listing.scan((rows) => sorter.add(rows));
  await scanning;
  const listed = scanning !== undefined && sorter.sort() ? undefined : await listing.list();
  try {
    for (let start = 0;; start += PAGE_SIZE) {
      const page = listed?.slice(start, start + PAGE_SIZE) ?? sorter.readPage(start);
      if (page.length === 0) return;
      await print(listing.format(page));
    }
  } catch (error) {
    if (!(error instanceof Deno.errors.BrokenPipe)) throw error;
  }
}

/** Sorts rows in the temporary tables of a database of its own. */
class RowSorter<Row> implements Disposable {
  readonly #listing: Listing<Row>;
  #database: Sqlite | undefined;
  #failure: unknown;

  constructor(listing: Listing<Row>) {
    this.#listing = listing;
  }

  /** Opens the database at its first use, since a listing without a scan needs no SQLite. */
  get #sql(): Sqlite {
    if (this.#database === undefined) {
      this.#database = new Sqlite(":memory:");
      this.#database.exec("PRAGMA temp_store = FILE; CREATE TEMP TABLE rows (id TEXT, rank TEXT, json TEXT)");
    }
    return this.#database;
  }

  /** Stores rows. It does not throw, since the bus would take an error of SQLite for one of its own database. */
  add(rows: readonly Row[]): void {
    const { getId, getRank } = this.#listing;
    this.#change((sql) => {
      for (const row of rows) {
        sql.run(
          "INSERT INTO rows VALUES (?, ?, ?)",
          toSortable(getId(row)),
          toSortable(getRank(row)),
          JSON.stringify(row),
        );
      }
    });
  }

  /** Sorts the rows. Returns `false` if they did not fit: an operator also needs a listing while the disk is full. */
  sort(): boolean {
    this.#change((sql) => sql.exec(SORT_ROWS));
    if (this.#failure !== undefined && !isOutOfSpaceError(this.#failure)) throw this.#failure;
    return this.#failure === undefined;
  }

  /** Returns the sorted rows after the first `start`. */
  readPage(start: number): Row[] {
    return this.#sql.allArrays<[string]>(SELECT_PAGE, start).map(([json]) => JSON.parse(json));
  }

  [Symbol.dispose](): void {
    this.#database?.close();
  }

  #change(change: (sql: Sqlite) => void): void {
    try {
      if (this.#failure === undefined) this.#sql.transaction(() => change(this.#sql));
    } catch (error) {
      this.#failure = error;
    }
  }
}

/** Returns a text whose code points, which SQLite compares, are in the order of the UTF-16 units that `<` compares. */
function toSortable(text: string): string {
  return text.replace(/[\ud800-\uffff]/g, (unit) => String.fromCodePoint(0x10000 + unit.charCodeAt(0)));
}
