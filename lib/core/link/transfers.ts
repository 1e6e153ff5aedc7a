/**
 * The events that a link has in flight. It publishes several at a time, in order, and acknowledges them in order. While
 * the target is unreachable, it retries.
 *
 * @module
 */
import { computeBackoffMs } from "../../platform/async/timers.ts";
import { BusError, RefusedEventError } from "../../platform/errors/bus_error.ts";
import { realTime, type Timer } from "../../platform/time/clock.ts";
import { estimateQueuedBytes } from "../bus/subscription/subscription.ts";
import type { RawEvent } from "../event/event.ts";
import { TopicError } from "../event/topic.ts";

/** Maximum number of events in flight, and maximum bytes, of which each event takes its payload and some more. */
const MAX_IN_FLIGHT_EVENTS = 1000;
const MAX_IN_FLIGHT_BYTES = 2 * 1024 * 1024;

/**
 * Time in milliseconds after which the link logs that the target does not answer. Some buses wait for their server
 * without an error.
 */
const STALL_WARNING_MS = 5000;

/** Options of {@linkcode Transfers}. */
export interface TransfersOptions {
  /** The name of the target in messages. */
  readonly target: string;
  /**
   * Publishes an event, unless the target has had it. Right before that, it calls `checkOrder`, which throws a
   * {@linkcode BusError} if an earlier event has failed meanwhile.
   */
  readonly publish: (event: RawEvent, checkOrder: () => void) => Promise<unknown>;
  /** Receives messages for the operator. */
  readonly log: (message: string) => void;
  /** Receives the message for an event that the target refuses. */
  readonly onLoss: (message: string) => void;
  /** Called with an error that neither the target nor the event caused. */
  readonly onError: (error: unknown) => void;
}

/** An event that the link has read. */
interface Transfer {
  readonly event: RawEvent;
  state: "waiting" | "begun" | "done";
}

/** The events in flight. */
export class Transfers {
  readonly #options: TransfersOptions;
  /** The events in flight, in order. There are few enough for an array. */
  readonly #transfers: Transfer[] = [];
  #inFlightBytes = 0;
  /** Number of publish calls that have not settled. */
  #pendingPublishes = 0;
  /** Whether the target takes events, does not answer, has failed, or has dropped the events behind a refused one. */
  #targetState: "healthy" | "silent" | "failing" | "resending" = "healthy";
  /**
   * When the target last answered, or got an event while it had no other to answer, on the clock of
   * `realTime.now()`.
   */
  #lastResponseAt = 0;
  /** Consecutive failures, for the backoff. */
  #failures = 0;
  #retryTimer: Timer | undefined;
  #stallTimer: Timer | undefined;
  #changed = Promise.withResolvers<void>();
  #isClosed = false;

  constructor(options: TransfersOptions) {
    this.#options = options;
  }

