/**
 * Describes the Redis backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../bus/backend.ts";
import { hostAndPort } from "../../internal/network/address.ts";
import type { RedisOptions } from "./options.ts";

/** Redis as a bus. */
export const redis: Backend<RedisOptions> = {
  name: "redis",
  summary: "a Redis or Valkey server",
  addresses: ["redis://HOST:PORT/KEY", "rediss://HOST:PORT/KEY"],
  pattern: /^rediss?:/i,
  description:
    `The events are in the stream KEY, which is made if it is missing. USER:PASSWORD@ may stand before HOST, and the number of a
database before KEY, as in redis://HOST/2/KEY. rediss:// connects with TLS. The server must be Redis 7 or later, or Valkey. In a
cluster, HOST is any of its servers.

Without KEY, events go through the channels of Redis, which keep none: a topic is a channel, and a payload is JSON, as in GraphQL
Yoga's event target.`,
  needsDeno: true,
  isShared: true,
  options: {
    keepEvents: {
      flag: "keep-events",
      value: "LIMIT",
      help: "remove old events while publishing; LIMIT is a number of events, or an age such as 7d (default: keep all)",
    },
    channels: { flag: "channels", help: "publish each event on the Redis channel of its topic, too" },
  },
  examples: [
    ["ollie sub -m -H redis://127.0.0.1/app", "print the stored events of the stream app, then new ones"],
    [
      "ollie pub --keep-events 7d -d red redis://127.0.0.1/app color",
      "publish an event, and remove those older than a week",
    ],
  ],
  async access(address) {
    const { hostname, port } = (await import("./address.ts")).parseRedisAddress(address);
    return { hosts: [hostAndPort(hostname, port)] };
  },
  async otherHosts(address) {
    const { parseRedisAddress } = await import("./address.ts");
    return await (await import("./cluster.ts")).clusterHosts(parseRedisAddress(address));
  },
  open: async (address, options) => new (await import("./redis_bus.ts")).RedisBus(address, options),
};
