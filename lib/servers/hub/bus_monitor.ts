/**
 * Decides whether a hub is ready, by pinging its bus, and limits the time for which a publisher waits for that bus.
 *
 * Timeouts count the ticks of one timer. A clock would also count the time for which this process was stopped.
 *
 * @module
 */
import type { Bus, Published, Publisher, PublishOptions } from "../../core/bus/bus.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { formatPublicError } from "../../platform/errors/public_error.ts";
import { PUBLISH_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import type { Timer } from "../../platform/time/clock.ts";
import type { HubOptions } from "./options.ts";

/** Time between two pings, in milliseconds. */
const TICK_INTERVAL_MS = 1000;

const PING_TIMEOUT_TICKS = 5;

/** An event that the bus has yet to acknowledge. */
interface PendingPublish {
  readonly topic: string;
  /** The last tick at which its publisher still waits. */
  readonly deadline: number;
  readonly reject: (error: BusError) => void;
}

/** The state of one hub's bus. */
export class BusMonitor {
  readonly #bus: Bus;
  readonly #log: HubOptions["log"];
  readonly #publishTimeoutMs: number;
  /** The error of each check that fails now. */
  readonly #failures = new Map<"ping" | "subscription", unknown>();
  /** In the order of their deadlines. */
  readonly #inFlight = new Set<PendingPublish>();
  /** Number of events that have timed out, and that the bus still tries to store. */
  #timedOutCount = 0;
  readonly #firstPing = Promise.withResolvers<void>();
  #ticks = 0;
  /** The tick at which the unanswered ping times out. There is one at a time, so that none pile up in an outage. */
  #pingDeadline: number | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(bus: Bus, { log, publishTimeoutMs = PUBLISH_TIMEOUT_MS }: HubOptions) {
    this.#bus = bus;
    this.#log = log;
    this.#publishTimeoutMs = publishTimeoutMs;
  }

  /** Why the hub is not ready, without internal details; `undefined` if it is ready. */
  get outage(): string | undefined {
    const [error] = this.#failures.values();
    if (this.#failures.size === 0) return undefined;
    return `the hub is not ready: ${formatPublicError(error).replace(/^the hub is/, "its upstream hub is")}`;
  }

  /** Whether the hub's subscription has failed, and the hub has yet to subscribe again. */
  get isUnsubscribed(): boolean {
    return this.#failures.has("subscription");
  }

  /** Starts to ping, unless it has started before. Resolves once the first ping has ended or timed out. */
  async start(): Promise<void> {
    if (this.#timer !== undefined || this.#isClosed) return;
    const timer = this.#timer = setInterval(() => this.#tick(), TICK_INTERVAL_MS);
    // In a browser, a timer is a number.
    if (typeof timer === "object") timer.unref();
    this.#ping().then(this.#firstPing.resolve);
    await this.#firstPing.promise;
  }

  /** Records a failed check. Logs it if the hub was ready. */
  recordFailure(check: "ping" | "subscription", error: unknown): void {
    if (this.#isClosed) return;
    if (this.#failures.size === 0) this.#log?.(`not ready: ${errorMessage(error)}`);
    this.#failures.set(check, error);
  }

  /** Records a passed check. Logs it if that ends an outage. */
  recordSuccess(check: "ping" | "subscription"): void {
    if (this.#isClosed) return;
    if (this.#failures.delete(check) && this.#failures.size === 0) this.#log?.("ready again: the bus answers");
  }

  /**
   * Publishes an event. It waits through a short outage, such as a failover.
   *
   * @param submit replaces the `publish` of the bus
   * @throws {BusError} If the time is up; at once, if an earlier event has timed out and the outage lasts.
   */
  publish(
    topic: string,
    payload: Uint8Array,
    options?: PublishOptions,
    submit?: Publisher["publish"],
  ): Promise<Published> {
    return new Promise((resolve, reject) => {
      if (this.#timedOutCount > 0 && this.#failures.size > 0) {
        throw new BusError(
          "unavailable",
          `cannot publish ${JSON.stringify(topic)}: ` +
            "the hub cannot reach its bus, so the event is not stored; retry later",
        );
      }
      const publishing = submit?.(topic, payload, options) ?? this.#bus.publish(topic, payload, options);
      const event = { topic, deadline: this.#ticks + Math.ceil(this.#publishTimeoutMs / TICK_INTERVAL_MS), reject };
      this.#inFlight.add(event);
      publishing.then(resolve, reject).then(() => {
        if (!this.#inFlight.delete(event)) this.#timedOutCount--;
      });
    });
  }

  /** Stops the timer. The result of an unanswered ping is ignored. */
  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
    this.#firstPing.resolve();
  }

  #tick(): void {
    this.#ticks++;
    if (this.#pingDeadline === undefined) this.#ping();
    else if (this.#pingDeadline === this.#ticks) {
      this.recordFailure("ping", new BusError("unavailable", "the bus does not answer"));
      this.#firstPing.resolve();
    }
    for (const event of this.#inFlight) {
      if (event.deadline >= this.#ticks) break;
      this.#inFlight.delete(event);
      this.#timedOutCount++;
      event.reject(
        new BusError(
          "unknown-outcome",
          `cannot publish ${JSON.stringify(event.topic)}: the bus has not answered for ` +
            `${this.#publishTimeoutMs / 1000} s, so the event may or may not be stored; ` +
            "a retry can repeat it, unless it has a deduplication id",
        ),
      );
    }
  }

  async #ping(): Promise<void> {
    this.#pingDeadline = this.#ticks + PING_TIMEOUT_TICKS;
    try {
      await this.#bus.ping();
      this.recordSuccess("ping");
    } catch (error) {
      this.recordFailure("ping", error);
    }
    this.#pingDeadline = undefined;
  }
}
