/**
 * The rules of work groups that all backends share: whether and when a job is retried, and which requests are refused.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { formatEpochMs } from "../../platform/time/clock.ts";
import type { JobOutcome } from "./job.ts";
import { computeJobBackoffMs, type RawWorkOptions, type WorkerStatus } from "./work.ts";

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
  options: RawWorkOptions,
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

// Refusals.

/** @throws {BusError} If a worker names another order than its group has. */
export function checkGroupOrder(group: string, requested: string | undefined, existing: string): void {
  if (requested === undefined || requested === existing) return;
  throw new BusError(
    "conflict",
    `cannot work on the group ${group} with the order "${requested}": the group has "${existing}"; use another group`,
  );
}

/** Returns the error for a group that a bus does not have. */
export function createMissingGroupError(group: string): BusError {
  return new BusError("not-found", `there is no work group ${JSON.stringify(group)} on this bus; a worker creates it`);
}

/** Returns the error for a group that cannot be deleted. */
export function createGroupInUseError(group: string, workers: number): BusError {
  return new BusError("conflict", `cannot delete the work group ${group}: it has ${workers} workers; stop them first`);
}

/** The reason and the remedy for a call that needs work groups, on a bus without them. */
export const NO_WORK_GROUPS =
  "this bus has no work groups; use a directory, a database, NATS with a stream, or a hub on one of them";
