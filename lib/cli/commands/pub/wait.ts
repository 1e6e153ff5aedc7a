/**
 * `ollie pub --timeout`: waits for a server that is down, as during its restart.
 *
 * @module
 */
import type { Published, RawBus } from "../../../core/bus/bus.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";

/** Time between two attempts to reach the server, in milliseconds. */
const RETRY_DELAY_MS = 200;

/** One wait for a server. Its time begins when it is created. */
export class ServerWait {
  readonly #bus: RawBus;
  readonly #timeoutMs: number;
  readonly #expired: Promise<undefined>;

  constructor(bus: RawBus, timeoutMs: number) {
    this.#bus = bus;
    this.#timeoutMs = timeoutMs;
    this.#expired = sleep(timeoutMs, undefined, { ref: false }).then(() => undefined);
  }

  /**
   * Waits until the server answers. From then on, the bus reconnects by itself.
   *
   * @throws {BusError} If the server refuses the client, or has not answered in time.
   */
  async connect(): Promise<void> {
    let reason = "the server does not answer";
    const tryPing = () =>
      this.#bus.ping().then(() => true, async (error) => {
        if (!(error instanceof BusError && error.retryable)) throw error;
        reason = error.message;
        await sleep(RETRY_DELAY_MS);
        return false;
      });
    for (let isUp; (isUp = await Promise.race([this.#expired, tryPing()])) !== undefined;) if (isUp) return;
    throw new BusError("timeout", `cannot publish within ${this.#timeoutMs / 1000} s: ${reason}`);
  }

  /**
   * Publishes an event once the server answers.
   *
   * @throws {BusError} As {@linkcode connect} does, or if the server has not acknowledged the event in time.
   */
  async publish(send: () => Promise<Published>): Promise<Published> {
    await this.connect();
    const published = await Promise.race([send(), this.#expired]);
    if (published !== undefined) return published;
    throw new BusError(
      "unknown-outcome",
      `cannot confirm the event within ${this.#timeoutMs / 1000} s: the server may or may not have stored it; ` +
        "use --key, so that a repeat is safe",
    );
  }
}
