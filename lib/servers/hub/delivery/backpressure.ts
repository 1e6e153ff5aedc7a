/**
 * Makes the publishers of a hub wait while the bus is slow to accept their events, or the hub is slow to read them
 * back. All sizes count an event as its payload and `EVENT_OVERHEAD_BYTES`.
 *
 * @module
 */
import type { BatchEvent, BatchOptions, PublishResult } from "../../../core/bus/publish/batch.ts";
import { FairQueue, getClient } from "../../../platform/async/fair_share.ts";
import type { BusMonitor } from "../bus_monitor.ts";

/** Maximum bytes that were published through the hub and that it has yet to read from the bus. */
const MAX_LAG_BYTES = 4 * 1024 * 1024;

/**
 * The part of {@linkcode MAX_LAG_BYTES} that limited accounts may cause. Fan-out serves all clients, so its CPU time is
 * charged to none of them.
 */
const MAX_LIMITED_LAG_BYTES = 64 * 1024;

/** Maximum bytes that the bus has yet to accept. A short queue keeps one client from delaying the others for long. */
const MAX_IN_FLIGHT_BYTES = 1024 * 1024;

/** How far the hub has read its bus, as `FanOut` reports it. */
interface ReadProgress {
  readonly caughtUp: boolean | undefined;
  readonly isBehind: boolean;
}

/** The backpressure on all publishers of one hub. */
export class PublishBackpressure {
  readonly #monitor: BusMonitor;
  readonly #getProgress: () => ReadProgress;
  readonly #waitingPublishers = new FairQueue();
  /** Bytes published through the hub since it last had received every event. */
  #lagBytes = 0;
  /** The part of `#lagBytes` that limited accounts have published. */
  #limitedLagBytes = 0;
  #inFlightBytes = 0;
  #ignoresLag = false;

  constructor(monitor: BusMonitor, getProgress: () => ReadProgress) {
    this.#monitor = monitor;
    this.#getProgress = getProgress;
  }

  /** Bytes published through the hub that the bus has yet to accept. */
  get inFlightBytes(): number {
    return this.#inFlightBytes;
  }

  /**
   * Waits until the bus may have capacity again; the caller then checks again. The waiting accounts take turns.
   *
   * @returns `undefined` if there is capacity now. The last batch may exceed the limits.
   */
  waitForCapacity(): Promise<void> | undefined {
    return this.#isCongested ? this.#waitingPublishers.wait() : undefined;
  }

  /** Publishes a batch of some bytes. If there is capacity, the bus has the events when the call returns its promise. */
  async publishBatch(events: readonly BatchEvent[], bytes: number, options?: BatchOptions): Promise<PublishResult[]> {
    while (this.#isCongested) await this.#waitingPublishers.wait();
    this.#lagBytes += bytes;
    if (getClient()?.account.isLimited) this.#limitedLagBytes += bytes;
    this.#inFlightBytes += bytes;
    const results = await this.#monitor.publishBatch(events, options);
    if (results.every((result) => result instanceof Error)) this.#lagBytes = Math.max(0, this.#lagBytes - bytes);
    this.#inFlightBytes -= bytes;
    // Wake the publishers only once there is capacity for many events.
    if (this.#inFlightBytes <= MAX_IN_FLIGHT_BYTES / 2) this.#wakePublishers();
    // The events may not reach the hub, as if no client wants them. Other publishers must not wait for them.
    if (this.#inFlightBytes === 0 && !this.#getProgress().isBehind) this.resetLag();
    return results;
  }

  /** Lets all publishers finish, however far the hub is behind. A closing hub may have lost its bus for good. */
  ignoreLag(): void {
    this.#ignoresLag = true;
    this.resetLag();
  }

  /** Wakes the publishers that wait because the hub is behind. */
  resetLag(): void {
    if (this.#lagBytes + this.#limitedLagBytes === 0) return;
    this.#lagBytes = this.#limitedLagBytes = 0;
    this.#wakePublishers();
  }

  get #isCongested(): boolean {
    // A bus in another process cannot report that the hub is behind. It has a limit of its own.
    return (!this.#ignoresLag && this.#exceedsLag && this.#getProgress().caughtUp === false) ||
      this.#inFlightBytes >= MAX_IN_FLIGHT_BYTES;
  }

  get #exceedsLag(): boolean {
    return this.#lagBytes >= MAX_LAG_BYTES ||
      (this.#limitedLagBytes >= MAX_LIMITED_LAG_BYTES && getClient()?.account.isLimited === true);
  }

  #wakePublishers(): void {
    while (this.#waitingPublishers.size > 0) this.#waitingPublishers.resumeNext();
  }
}
