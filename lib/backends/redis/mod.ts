/**
 * A bus on Redis or Valkey: {@linkcode RedisBus}. Importing this module also lets `openBus` open `redis://…`.
 * It brings the package `@redis/client`, which no other module of Ollie loads.
 *
 * ```ts ignore
 * import { RedisBus } from "@ollie/ollie/redis";
 *
 * await using bus = new RedisBus("redis://redis.example/app", { retention: { keep: 100_000 } });
 * await bus.publish("color", "red");
 * ```
 *
 * @module
 */
import { driver } from "./backend.ts";
import { RedisBus } from "./redis_bus.ts";

export { RedisBus };
export type { RedisOptions } from "./options.ts";

driver.open = (address, options) => new RedisBus(address, options);
