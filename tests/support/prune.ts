/** Prunes a store through a bus of its own, as another program does. */
import { DirectoryBus, SqliteBus } from "../../lib/backends/mod.ts";
import type { Pruned, PruneOptions } from "../../mod.ts";

/** Prunes a directory once. */
export async function pruneDirectory(path: string, options: PruneOptions): Promise<Pruned> {
  await using bus = new DirectoryBus(path);
  return await bus.prune(options);
}

/** Prunes a SQLite bus once. */
export async function pruneDatabase(path: string, options: PruneOptions): Promise<Pruned> {
  await using bus = new SqliteBus(path);
  return await bus.prune(options);
}

/** Returns the headers of a request as `bus.request` makes them, for one that no process awaits. */
export function createRequestHeaders(): Record<string, string> {
  return { "reply-to": `reply.${crypto.randomUUID().replaceAll("-", "")}`, "ttl-ms": "3600000" };
}
