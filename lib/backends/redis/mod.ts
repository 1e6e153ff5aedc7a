/**
 * Lets `openBus` open a bus on Redis or Valkey, at `redis://…`. This module brings `@redis/client`, which no other
 * module of Ollie loads.
 *
 * ```ts ignore
 * import { openBus } from "@ollie/ollie";
 * import "@ollie/ollie/redis";
 *
 * await using bus = await openBus("redis://redis.example/app", { retention: { keep: 100_000 } });
 * await bus.publish("color", "red");
 * ```
 *
 * @module
 */
import { driver } from "./backend.ts";
import { RedisBus } from "./redis_bus.ts";

driver.open = (address, options) => new RedisBus(address, options);
