/**
 * A directory as a bus: {@linkcode DirectoryBus}. {@linkcode prune} removes old events from it once, and
 * {@linkcode retain} for as long as a program runs.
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
export { DirectoryBus, type DirectoryBusOptions, type DirectorySummary } from "./directory_bus.ts";
export type { DirectoryOptions } from "./backend.ts";
export { prune, type Pruned, type PruneOptions, type PruneProgress } from "./prune/prune.ts";
export type { PruneLimits, PrunePolicy, PruneRule } from "./prune/rules.ts";
export type { TopicCount } from "../../bus/catalog.ts";
export { retain, type RetainOptions, type Retention } from "./prune/retention.ts";
