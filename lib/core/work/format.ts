/**
 * Groups and jobs as `ollie jobs` and the dashboard describe them to an operator.
 *
 * @module
 */
import { quoteFilters } from "./group_filters.ts";
import {
  type Attempt,
  type GroupStatus,
  JOB_STATES,
  type JobDetails,
  type JobState,
  type JobStatus,
  type Rate,
} from "./work.ts";

/** The states in which an operator looks for the latest jobs. A backlog of waiting ones would hide these. */
export const RECENT_STATES: readonly JobState[] = JOB_STATES.filter((state) => state !== "waiting");

/** Units of a rate's period, the longest first, with their milliseconds. */
const UNITS = [["d", 86_400_000], ["h", 3_600_000], ["m", 60_000], ["s", 1000]] as const;

/** Sequences with which commands colour their output or move the cursor. */
// deno-lint-ignore no-control-regex
const ANSI_ESCAPES = /\x1b\[[0-9;?]*[A-Za-z]/g;

/** Whether no attempt follows a state, unless an operator retries the job. */
export function hasEnded(state: JobState): boolean {
  return state === "done" || state === "dead" || state === "cancelled" || state === "expired";
}

/** Whether a worker has tried a job, and its bus has not kept the attempt. */
export function lacksAttempts({ attempts, failures, state }: JobDetails): boolean {
  return attempts.length === 0 && (failures > 0 || state === "running" || state === "done");
}

/** Names the limits of a group, such as `paused, 10/m, 4 at once, no worker for "b"`. The text is empty without any. */
export function formatGroupLimits({ paused, rate, limit, limitPerId, coalesce, order, unserved }: GroupStatus): string {
  return [
    paused && "paused",
    rate && formatRate(rate),
    limit && `${limit} at once`,
    limitPerId && `${limitPerId} at once per id`,
    coalesce ? "coalescing per topic" : order !== "none" && `in order per ${order}`,
    unserved && `no worker for ${quoteFilters(unserved)}`,
  ].filter(Boolean).join(", ");
}

function formatRate({ jobs, periodMs }: Rate): string {
  const [unit, unitMs] = UNITS.find(([, unitMs]) => periodMs % unitMs === 0) ?? ["ms", 1];
  return `${jobs}/${periodMs === unitMs ? "" : periodMs / unitMs}${unit}`;
}

/** Names the result of an attempt, such as `failed after 1.2 s: exit status 1`. */
export function formatAttemptResult({ status, started, ended, reason }: Attempt): string {
  if (ended === undefined) return status;
  const ms = Math.max(0, Date.parse(ended) - Date.parse(started));
  const duration = ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`;
  return `${status} after ${duration}${reason ? `: ${reason}` : ""}`;
}

/** Names the state of a job, which is `cancelling` until its worker has stopped it. */
export function formatJobState({ state, cancelling }: JobStatus): string {
  return cancelling ? "cancelling" : state;
}

/** Returns the first line of a reason, such as the exit status, and the last one, where most programs name an error. */
export function summarizeReason(reason: string): string {
  const lines = reason.split("\n");
  return lines.length === 1 ? reason : `${lines[0]}: ${lines[lines.length - 1]}`;
}

/** Returns the output of a command as plain text. */
export function removeColors(output: string): string {
  return output.replace(ANSI_ESCAPES, "");
}
