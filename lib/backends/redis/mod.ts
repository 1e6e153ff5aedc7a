/**
 * A bus on Redis or Valkey: {@linkcode RedisBus}. `openBus("redis://…")` of the main module loads it, too, but by an
 * import that bundlers and `deno compile` do not see. So a program that is bundled or compiled imports it from here. It
 * brings the package `@redis/client`, which no other module of Ollie loads.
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