  /** Waits until there is room for one more event. Returns false after `close()`. */
  async waitForCapacity(): Promise<boolean> {
    while (!this.#isClosed && !this.hasCapacity) await this.#changed.promise;
    return !this.#isClosed;
  }

  /** Number of events in flight. */
  get size(): number {
    return this.#transfers.length;
  }

  /**
   * Whether one more event may be in flight. An event that exceeds the limit by itself fits when no other is in flight.
   */
  get hasCapacity(): boolean {
    return this.#transfers.length === 0 ||
      (this.#transfers.length < MAX_IN_FLIGHT_EVENTS && this.#inFlightBytes < MAX_IN_FLIGHT_BYTES);
  }

  /** Adds an event. It is acknowledged once the target has it and all the events added before it. */
  add(event: RawEvent): void {
    const transfer: Transfer = { event, state: "waiting" };
    this.#transfers.push(transfer);
    this.#inFlightBytes += estimateQueuedBytes(transfer.event);
    // Hold the event back while the target is unreachable; otherwise it could overtake an earlier one that times out.
    if (this.#targetState === "healthy") this.#startTransfer(transfer);
  }

  /** Waits until all events are acknowledged, or until `close()`. */
  async drain(): Promise<void> {
    while (!this.#isClosed && this.#transfers.length > 0) await this.#changed.promise;
  }

  /** Drops the events in flight. */
  close(): void {
    this.#isClosed = true;
    realTime.clearTimeout(this.#retryTimer);
    realTime.clearTimeout(this.#stallTimer);
    this.#notifyWaiters();
  }

  #notifyWaiters(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  #startTransfer(transfer: Transfer): void {
    transfer.state = "begun";
    if (this.#pendingPublishes++ === 0) this.#lastResponseAt = realTime.now();
    this.#stallTimer ??= realTime.setTimeout(() => this.#checkStall(), STALL_WARNING_MS);
    this.#transfer(transfer).catch(this.#options.onError);
  }

  async #transfer(transfer: Transfer): Promise<void> {
    let failure: { readonly error: unknown } | undefined;
    try {
      await this.#options.publish(transfer.event, () => this.#checkOrder(transfer));
    } catch (error) {
      failure = { error };
    }
    this.#pendingPublishes--;
    if (this.#isClosed) return;
    if (failure === undefined) this.#handleSuccess(transfer);
    else this.#handleFailure(transfer, failure.error);
  }

  #checkOrder(transfer: Transfer): void {
    if (this.#targetState !== "failing" && this.#targetState !== "resending") return;
    if (this.#hasWaitingPredecessor(transfer)) {
      throw new BusError("unavailable", "an earlier event has to be published first");
    }
  }

  #hasWaitingPredecessor(transfer: Transfer): boolean {
    return this.#transfers.find((other) => other === transfer || isWaiting(other)) !== transfer;
  }

  #handleSuccess(transfer: Transfer): void {
    transfer.state = "done";
    this.#lastResponseAt = realTime.now();
    this.#acknowledgeCompleted();
    if (this.#targetState === "healthy") return;
    if (this.#targetState !== "resending") this.#options.log(`${this.#options.target} is back`);
    this.#targetState = "healthy";
    this.#failures = 0;
    for (const waiting of this.#transfers.filter(isWaiting)) this.#startTransfer(waiting);
  }

  #handleFailure(transfer: Transfer, error: unknown): void {
    // A missing capability is no fault of this event: to skip it would be to skip all events.
    if ((error instanceof RefusedEventError && error.code !== "unsupported") || error instanceof TopicError) {
      this.#options.onLoss(`the event ${JSON.stringify(transfer.event.id)} is not copied: ${error.message}`);
      return this.#handleSuccess(transfer);
    }
    if (!(error instanceof BusError)) throw error;
    // Only the first failure shows the state of the target. The later events fail because of it.
    const isFirstFailure = !this.#hasWaitingPredecessor(transfer);
    transfer.state = "waiting";
    if (isFirstFailure) this.#recordFailure(error);
    // To keep the order, retry only after all pending publish calls have settled.
    if (this.#pendingPublishes > 0) return;
    const delayMs = this.#targetState === "resending" ? 0 : computeBackoffMs(this.#failures++);
    this.#retryTimer = realTime.setTimeout(() => this.#retryFirstTransfer(), delayMs);
  }

  #recordFailure(error: BusError): void {
    const isBehindRefusal = this.#targetState === "healthy" && error.cause instanceof RefusedEventError;
    const isReported = this.#targetState === "silent" || this.#targetState === "failing";
    if (!isBehindRefusal && !isReported) this.#options.log(`${error.message}; retrying until it works`);
    this.#targetState = isBehindRefusal ? "resending" : "failing";
  }

  /** Tries the first event. When the target takes it, the others follow. */
  #retryFirstTransfer(): void {
    const first = this.#transfers.find(isWaiting);
    if (first !== undefined) this.#startTransfer(first);
  }

  /** Logs a target that has not answered for long. */
  #checkStall(): void {
    this.#stallTimer = undefined;
    if (this.#pendingPublishes === 0) return;
    const stalledMs = realTime.now() - this.#lastResponseAt;
    if (stalledMs >= STALL_WARNING_MS && this.#targetState === "healthy") {
      this.#targetState = "silent";
      this.#options.log(`${this.#options.target} does not answer; events wait until it does`);
    }
    this.#stallTimer = realTime.setTimeout(
      () => this.#checkStall(),
      Math.max(STALL_WARNING_MS - stalledMs, STALL_WARNING_MS / 10),
    );
  }

  /** Acknowledges the events at the head that the target has. */
  #acknowledgeCompleted(): void {
    for (let first; (first = this.#transfers[0])?.state === "done";) {
      this.#transfers.shift();
      this.#inFlightBytes -= estimateQueuedBytes(first.event);
      first.event.ack().catch(this.#options.onError);
    }
    this.#notifyWaiters();
  }
}

function isWaiting({ state }: Transfer): boolean {
  return state === "waiting";
}
