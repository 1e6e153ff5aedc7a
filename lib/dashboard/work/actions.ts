/**
 * The actions of an operator on a work group and its jobs.
 *
 * @module
 */
import { signal } from "@preact/signals";
import type { GroupStatus } from "../../core/work/work.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { pluralize } from "../format.ts";
import { connection } from "../state.ts";

/** The actions on jobs, with the words that report them. */
const ACTION_LABELS = {
  cancel: "cancelled",
  restart: "restarted",
  retry: "queued for retry",
  drop: "dropped",
} as const;

/** An action on jobs. */
export type OperatorAction = keyof typeof ACTION_LABELS;

/** Number of actions so far. Each change makes the page request the groups and jobs without waiting. */
export const actionCount = signal(0);

/** Pauses or resumes a group. Returns the outcome or the error, as a text. */
export function togglePause({ name, paused }: GroupStatus): Promise<string> {
  const request = paused ? connection.groups.resume(name) : connection.groups.pause(name);
  return awaitOutcome(request.then(() => paused ? "Resumed" : "Paused. Running jobs continue, and no new job starts."));
}

/** Changes some jobs, or all dead ones. Returns the outcome or the error, as a text. */
export function changeJobs(group: string, action: OperatorAction, ids?: readonly string[]): Promise<string> {
  const { groups } = connection;
  const request = action === "cancel"
    ? groups.cancel(group, ids ?? [])
    : action === "drop"
    ? groups.drop(group, ids)
    : groups.retry(group, ids, { restart: action === "restart" });
  return awaitOutcome(request.then((count) => `${pluralize(count, "job")} ${ACTION_LABELS[action]}`));
}

function awaitOutcome(request: Promise<string>): Promise<string> {
  return request.catch(errorMessage).finally(() => actionCount.value++);
}
