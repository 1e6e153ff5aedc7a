/**
 * A server's bus, for a subcommand that asks once and exits. A bus reconnects and repeats its requests for as long as
 * its server is unreachable, which suits `ollie sub` and `ollie work`. A script that runs `ollie pub` needs an error
 * instead.
 *
 * @module
 */
import { AbstractBus } from "../../core/bus/abstract_bus.ts";
import { redactSecrets } from "../../core/bus/address.ts";
import type { Published, RawBus, RawPublishOptions, RawSubscribeOptions, RawSubscription } from "../../core/bus/bus.ts";
import type { Capabilities } from "../../core/bus/capabilities.ts";
import { trySubscribe } from "../../core/bus/subscription/probe.ts";
import { BusError, toUnacknowledgedError } from "../../platform/errors/bus_error.ts";
import {
  awaitResponse,
  isTimeout,
  NO_RESPONSE_REASON,
  RESPONSE_TIMEOUT_MS,
} from "../../platform/network/response_timeout.ts";
import { formatEpochMs } from "../../platform/time/clock.ts";

/** Payload bytes that extend the deadline by one timeout, to allow for a slow network. */
const BYTES_PER_TIMEOUT = 256 * 1024;

const LIMIT_REASON =
  "this token's user has too many connections; close one, or ask the operator for a higher --limit connections=N";

/** A bus on which each wait for the server has the timeout. */
export class OneShotBus extends AbstractBus {
  readonly groups: RawBus["groups"];
  readonly later: RawBus["later"];
  readonly inbox: RawBus["inbox"];
  readonly #bus: RawBus;
  readonly #address: string;
  readonly #reopen: () => Promise<RawBus>;
  #hasTimedOut = false;

  /**
   * @param bus the client of a server; closing this bus closes it
   * @param reopen opens the same bus on a new connection
   */
  constructor(bus: RawBus, address: string, reopen: () => Promise<RawBus>) {
    super();
    this.#reopen = reopen;
    this.#bus = bus;
    this.#address = redactSecrets(address);
    this.later = bus.later;
    this.groups = bus.groups;
    const inbox = bus.inbox?.bind(bus);
    this.inbox = inbox && ((signal) => this.#withTimeout("send a request to", inbox(signal)));
  }

  override get capabilities(): Capabilities {
    return { ...this.#bus.capabilities, work: false, select: false };
  }

  publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    let remainingBytes = payload.length;
    return this.#withTimeout(
      "publish to",
      this.#bus.publish(topic, payload, options),
      () => (remainingBytes -= BYTES_PER_TIMEOUT) > 0,
    ).catch((error) => {
      throw error instanceof BusError && this.#hasTimedOut && isTimeout(error.cause)
        ? toUnacknowledgedError(error)
        : error;
    });
  }

  identity(): Promise<string> {
    return this.#withTimeout("identify", this.#bus.identity());
  }

  override ping(): Promise<void> {
    return this.#withTimeout("ping", this.#bus.ping());
  }

  protected async closeBackend(): Promise<void> {
    await this.#awaitCleanup(this.#bus.close());
  }

  protected subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const events = this.#bus.subscribe(filters, { ...options, cursor: undefined, ack: undefined });
    const { until } = options;
    const isStored = until === "now" || (until !== undefined && until.before <= formatEpochMs(Date.now()));
    const withProgressTimeout = async <Result>(response: Promise<Result>) => {
      // A bus may search through many events that do not match.
      let { position } = events;
      // A large event on a slow network shows no progress until it is complete. So ask on another connection.
      let successfulProbes = 0;
      const probeTimer = setInterval(
        () => this.#probe(filters).then((isUp) => successfulProbes += +isUp),
        RESPONSE_TIMEOUT_MS / 2,
      );
      const isAlive = () => {
        const hasProgress = position !== events.position || successfulProbes > 0;
        [position, successfulProbes] = [events.position, 0];
        return hasProgress;
      };
      try {
        return await this.#withTimeout("read the events of", response, isAlive);
      } finally {
        clearInterval(probeTimer);
      }
    };
    let ready: Promise<void> | undefined;
    const subscription: RawSubscription = {
      get ready() {
        return ready ??= withProgressTimeout(events.ready);
      },
      get position() {
        return events.position;
      },
      get caughtUp() {
        return events.caughtUp;
      },
      next: async () => {
        const result = events.next();
        // Most events have arrived with earlier ones. Timers for each of them would almost double the CPU time.
        return isStored ? await Promise.race([result, undefined]) ?? await withProgressTimeout(result) : await result;
      },
      ack: (event) => events.ack(event),
      return: async () => {
        await this.#awaitCleanup(events.return());
        return { done: true, value: undefined };
      },
      [Symbol.asyncIterator]: () => subscription,
      [Symbol.asyncDispose]: () => this.#awaitCleanup(events.return()),
    };
    return subscription;
  }

  /** Whether the server answers a query for stored events on another connection. */
  async #probe(filters: readonly string[]): Promise<boolean> {
    const bus = await this.#reopen().catch(() => undefined);
    if (bus === undefined) return false;
    try {
      const trial = trySubscribe(bus, filters, { from: { since: formatEpochMs(Date.now()) }, until: "now" });
      return (await awaitResponse(trial)).refusal === undefined;
    } catch {
      return false;
    } finally {
      bus.close().catch(() => {});
    }
  }

  /** @param isAlive called at each timeout; true restarts the timer */
  async #withTimeout<Result>(action: string, response: Promise<Result>, isAlive?: () => boolean) {
    for (;;) {
      try {
        return await awaitResponse(response);
      } catch (error) {
        if (!isTimeout(error)) throw error;
        if (isAlive?.()) continue;
        this.#hasTimedOut = true;
        if (this.#bus.isAtConnectionLimit) {
          throw new BusError("overloaded", `cannot ${action} ${this.#address}: ${LIMIT_REASON}`, { cause: error });
        }
        throw new BusError("unavailable", `cannot ${action} ${this.#address}: ${NO_RESPONSE_REASON}`, { cause: error });
      }
    }
  }

  /** Waits for a cleanup, unless it would wait for the server again. */
  async #awaitCleanup(cleanup: Promise<unknown>): Promise<void> {
    if (this.#hasTimedOut) cleanup.catch(() => {});
    else await cleanup;
  }
}
