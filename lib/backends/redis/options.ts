/**
 * Options of a Redis bus. They are in a module of their own, so that code which only passes them on does not load the
 * bus.
 *
 * @module
 */
import type { UpkeepOptions } from "../../core/bus/upkeep.ts";

/** Options of a Redis bus. Its `retention` takes only `keep` and `olderThanMs`. */
export interface RedisOptions extends UpkeepOptions {
  /** Additional certificates to trust, in PEM format: the server's own, or its issuer's. */
  readonly ca?: string | undefined;
  /**
   * Whether to publish each event on the Redis channel of its topic, too, as GraphQL Yoga's event target does.
   * `@default {false}`
   */
  readonly channels?: boolean | undefined;
  /** Maximum bytes of published events that Redis has yet to acknowledge. `@default {16_777_216}` */
  readonly maxQueueBytes?: number | undefined;
}
