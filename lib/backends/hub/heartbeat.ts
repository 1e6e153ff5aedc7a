/**
 * Finds out that a connection to a hub is dead. A broken network reports nothing, so an idle connection gets a ping.
 *
 * @module
 */
import { realTime, type Timer } from "../../platform/time/clock.ts";

/** Timeouts of a heartbeat, in milliseconds. */
export interface HeartbeatTimeouts {
  /** Time without a frame from the hub before the client sends a `__ping`. */
  readonly idleMs: number;
  /** Maximum time from a heartbeat's `__ping` until any frame arrives. */
  readonly pongMs: number;
}

/** The heartbeat of one connection. */
export class Heartbeat {
  lastReceivedAt = 0;
  readonly #timeouts: HeartbeatTimeouts;
  readonly #ping: () => void;
  readonly #onDead: (reason: string) => void;
  #timer: Timer | undefined;
  #unansweredPings = 0;

  constructor(timeouts: HeartbeatTimeouts, ping: () => void, onDead: (reason: string) => void) {
    this.#timeouts = timeouts;
    this.#ping = ping;
    this.#onDead = onDead;
  }

  start(): void {
    this.lastReceivedAt = realTime.now();
    this.#schedule(this.#timeouts.idleMs);
  }

  /** Notes a frame from the hub. */
  recordFrame(lastSentAt: number): void {
    this.lastReceivedAt = realTime.now();
    this.#unansweredPings = 0;
    // On a slow link, the hub's own ping waits behind its events. It would take this client for dead.
    if (this.lastReceivedAt - lastSentAt > this.#timeouts.idleMs) this.#ping();
  }

  stop(): void {
    realTime.clearTimeout(this.#timer);
  }

  #schedule(ms: number): void {
    this.#timer = realTime.setTimeout(() => {
      const { idleMs, pongMs } = this.#timeouts;
      const quietMs = realTime.now() - this.lastReceivedAt;
      // After a pause of the process, as in a debugger, this runs before the answer is read. So one ping is not enough.
      if (this.#unansweredPings === 2) return this.#onDead(`nothing has come from it for ${Math.round(quietMs)} ms`);
      if (quietMs < idleMs) return this.#schedule(idleMs - quietMs);
      this.#unansweredPings++;
      this.#ping();
      this.#schedule(pongMs / 2);
    }, ms);
  }
}
