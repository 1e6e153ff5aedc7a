/**
 * The counters of a hub.
 *
 * @module
 */

import type { LatencyStats } from "../shared/latency_histogram.ts";

/** Counters of a {@linkcode Hub}, from its start unless they say "now". */
export interface HubStats {
  /** Connections now. */
  readonly connections: number;
  /** Filters that they are subscribed to now. */
  readonly subscriptions: number;
  /** Events published through the hub. */
  readonly published: number;
  /** Bytes received from clients. */
  readonly receivedBytes: number;
  /** Events sent, counted once for each connection. */
  readonly delivered: number;
  /** Bytes of these events. */
  readonly deliveredBytes: number;
  /** Connections that the hub closed because they read too slowly. */
  readonly slowConsumers: number;
  /** Errors reported to clients. */
  readonly errors: number;
  /** Bytes queued for all connections now. */
  readonly queuedBytes: number;
  /** Bytes queued now for the connection that has most. */
  readonly maxQueuedBytes: number;
  /** Latency from publication to delivery. */
  readonly latency: LatencyStats;
}

/** The counters that only grow. The parts of a hub share them. */
export class HubCounters {
  /** As in {@linkcode HubStats}. */
  published = 0;
  /** As in {@linkcode HubStats}. */
  receivedBytes = 0;
  /** As in {@linkcode HubStats}. */
  delivered = 0;
  /** As in {@linkcode HubStats}. */
  deliveredBytes = 0;
  /** As in {@linkcode HubStats}. */
  slowConsumers = 0;
  /** As in {@linkcode HubStats}. */
  errors = 0;
}
