/**
 * The options `--in`, `--at`, `--cron`, `--ttl` and `--key-for` of `ollie pub`, which only a few publishers need.
 *
 * @module
 */
import type { RawPublishOptions } from "../../../core/bus/bus.ts";
import { loadCronSchedule } from "../../../core/bus/publish/cron_schedule.ts";
import { isKeyForMs, KEY_FOR_RANGE } from "../../../core/bus/publish/options.ts";
import { resolveRecurrence } from "../../../core/bus/publish/recurrence.ts";
import { RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { formatEpochMs } from "../../../platform/time/clock.ts";
import { UsageError } from "../../errors.ts";
import { parseDuration } from "../../options/quantity.ts";
import { parseFutureTime } from "../../options/time.ts";
import { logLine } from "../../output/failure.ts";

/**
 * Reads when events are due, and when they and their keys expire.
 *
 * @param topic the topic of the events, for errors
 * @param values at most one of `--in`, `--at` and `--cron`
 * @returns a function that returns the options of an event published now. With `--in`, each line of the input gets a
 * time of its own
 * @throws {UsageError} If the option is not a length of time, a time, or a cron expression that occurs.
 */
export async function parseTiming(
  topic: string,
  values: { readonly [_ in "in" | "at" | "cron" | "tz" | "ttl" | "key-for"]?: string },
): Promise<() => RawPublishOptions> {
  const { in: delay, at, cron, tz, ttl, "key-for": keyFor } = values;
  const ttlMs = ttl === undefined ? undefined : parseDuration(ttl, "--ttl");
  const keyForMs = keyFor === undefined ? undefined : parseDuration(keyFor, "--key-for");
  if (keyForMs !== undefined && !isKeyForMs(keyForMs)) {
    throw new UsageError(`--key-for takes a time ${KEY_FOR_RANGE}, not ${JSON.stringify(keyFor)}`);
  }
  const common = { ttlMs, keyForMs };
  try {
    const recurrence = resolveRecurrence(topic, { cron, timeZone: tz });
    if (recurrence !== undefined) {
      await loadCronSchedule(topic, recurrence);
      return () => ({ ...recurrence, ttlMs });
    }
  } catch (error) {
    throw error instanceof RefusedEventError ? new UsageError(error.message) : error;
  }
  if (delay !== undefined) {
    const milliseconds = parseDuration(delay, "--in");
    return () => ({ due: formatEpochMs(Date.now() + milliseconds), ...common });
  }
  if (at === undefined) return () => common;
  const startedAt = formatEpochMs(Date.now());
  const due = parseFutureTime(at, "--at");
  // A script may compute a time that is overdue, and its event must not be lost.
  if (due < startedAt) logLine("ollie pub", `--at ${at} has passed: publishing now`);
  return () => ({ due, ...common });
}
