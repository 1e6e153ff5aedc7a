/**
 * Decides whether and when a job is retried. Groups in SQLite and on NATS share these rules.
 *
 * @module
 */
import { formatEpochMs } from "../../platform/time/clock.ts";
import type { JobOutcome } from "./job.ts";
import { computeJobBackoffMs, type WorkerStatus, type WorkOptions } from "./work.ts";

/** The reason that is recorded for an attempt whose worker has vanished. */
export const WORKER_LOST_REASON = "the worker vanished";

/** Returns the outcome of an attempt whose lease has expired. */
export function toExpiredLeaseOutcome(leaseMs: number): JobOutcome & { readonly type: "abandon" } {
  return { type: "abandon", reason: `the worker did not answer within ${leaseMs / 1000} s` };
}

/**
 * Returns the time until the next attempt in milliseconds; `undefined` if the job is dead.
 *
 * @param failures number of failed attempts, including this one
 */
export function computeNextAttemptDelay(
  outcome: Exclude<JobOutcome, { readonly type: "done" }>,
  failures: number,
  options: WorkOptions,
): number | undefined {
  if (outcome.type === "release") return outcome.delayMs ?? 0;
  const backoff = computeJobBackoffMs(failures, options);
  if (outcome.type === "fail" || backoff === undefined) return undefined;
  return outcome.type === "retry" ? outcome.delayMs ?? backoff : Math.max(backoff, options.graceMs ?? 0);
}

/** Formats a record with the options of a worker. JSON has no `Infinity`. */
export function formatFiniteJson(value: unknown): string {
  return JSON.stringify(value, (_, part) => part === Infinity ? Number.MAX_SAFE_INTEGER : part);
}

/** Returns a lease as an operator sees it. `since` and `expires` are in milliseconds since 1970. */
export function toLeaseStatus(since: number, expires: number, leaseMs: number): WorkerStatus["lease"] {
  // The expiry of a very long lease is capped, so the difference may be before its start.
  return { renewed: formatEpochMs(Math.max(since, expires - leaseMs)), expires: formatEpochMs(expires) };
}
