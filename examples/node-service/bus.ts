/**
 * Keeps one bus and one set of workers across hot reloads.
 *
 * `bun --hot` and `next dev` run the modules again in the same process, where the old workers would go on with the old
 * code. So the bus is kept in `globalThis`, and the old workers are closed. `node --watch` and `bun --watch` restart
 * the process, and need none of this.
 */
import { openBus, type OpenedBus } from "@ollie/ollie";
import { type Events, startWorkers } from "./shop.ts";

const kept = globalThis as { shopBus?: Promise<OpenedBus<Events>>; shopWorkers?: AbortController };

export const bus = await (kept.shopBus ??= openBus<Events>("sqlite:../service.db"));

export function restartWorkers() {
  kept.shopWorkers?.abort();
  kept.shopWorkers = new AbortController();
  startWorkers(bus, kept.shopWorkers.signal);
}

if (process.env.NODE_ENV === "development") restartWorkers(); // for next dev
