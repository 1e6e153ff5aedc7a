/** Adds recurring events to a directory, and publishes them at chosen times. */
import { DirectoryBus, type RawPublishOptions } from "../../../lib/backends/mod.ts";
import type { Published } from "../../../mod.ts";

export const DAILY = { cron: "0 3 * * *", timeZone: "UTC" };

/** Returns a clock that stands at a time of January 2020, such as `02T03:00`. */
export function clockAt(time: string): () => bigint {
  return () => BigInt(Date.parse(`2020-01-${time}Z`)) * 1_000_000n;
}

export async function add(
  path: string,
  time: string,
  payload = "1",
  options: RawPublishOptions = {},
): Promise<Published> {
  await using bus = new DirectoryBus(path, { clock: clockAt(time) });
  return await bus.publish("n", payload, { ...DAILY, ...options });
}

/** Publishes the events that are due at a time. */
export async function tick(path: string, time: string): Promise<void> {
  await using bus = new DirectoryBus(path, { clock: clockAt(time) });
  await bus.later.publishDue?.();
}

export function listFiles(path: string): string[] {
  return Array.from(Deno.readDirSync(path), ({ name }) => name);
}
