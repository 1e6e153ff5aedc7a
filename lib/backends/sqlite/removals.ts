/**
 * The commands that remove rows from a database. They make room, so they may use all of its reserve on a full disk.
 *
 * @module
 */
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { removeExpiredKeys } from "./batch.ts";
import type { DatabaseTable } from "./schema.ts";

/** The removals of one transaction. */
export class Removals {
  readonly #table: DatabaseTable;
  readonly #sql: Sqlite;

  constructor(table: DatabaseTable) {
    this.#table = table;
    this.#sql = table.database;
  }

  /** Returns the bytes of each event that was still stored. */
  removeEvents(ids: readonly string[]): number[] {
    const removalSeq = this.#table.head().seq + 1;
    this.#table.allocateSeqs(() => removalSeq);
    const sql = "DELETE FROM keys WHERE id IN (SELECT value FROM json_each(?)) AND +window = 'days'";
    this.#sql.run(sql, JSON.stringify(ids));
    return this.#table.markRemoved(ids, removalSeq);
  }

  /** Returns whether the delayed event existed. */
  removeDelayed(id: string): boolean {
    if (this.#sql.get("DELETE FROM delayed WHERE id = ? RETURNING 1", id) === undefined) return false;
    this.#sql.run("DELETE FROM keys WHERE id = ?", id);
    return true;
  }

  /** Returns whether there were any. */
  removeExpiredKeys(limit: number): boolean {
    return removeExpiredKeys(this.#sql, limit);
  }

  removeEpochs(firstSeqs: readonly number[]): void {
    for (const first of firstSeqs) this.#sql.run("DELETE FROM epochs WHERE first = ?", first);
  }

  mergeEmptyTopics(): void {
    this.#table.mergeEmptyTopics();
  }

  /** Removes free pages from the file. */
  vacuum(pages: number): void {
    // The statement frees one page for each row that is read.
    this.#sql.all(`PRAGMA incremental_vacuum(${pages})`);
  }
}
