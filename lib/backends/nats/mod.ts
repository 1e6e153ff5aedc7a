/**
 * A bus on NATS: {@linkcode NatsBus}. `openBus("nats://…")` of the main module loads it, too, but by an import that
 * bundlers and `deno compile` do not see. So a program that is bundled or compiled imports it from here. It brings the
 * NATS client, which no other module of Ollie loads.
 *
 * ```ts ignore
 * import { NatsBus } from "@ollie/ollie/nats";
 *
 * await using bus = new NatsBus("nats://nats.example/app", { createStream: true });
 * await bus.publish("color", "red");
 * ```
 *
 * @module
 */
export type { Pruned, PruneOptions, PruneProgress } from "../store/retention/pruning.ts";
export type { RetentionOptions } from "../store/retention/retention.ts";
export type { PruneLimits, PrunePolicy, PruneRule } from "../store/retention/rules.ts";
export { NatsBus } from "./nats_bus.ts";
export type { NatsOptions } from "./options.ts";
