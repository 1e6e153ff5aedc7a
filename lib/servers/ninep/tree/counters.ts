/**
 * The counts of events in `stats`.
 *
 * @module
 */

/** Counts of one server. Events are counted from its start. */
export interface Counters {
  /** Number of subscriptions now. */
  subscriptions: number;
  /** Number of events that clients have published. */
  published: number;
  /** Number of events that clients have read, counted once for each client. */
  delivered: number;
}
