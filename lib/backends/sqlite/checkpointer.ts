/**
 * Runs the checkpoints of a database in a thread. A checkpoint copies the write-ahead log into the file and waits for
 * the disk twice, which would stall all clients of a server.
 *
 * @see https://sqlite.org/wal.html#ckpt
 * @module
 */
import type { Worker } from "node:worker_threads";
import { APPLICATION_ID } from "./schema.ts";

/** Size of the WAL in bytes from which on a writer runs a checkpoint. */
export const MAX_WAL_BYTES = 16 * 1024 * 1024;

/** Maximum time for which a checkpoint waits for the transactions of other connections, in milliseconds. */
const BUSY_TIMEOUT_MS = 100;

/** The settings of a connection that writes. */
export const WRITER_PRAGMAS = `PRAGMA synchronous = NORMAL; PRAGMA checkpoint_fullfsync = ON;
  PRAGMA wal_autocheckpoint = 0; PRAGMA journal_size_limit = ${MAX_WAL_BYTES}`;

/**
 * The thread's source is a string, since a sandboxed server may load no module. The first commit after a checkpoint
 * syncs the header of the WAL, so the thread makes that commit, too.
 */
const THREAD_SOURCE = `
  const { DatabaseSync } = require("node:sqlite");
  const { parentPort, workerData: { path, pragmas } } = require("node:worker_threads");
  parentPort.on("message", (mode) => {
    let connection;
    let hasFailed = true;
    try {
      connection = new DatabaseSync(path);
      connection.exec(pragmas + "; PRAGMA wal_checkpoint(" + mode + ")");
      hasFailed = false;
      connection.exec("PRAGMA application_id = ${APPLICATION_ID}");
    } catch {}
    connection?.close();
    parentPort.postMessage({ hasFailed });
  });`;

/** The result of a checkpoint. */
interface CheckpointResult {
  /** Whether SQLite has reported an error, as on a full disk. A transaction of another connection causes none. */
  readonly hasFailed: boolean;
}

/** The thread of one connection. It starts at its first use, and does not keep the process running. */
export class Checkpointer implements Disposable {
  /** The current checkpoint. It holds the lock, so writers wait for it. */
  running: Promise<CheckpointResult> | undefined;
  readonly #path: string;
  #thread: Worker | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Checkpoints and restarts the WAL, unless another connection still reads it or the disk is full.
   *
   * @param mode `TRUNCATE` also frees its disk space. Syncs are faster in a file that keeps its blocks
   */
  run(mode: "RESTART" | "TRUNCATE"): Promise<CheckpointResult> {
    return this.running ??= this.#request(mode).finally(() => this.running = undefined);
  }

  async #request(mode: string): Promise<CheckpointResult> {
    const [{ Worker }, { default: events }] = await Promise.all([import("node:worker_threads"), import("node:events")]);
    const workerData = { path: this.#path, pragmas: `PRAGMA busy_timeout = ${BUSY_TIMEOUT_MS}; ${WRITER_PRAGMAS}` };
    const thread = this.#thread ??= new Worker(THREAD_SOURCE, { eval: true, env: {}, workerData });
    thread.ref();
    thread.postMessage(mode);
    try {
      const [checkpoint] = await events.once(thread, "message");
      thread.unref();
      return checkpoint;
    } catch (error) {
      // The thread has ended.
      this.#thread = undefined;
      throw error;
    }
  }

  [Symbol.dispose](): void {
    // A caller may still wait for the current checkpoint.
    Promise.allSettled([this.running]).then(() => this.#thread?.terminate());
  }
}
