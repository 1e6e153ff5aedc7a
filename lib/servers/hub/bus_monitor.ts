/**
 * Decides whether a hub is ready, by checking that its bus answers and can store events. It also limits the time for
 * which a publisher waits for that bus.
 *
 * Timeouts count the ticks of one timer. A clock would also count the time for which this process was stopped.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import type { BatchEvent, BatchOptions, PublishResult } from "../../core/bus/publish/batch.ts";
import { unrefTimer } from "../../platform/async/timers.ts";
import { type BusError, createPublicError, type ErrorCode, toErrorCode } from "../../platform/errors/bus_error.ts";
import { formatPublicError } from "../../platform/errors/public_error.ts";
import { PUBLISH_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import { errorMessage, toError } from "../../platform/runtime/errors.ts";
import { realTime, type Timer } from "../../platform/time/clock.ts";
import type { HubOptions } from "./options.ts";

/** Time between two pings, in milliseconds. */
const TICK_INTERVAL_MS = 1000;

const CHECK_TIMEOUT_TICKS = 5;

/** The checks that run at each tick. */
type Probe = "ping" | "write";

type Check = Probe | "subscription";

/** A batch that the bus has yet to acknowledge. */
interface PendingBatch {
  readonly events: readonly BatchEvent[];
  /** The last tick at which its publisher still waits. */
  readonly deadline: number;
  readonly resolve: (results: PublishResult[]) => void;
}

/** The state of one hub's bus. */
export class BusMonitor {
  readonly #bus: RawBus;
  readonly #log: HubOptions["log"];
  readonly #publishTimeoutMs: number;
  /** The error of each check that fails now. */
  readonly #failures = new Map<Check, unknown>();
  /** The unacknowledged batches, in the order of their deadlines. */
  readonly #inFlight = new Set<PendingBatch>();
  /** Number of batches that have timed out, and that the bus still tries to store. */
  #timedOutCount = 0;
  readonly #firstPing = Promise.withResolvers<void>();
  #ticks = 0;
  /** The tick at which each unanswered probe times out. One of a kind runs at a time, so that none pile up. */
  readonly #deadlines = new Map<Probe, number>();
  /** Whether a publish has failed since the last probe of writing. The event may be at fault, so the probe decides. */
  #hasPublishFailed = false;
  #timer: Timer | undefined;
  #isClosed = false;
  /** The reason that the log has for the start of the outage. */
  #loggedReason: string | undefined;

  constructor(bus: RawBus, { log, publishTimeoutMs = PUBLISH_TIMEOUT_MS }: HubOptions) {
    this.#bus = bus;
    this.#log = log;
    this.#publishTimeoutMs = publishTimeoutMs;
  }

  /** Why the hub is not ready, without internal details; `undefined` if it is ready. */
  get outage(): string | undefined {
    return this.readOutage ?? this.#describeFailure("write");
  }

  /** Why the hub cannot even read its bus; `undefined` if it can. */
  get readOutage(): string | undefined {
    const check = this.#failures.keys().find((check) => check !== "write");
    return check && this.#describeFailure(check);
  }

  #describeFailure(check: Check): string | undefined {
    if (!this.#failures.has(check)) return undefined;
    const error = this.#failures.get(check);
    const log = errorMessage(error) === this.#loggedReason ? () => {} : this.#log;
    return `the hub is not ready: ${formatPublicError(error, log)}`;
  }

  /** Whether the hub's subscription has failed, and the hub has yet to subscribe again. */
  get isUnsubscribed(): boolean {
    return this.#failures.has("subscription");
  }

  /** Starts to ping, unless it has started before. Resolves once the first ping has ended or timed out. */
  async start(): Promise<void> {
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = realTime.setInterval(() => this.#tick(), TICK_INTERVAL_MS);
    unrefTimer(this.#timer);
    this.#ping().then(this.#firstPing.resolve);
    await this.#firstPing.promise;
  }

  /** Records a failed check. Logs it if the hub was ready. */
  recordFailure(check: Check, error: unknown): void {
    if (this.#isClosed) return;
    if (this.#failures.size === 0) {
      this.#loggedReason = errorMessage(error);
      this.#log?.(`not ready: ${this.#loggedReason}`);
    }
    this.#failures.set(check, error);
  }

  /** Records a passed check. Logs it if that ends an outage. */
  recordSuccess(check: Check): void {
    if (this.#isClosed) return;
    if (this.#failures.delete(check) && this.#failures.size === 0) this.#log?.("ready again: the bus answers");
  }

  /**
   * Publishes a batch. It waits through a short outage, such as a failover. The events fail when the time is up; at
   * once, if an earlier batch has timed out and the outage lasts.
   */
  publishBatch(events: readonly BatchEvent[], options?: BatchOptions): Promise<PublishResult[]> {
    return new Promise((resolve) => {
      if (this.#timedOutCount > 0 && this.#failures.size > 0) {
        const reason = "the hub cannot reach its bus, so the event is not stored; retry later";
        return resolve(createErrors(events, "unavailable", reason));
      }
      const batch = { events, deadline: this.#ticks + Math.ceil(this.#publishTimeoutMs / TICK_INTERVAL_MS), resolve };
      this.#inFlight.add(batch);
      // A faulty bus must not end the process with an unhandled rejection.
      this.#bus.publishBatch(events, options).catch((error) => events.map(() => toError(error))).then((results) => {
        if (!this.#inFlight.delete(batch)) this.#timedOutCount--;
        this.#hasPublishFailed ||= results.some((result) =>
          result instanceof Error && toErrorCode(result) !== "invalid"
        );
        resolve(results);
      });
    });
  }

  /** Stops the timer. The result of an unanswered ping is ignored. */
  close(): void {
    this.#isClosed = true;
    realTime.clearInterval(this.#timer);
    this.#firstPing.resolve();
  }

  #tick(): void {
    this.#ticks++;
    if (!this.#deadlines.has("ping")) this.#ping();
    for (const [probe, deadline] of this.#deadlines) {
      if (deadline !== this.#ticks) continue;
      this.recordFailure(probe, createPublicError("unavailable", "the bus does not answer"));
      this.#firstPing.resolve();
    }
    for (const batch of this.#inFlight) {
      if (batch.deadline >= this.#ticks) break;
      this.#inFlight.delete(batch);
      this.#timedOutCount++;
      this.#hasPublishFailed = true;
      const reason = `the bus has not answered for ${this.#publishTimeoutMs / 1000} s, ` +
        "so the event may or may not be stored; a retry can repeat it, unless it has an idempotency key";
      batch.resolve(createErrors(batch.events, "unknown-outcome", reason));
    }
  }

  async #ping(): Promise<void> {
    await this.#runProbe("ping", () => this.#bus.ping());
    if (this.#isClosed || this.#failures.has("ping") || this.#deadlines.has("write")) return;
    const hasFailed = this.#hasPublishFailed || this.#failures.has("write");
    this.#hasPublishFailed = false;
    await this.#runProbe("write", () => this.#bus.checkWritable?.(hasFailed));
  }

  async #runProbe(probe: Probe, run: () => Promise<void> | undefined): Promise<void> {
    this.#deadlines.set(probe, this.#ticks + CHECK_TIMEOUT_TICKS);
    try {
      await run();
      this.recordSuccess(probe);
    } catch (error) {
      this.recordFailure(probe, error);
    }
    this.#deadlines.delete(probe);
  }
}

function createErrors(events: readonly BatchEvent[], code: ErrorCode, reason: string): BusError[] {
  return events.map(({ topic }) => createPublicError(code, `cannot publish ${JSON.stringify(topic)}: ${reason}`));
}
