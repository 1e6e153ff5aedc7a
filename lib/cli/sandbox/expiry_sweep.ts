/**
 * Removes the expired events of a server without `--retention`.
 *
 * @module
 */
import { TableCatalog } from "../../backends/store/catalog.ts";
import type { Retention } from "../../backends/store/retention/retention.ts";
import type { Bus } from "../../core/bus/bus.ts";
import { sleep } from "../../platform/async/timers.ts";

/** Minimum time between two checks, in milliseconds. */
const CHECK_INTERVAL_MS = 10_000;

/** Time between two checks, as a multiple of the time of one. A check may list a directory. */
const INTERVAL_FACTOR = 200;

/** Starts a retention once an event has expired. Until then, the server removes nothing and opens nothing for it. */
export function startExpirySweep({ catalog }: Bus, startRetention: () => Retention): AsyncDisposable {
  const stop = new AbortController();
  let retention: Retention | undefined;
  const waitAndStart = async (catalog: TableCatalog) => {
    let elapsedMs = 0;
    while (retention === undefined) {
      await sleep(Math.max(CHECK_INTERVAL_MS, elapsedMs * INTERVAL_FACTOR), stop.signal);
      if (stop.signal.aborted) return;
      const startedAt = performance.now();
      // The server's health check reports a bus that cannot be read.
      const hasExpired = await catalog.hasExpiredEvents().catch(() => false);
      elapsedMs = performance.now() - startedAt;
      if (hasExpired && !stop.signal.aborted) retention = startRetention();
    }
  };
  if (catalog instanceof TableCatalog) waitAndStart(catalog);
  return {
    async [Symbol.asyncDispose]() {
      stop.abort();
      await retention?.close();
    },
  };
}
