/**
 * The workers of one group in this process that have found no job. They share a connection, which waits for a new event
 * or a change of the group.
 *
 * @module
 */
import type { RedisServer } from "../redis_server.ts";
import type { GroupBus } from "./consumer_group.ts";

/** Maximum time that the server waits, in milliseconds. Then it answers, which shows that it is there. */
const BLOCK_MS = 2000;

/** A worker that waits. */
export interface IdleWorker {
  /** Asks the group for jobs. */
  wake(): void;
  /** Ends the worker, because the server refuses to wait. */
  fail(error: unknown): void;
}

/** The idle workers of one group. */
export class IdleWorkers {
  readonly #server: RedisServer;
  readonly #streams: readonly string[];
  readonly #workers = new Set<IdleWorker>();
  /** For each of the streams, the id of the last entry that a worker has seen. */
  #seen: readonly string[] = [];
  #isWatching = false;

  /**
   * @param bus the bus
   * @param group name of the group
   */
  constructor({ server, keys }: GroupBus, group: string) {
    this.#server = server.another();
    this.#streams = [keys.stream, keys.group(group, "changes")];
  }

  /**
   * Adds a worker.
   *
   * @param worker the worker
   * @param event id of the last event that it has seen, or `$` for the newest one
   * @param change id of the last change that it has seen
   */
  add(worker: IdleWorker, event: string, change: string): void {
    this.#workers.add(worker);
    this.#seen = [event, change];
    if (!this.#isWatching) this.#watch();
  }

  /** Removes a worker. */
  delete(worker: IdleWorker): void {
    this.#workers.delete(worker);
  }

  /** Wakes the worker that has waited longest. If that worker finds jobs, it wakes the next one. */
  wakeFirst(): void {
    const [first] = this.#workers;
    if (first === undefined) return;
    this.#workers.delete(first);
    first.wake();
  }

  /** Closes the connection. */
  close(): void {
    this.#workers.clear();
    this.#server.close();
  }

  async #watch(): Promise<void> {
    this.#isWatching = true;
    try {
      for (let news = null; news === null && this.#workers.size > 0;) {
        news = await this.#server.run((connection) => {
          return connection.send(["XREAD", "COUNT", 1, "BLOCK", BLOCK_MS, "STREAMS", ...this.#streams, ...this.#seen]);
        });
      }
      this.wakeFirst();
    } catch (error) {
      for (const worker of this.#workers) worker.fail(error);
    } finally {
      this.#isWatching = false;
    }
  }
}
