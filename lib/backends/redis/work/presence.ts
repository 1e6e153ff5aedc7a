/**
 * Finds the processes that work for a group. Each has a key that expires unless the process sets it again, so a process
 * that is killed or stopped for long counts as gone.
 *
 * @module
 */
import type { Presence } from "../../../work/group_store.ts";
import type { RedisServer } from "../redis_server.ts";

/** Time between two signs of life, and the time until the key expires, in milliseconds. */
const SIGN_MS = 1000;
const LEASE_MS = 5000;

/** The processes of one group. */
export class Processes {
  readonly #server: RedisServer;
  readonly #prefix: string;
  readonly #key: string;
  #timer: ReturnType<typeof setInterval> | undefined;
  /**
   * For how long each process has been missing, in milliseconds, and when that was seen last, on the clock of
   * `performance.now()`.
   */
  readonly #missing = new Map<string, { time: number; last: number }>();

  /**
   * @param server the server
   * @param prefix prefix of the keys
   * @param key stands for this process
   */
  constructor(server: RedisServer, prefix: string, key: string) {
    this.#server = server;
    this.#prefix = prefix;
    this.#key = key;
  }

  /** Shows that this process works for the group. */
  async begin(): Promise<void> {
    this.#timer ??= setInterval(() => this.#sign().catch(() => {}), SIGN_MS);
    await this.#sign();
  }

  /** Finds out whether another process still works. */
  async presenceOf(key: string): Promise<Presence> {
    const command = ["EXISTS", `${this.#prefix}${key}`];
    if (await this.#server.run((connection) => connection.send(command)) === 1) {
      this.#missing.delete(key);
      return "active";
    }
    const now = performance.now();
    const missing = this.#missing.get(key) ?? { time: 0, last: now };
    this.#missing.set(key, missing);
    // The server may have been away since the last look, so that no process could set its key. A process that handles
    // long jobs looks rarely. So each look counts, but for a second at most.
    missing.time += Math.min(now - missing.last, SIGN_MS);
    missing.last = now;
    return missing.time < LEASE_MS ? "stalled" : "gone";
  }

  /** Removes the key of this process. */
  async end(): Promise<void> {
    if (this.#timer === undefined) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
    const command = ["DEL", `${this.#prefix}${this.#key}`];
    // Without the server, the key expires.
    await this.#server.run((connection) => connection.send(command), () => false).catch(() => {});
  }

  async #sign(): Promise<void> {
    const key = `${this.#prefix}${this.#key}`;
    await this.#server.run(async (connection) => {
      // A server whose memory is full refuses to set a key, but lets the present one last longer.
      const isSet = await connection.send(["GETEX", key, "PX", LEASE_MS]) !== null;
      if (!isSet) await connection.send(["SET", key, 1, "PX", LEASE_MS]);
    }, () => this.#timer !== undefined);
  }
}
