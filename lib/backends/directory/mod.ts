/**
 * A directory as a bus: {@linkcode DirectoryBus}. {@linkcode prune} removes old events from it once, and
 * {@linkcode startRetention} for as long as a program runs.
 *
 * ```ts
 * import { DirectoryBus, prune } from "@ollie/ollie/directory";
 *
 * const path = Deno.makeTempDirSync();
 * await using bus = new DirectoryBus(path);
 * await bus.publish("color", "red");
 * const { events } = await prune(path, { olderThanMs: 30 * 24 * 3_600_000 });
 * console.log(`removed ${events} events`);
 * ```
 *
 * @module
 */
import "../../platform/time/register_croner.ts";
export { DirectoryBus, type DirectoryBusOptions } from "./directory_bus.ts";
export type { DirectoryOptions } from "./backend.ts";
export { trustPath } from "../../platform/files/trust.ts";
export { prune } from "./prune/prune.ts";
export type { PruneLimits, PrunePolicy, PruneRule } from "../store/retention/rules.ts";
export type { BusSummary, TopicCount } from "../../core/bus/catalog.ts";
export { startRetention } from "./prune/retention.ts";
export type { Pruned, PruneOptions, PruneProgress } from "../store/retention/pruning.ts";
export type { Retention, RetentionOptions } from "../store/retention/retention.ts";
