/**
 * Describes the Redis backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { CA_OPTION } from "../../core/bus/ca_option.ts";
import { createUnregisteredDriver, type Driver } from "../../core/bus/driver.ts";
import type { RedisOptions } from "./options.ts";

/** The driver of Redis, which an import of `@ollie/ollie/redis` registers. */
export const driver: Driver<RedisOptions> = createUnregisteredDriver("redis");

/** Redis as a bus. */
export const redis: Backend<RedisOptions> = {
  name: "redis",
  summary: "a Redis or Valkey server",
  addresses: [
    "redis://HOST:PORT/KEY",
    "rediss://HOST:PORT/KEY",
    "redis+sentinel://HOST:PORT/NAME/KEY",
    "redis+unix:///PATH?key=KEY",
  ],
  pattern: /^rediss?([+-](sentinel|unix|socket))?:/i,
  description: `The events are in the Redis stream KEY, which ollie creates if it is missing. To log in, write
USER:PASSWORD@ before HOST. To select a database, write its number before KEY: redis://HOST/2/KEY. rediss:// connects
with TLS. The server must be Redis 7 or later, or Valkey. For a cluster, name one of its servers, or several with
commas. For jobs and delayed events, use NATS, a directory or a SQLite bus. Of the limits of a server's
--retention, Redis takes keep and older-than, for all topics together.

With redis+sentinel:// or rediss+sentinel://, HOST is one or more Sentinels, and NAME is the name of the primary
(master) that they monitor. With redis+unix://, PATH is a Unix socket, and &db=2 selects a database.

Without KEY, ollie uses Redis Pub/Sub, which stores no events. Each topic is then a channel, and each payload is JSON,
as in GraphQL Yoga's event target.`,
  runsOn: "Deno",
  isShared: true,
  options: {
    channels: { flag: "channels", help: "publish each event on the Redis channel of its topic, too" },
    ca: CA_OPTION,
  },
  examples: [
    ["ollie sub -m redis://127.0.0.1/app", "print the stored events of the stream app, then new ones"],
    ["ollie hub --retention older-than=7d redis://127.0.0.1/app", "serve the stream, and keep the events of a week"],
  ],
  async access(address) {
    const { formatEndpoint, parseRedisAddress } = await import("./address.ts");
    const { servers } = parseRedisAddress(address);
    const names = servers.map(formatEndpoint);
    return "path" in servers[0] ? { sockets: names } : { hosts: names, discoversHosts: true };
  },
  open: async (address, options) => await driver.open(address, options),
};
