/**
 * Options of a Redis bus. They are in a module of their own, so that code which only passes them on does not load the
 * bus.
 *
 * @module
 */

/** Options of a Redis bus. Other buses ignore them. */
export interface RedisOptions {
  /** Additional certificates to trust, in PEM format: the server's own, or its issuer's. */
  readonly ca?: string;
  /**
   * The events to keep: a number such as `"100000"`, or an age such as `"7d"`. A program that publishes removes the
   * others.
   *
   * @default all
   */
  readonly keepEvents?: string;
  /**
   * Whether to publish each event on the Redis channel of its topic, too, as GraphQL Yoga's event target does.
   * `@default {false}`
   */
  readonly channels?: boolean;
  /** Maximum bytes of published events that Redis has yet to acknowledge. `@default {16_777_216}` */
  readonly maxQueueBytes?: number;
}
