/**
 * A lock that the processes of Deno, Node and Bun share. Node has no flock(2), so the lock is a transaction on an empty
 * SQLite database. It also holds within one process, and ends with its process, however that ends.
 *
 * No other code of the process may open the file: to close any descriptor of it would release the lock.
 * WORKAROUND(Deno 2.9.6): Deno opens the files of a directory that it watches.
 *
 * @see https://sqlite.org/lockingv3.html
 * @module
 */
import { getLastName, getParentDirectory, lstatIfExists } from "../files/paths.ts";
import { system } from "../runtime/system.ts";
import { isLocked, Sqlite } from "./sqlite.ts";

/** The statements that take each lock. Without a journal on the disk, the file stays empty. */
const LOCK_STATEMENTS = {
  // WORKAROUND(Deno 2.9.6): In Deno, a connection that can only read would block for five seconds.
  shared: "PRAGMA busy_timeout = 0; BEGIN; PRAGMA schema_version",
  exclusive: "PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE",
} as const;

/** An open lock file, which is unlocked at first. Disposing it unlocks it. */
export class FileLock implements Disposable {
  readonly #path: string;
  readonly #sql: Sqlite;

  /**
   * @param path an empty file
   * @param options with `readOnly`, only shared locks are taken
   * @throws {Error} The error of the system if the file is missing, or one that names it if it is not a lock file.
   */
  constructor(path: string, options?: { readonly readOnly?: boolean }) {
    const directory = system.realPathSync(getParentDirectory(path));
    this.#path = `${directory.replace(/\/$/, "")}/${getLastName(path)}`;
    this.#checkFile();
    try {
      this.#sql = new Sqlite(this.#path, options);
    } catch (error) {
      // SQLite names no reason, and the holder of a lock may just have removed its file.
      this.#checkFile();
      throw error;
    }
    // SQLite follows a link that was planted since the check.
    if (system.build.os === "windows" || this.#sql.path === this.#path) return;
    this.#sql.close();
    throw this.#createForeignFileError();
  }

  /**
   * Releases the current lock, if any, and takes another. Returns `false` if a lock of another holder prevents that.
   */
  tryLock(mode: "shared" | "exclusive"): boolean {
    this.#sql.tryExec("ROLLBACK");
    this.#checkFile();
    try {
      this.#sql.exec(LOCK_STATEMENTS[mode]);
      return true;
    } catch (error) {
      if (isLocked(error)) return false;
      throw error;
    }
  }

  [Symbol.dispose](): void {
    this.#sql.close();
  }

  /**
   * Checks the lock file and its journal. SQLite would roll back a journal that another user has forged, which can make
   * it remove any file.
   */
  #checkFile(): void {
    const { isFile, size } = system.lstatSync(this.#path);
    if (!isFile || size > 0 || lstatIfExists(`${this.#path}-journal`)) throw this.#createForeignFileError();
  }

  #createForeignFileError(): Error {
    return new Error(
      `another program has changed the lock file ${this.#path}, or created its -journal file; remove both files`,
    );
  }
}

/**
 * Whether a file has an exclusive {@linkcode FileLock}.
 *
 * @throws {Error} If the file is missing, or is not a lock file.
 */
export function isLockHeld(path: string): boolean {
  using lock = new FileLock(path, { readOnly: true });
  return !lock.tryLock("shared");
}
