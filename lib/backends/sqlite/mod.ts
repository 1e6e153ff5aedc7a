/**
 * A SQLite database as a bus: {@linkcode SqliteBus}. {@linkcode prune} removes old events from it once, and
 * {@linkcode SqliteBus.startRetention} for as long as a program runs.
 *
 * ```ts
 * import { SqliteBus } from "@ollie/ollie/sqlite";
 *
 * await using bus = new SqliteBus(`${Deno.makeTempDirSync()}/bus.db`);
 * await bus.publish("color", "red");
 * ```
 *
 * @module
 */
export { SqliteBus, type SqliteBusOptions } from "./sqlite_bus.ts";
export { trustPath } from "../../platform/files/trust.ts";
export { prune } from "./prune.ts";
export type { Pruned, PruneOptions, PruneProgress } from "../store/retention/pruning.ts";
export type { Retention, RetentionOptions } from "../store/retention/retention.ts";
export type { PruneLimits, PrunePolicy, PruneRule } from "../store/retention/rules.ts";
