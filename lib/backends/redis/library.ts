/**
 * The parts of the Redis client that Ollie uses. Only this module names the release of the client, and only a Redis bus
 * loads it.
 *
 * @module
 */
export { createClient, createCluster, createSentinel, ErrorReply, RESP_TYPES } from "npm:@redis/client@~6.4.0";
export type { RedisClientType } from "npm:@redis/client@~6.4.0";
