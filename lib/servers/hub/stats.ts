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
  /** Filters that the connections are subscribed to now. */
  readonly subscriptions: number;
  /** Events published through the hub. */
  readonly published: number;
  /** Bytes received from clients. */
  readonly receivedBytes: number;
  /** Events sent, counted once for each connection. */
  readonly delivered: number;
  /** Bytes of the events sent. */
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
  /** Events published through the hub. */
  published = 0;
  /** Bytes received from clients. */
  receivedBytes = 0;
  /** Events sent, counted once for each connection. */
  delivered = 0;
  /** Bytes of the events sent. */
  deliveredBytes = 0;
  /** Connections that the hub closed because they read too slowly. */
  slowConsumers = 0;
  /** Errors reported to clients. */
  errors = 0;
}
