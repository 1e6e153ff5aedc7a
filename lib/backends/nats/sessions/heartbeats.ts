/**
 * Shows the other MQTT servers of a bus that this one is alive, and finds out whether they are.
 *
 * A server is dead if it has written no heartbeat while this one has written several. So neither a wrong clock nor an
 * outage of NATS, in which no server can write, ends the connections of a live one.
 *
 * @module
 */
import { realTime, type Timer } from "../../../platform/time/clock.ts";
import { createRandomName } from "../subject.ts";
import type { SessionIndex } from "./session_index.ts";
import type { RecordKey, SessionRecords } from "./session_records.ts";

const INTERVAL_MS = 2000;

/** Number of missed heartbeats of a dead server. A live one may need an election's time to find another node. */
const MAX_MISSED = 8;

/** Age of a heartbeat from which an operator's list shows the clients of its server as offline, in milliseconds. */
export const SILENCE_MS = MAX_MISSED * INTERVAL_MS;

/** The heartbeats of one server. */
export class Heartbeats implements AsyncDisposable {
  /** Names this server. */
  readonly key: RecordKey = `server.${createRandomName()}`;
  /** Number of heartbeats that NATS has acknowledged. */
  count = 0;
  readonly #records: SessionRecords;
  readonly #index: SessionIndex;
  /** The last heartbeat of each other server, and this one's count at its arrival. */
  readonly #others = new Map<string, { readonly revision: number; readonly count: number }>();
  #timer: Timer | undefined;
  #writing: Promise<unknown> | undefined;

  constructor(records: SessionRecords, index: SessionIndex) {
    this.#records = records;
    this.#index = index;
  }

  /** Writes the first heartbeat, and goes on until it is disposed of. */
  async start(): Promise<void> {
    await this.#records.write(this.key, "running");
    this.#timer = realTime.setInterval(() => {
      // The sweeps report an outage.
      this.#writing ??= this.#records.write(this.key, "running").then(() => this.count++, () => {})
        .finally(() => this.#writing = undefined);
    }, INTERVAL_MS);
  }

  /** @param count the value of {@linkcode count} before the index was last updated */
  isDead(server: string, count: number): boolean {
    if (server === this.key) return false;
    const { revision = 0, head } = this.#index.entries.get(server as RecordKey) ?? {};
    const last = this.#others.get(server);
    if (last?.revision !== revision) this.#others.set(server, { revision, count: this.count });
    return head === "stopped" || (last?.revision === revision && count - last.count >= MAX_MISSED);
  }

  /** Forgets a server whose heartbeat is removed. */
  forget(server: string): void {
    this.#others.delete(server);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    realTime.clearInterval(this.#timer);
    // Without this record, the others only wait for longer.
    if (this.#records.stream.connection.isConnected) await this.#records.write(this.key, "stopped").catch(() => {});
  }
}
