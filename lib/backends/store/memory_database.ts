/**
 * A database in the memory of one process, for work groups or sessions that no bus stores.
 *
 * @module
 */
import { CommitQueue } from "../../platform/sqlite/group_commit.ts";
import { Sqlite } from "../../platform/sqlite/sqlite.ts";
import type { GroupDatabase, ProcessLock } from "./work/group_host.ts";

/** The host of such a database. SQLite loads with its first use. */
export class MemoryDatabase {
  readonly name = "mem:";
  readonly isPrivate = true;
  readonly #schema: readonly string[];
  readonly #locks = new Set<string>();
  #database: GroupDatabase | undefined;

  constructor(schema: readonly string[]) {
    this.#schema = schema;
  }

  open(): Promise<GroupDatabase | undefined> {
    return Promise.resolve(this.#database);
  }

  create(): Promise<GroupDatabase> {
    return Promise.resolve(this.ensureDatabase());
  }

  protected ensureDatabase(): GroupDatabase {
    if (this.#database === undefined) {
      const sql = new Sqlite(":memory:");
      sql.exec(this.#schema.join(";"));
      const queue = new CommitQueue((changes) => sql.transaction(() => changes.forEach(({ apply }) => apply())));
      this.#database = { sql, isLowOnSpace: false, changeJobs: (change) => queue.run(change, { kind: "work" }) };
    }
    return this.#database;
  }

  lockProcess(): ProcessLock {
    const key = crypto.randomUUID();
    this.#locks.add(key);
    return { key, renew: () => true, [Symbol.dispose]: () => void this.#locks.delete(key) };
  }

  isAlive(key: string): boolean {
    return this.#locks.has(key);
  }

  /** Deletes the database. */
  close(): void {
    this.#database?.sql.close();
    this.#database = undefined;
  }
}
