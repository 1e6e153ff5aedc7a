/**
 * A bus on Redis or Valkey: {@linkcode RedisBus}. `openBus("redis://…")` of the main module loads it, too.
 *
 * ```ts ignore
 * import { RedisBus } from "@ollie/ollie/redis";
 *
 * await using bus = new RedisBus("redis://redis.example/app", { keepEvents: "7d" });
 * await bus.publish("color", "red");
 * ```
 *
 * @module
 */
export { RedisBus } from "./redis_bus.ts";
export type { RedisOptions } from "./options.ts";
