/**
 * Delivery latency: the time from an event's date until the hub hands it to a socket, as a histogram for
 * Prometheus.
 *
 * If the hub sends a client several events together, it records only the oldest. If it sends events to many WebSockets
 * in one time slice, it records only the first of them. Reading the clock for each would take a tenth of
 * the time that the hub spends on them.
 *
 * @module
 */
import { parseEpochMs } from "../../platform/time/clock.ts";

/** The upper bounds of the buckets, in seconds. */
const BUCKET_BOUNDS_SECONDS: readonly number[] = [
  0.001,
  0.0025,
  0.005,
  0.01,
  0.025,
  0.05,
  0.1,
  0.25,
  0.5,
  1,
  2.5,
  5,
  10,
  30,
  60,
];

/** A histogram, as a hub reports it. */
export interface LatencyStats {
  /** Upper bounds of the buckets in seconds, the smallest first. */
  readonly bounds: readonly number[];
  /**
   * Number of events in each bucket: not later than its bound, but later than the bound before. The last number counts
   * the events beyond all bounds.
   */
  readonly counts: readonly number[];
  /** All recorded times together, in seconds. */
  readonly sum: number;
}

/** Records the delivery latency of events. */
export class LatencyHistogram implements LatencyStats {
  readonly bounds: readonly number[] = BUCKET_BOUNDS_SECONDS;
  readonly counts: number[] = new Array(BUCKET_BOUNDS_SECONDS.length + 1).fill(0);
  sum = 0;
  /** The last time that was parsed: most clients are sent the same events. */
  #cachedTime = "";
  #cachedEpochMs = 0;

  /**
   * Records that a client has been sent an event.
   *
   * @param time the event's time, in ISO 8601 and UTC
   * @param connectedAt when the client connected. Older events are replayed, and are not recorded.
   */
  record(time: string, connectedAt: string): void {
    if (time < connectedAt) return;
    if (time !== this.#cachedTime) {
      this.#cachedTime = time;
      this.#cachedEpochMs = parseEpochMs(time);
    }
    // The clock of the publisher may be ahead.
    const seconds = Math.max(0, Date.now() - this.#cachedEpochMs) / 1000;
    let bucket = 0;
    while (bucket < BUCKET_BOUNDS_SECONDS.length && seconds > BUCKET_BOUNDS_SECONDS[bucket]) bucket++;
    this.counts[bucket]++;
    this.sum += seconds;
  }
}
