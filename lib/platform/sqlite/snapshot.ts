/**
 * Copies a database that is in use, and checks the copy. Only SQLite opens the file, so this process keeps its locks.
 *
 * @see https://sqlite.org/backup.html
 * @module
 */
import { waitAtMost } from "../async/timers.ts";
import { syncPath } from "../files/writer.ts";
import { loadBuiltinModule } from "../runtime/node.ts";

/** Pause between two syncs of a growing copy, in milliseconds. */
const SYNC_PAUSE_MS = 10;

/**
 * The program of the thread that copies. It is text, since a user's bundler would leave a file behind.
 *
 * WORKAROUND(Deno 2.9.6): Deno allows `VACUUM INTO` only with all permissions, and its `backup` blocks the thread.
 * Without the transaction, each commit would restart the copy. `backup` copies damaged pages without a word, and such a
 * copy must not replace a good one.
 */
const COPY_PROGRAM = `
  const { backup, DatabaseSync } = process.getBuiltinModule("node:sqlite");
  const { parentPort, workerData: { from, to, finish } } = process.getBuiltinModule("node:worker_threads");
  function countRows(database) {
    const tables = database.prepare("SELECT quote(name) AS name FROM sqlite_schema WHERE type = 'table' AND rootpage");
    return tables.all().map(({ name }) => database.prepare("SELECT count(*) AS rows FROM " + name).get().rows).join();
  }
  async function copy() {
    const source = new DatabaseSync(from, { readOnly: true });
    let counts;
    try {
      source.exec("PRAGMA busy_timeout = 5000; BEGIN; PRAGMA schema_version");
      parentPort.postMessage("begun");
      counts = countRows(source);
      await backup(source, to, { rate: 2 ** 30 });
    } finally {
      source.close();
    }
    const target = new DatabaseSync(to);
    try {
      if (target.prepare("PRAGMA quick_check(1)").get().quick_check !== "ok") {
        throw { code: "ERR_SQLITE_ERROR", message: "database disk image is malformed" };
      }
      if (countRows(target) !== counts) throw { message: "the copy lacks rows of the bus; check its disk" };
      target.exec(finish);
    } finally {
      target.close();
    }
  }
  copy().then(() => parentPort.postMessage(null), ({ message, code }) => parentPort.postMessage({ message, code }));`;

/** Options of {@linkcode copyDatabase}. */
export interface CopyOptions {
  /** Statements to run on the copy. */
  readonly finish?: string;
  /** Called once it is decided which commits the copy has. */
  onBegin?(): void;
}

/**
 * Copies a database on another thread, and syncs the copy. It throws the errors of SQLite and of the system.
 *
 * @param to an empty file
 */
export async function copyDatabase(from: string, to: string, options: CopyOptions): Promise<void> {
  let isWritten = false;
  const written = copyInThread(from, to, options).then(() => isWritten = true);
  try {
    // One sync of a gigabyte would delay those of publishers by a second.
    while (!isWritten) {
      await waitAtMost(SYNC_PAUSE_MS, written);
      if (!isWritten) await syncPath(to);
    }
  } finally {
    await written;
  }
  await syncPath(to);
}

function copyInThread(from: string, to: string, { finish = "", onBegin }: CopyOptions): Promise<void> {
  const { Worker } = loadBuiltinModule<typeof import("node:worker_threads")>("node:worker_threads");
  // The thread needs none of the modules that the service preloads.
  const thread = new Worker(COPY_PROGRAM, { eval: true, workerData: { from, to, finish }, execArgv: [] });
  return new Promise<void>((resolve, reject) => {
    thread.once("error", reject);
    thread.on("message", (message) => {
      if (message === "begun") onBegin?.();
      else if (message === null) resolve();
      else reject(Object.assign(new Error(), message));
    });
  }).finally(() => thread.terminate());
}
