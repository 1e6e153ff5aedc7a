/**
 * The tasks of an operator on a work group and its jobs.
 *
 * @module
 */
import type { GroupStatus } from "../../core/work/work.ts";
import { pluralize } from "../format.ts";
import { connection } from "../state.ts";
import type { Task } from "../widgets/action.tsx";

/** The actions on jobs, with the words that report them. */
const ACTION_LABELS = {
  cancel: "cancelled",
  restart: "restarted",
  retry: "queued for retry",
  drop: "dropped",
} as const;

/** An action on jobs. */
export type OperatorAction = keyof typeof ACTION_LABELS;

/** The verb and the consequence of each action on all dead jobs. */
const BULK_ACTIONS = {
  retry: ["Retry", "Workers run these jobs again, with all their effects."],
  drop: ["Drop", "The group forgets these jobs and their attempts. Their events stay on the bus."],
} as const;

/** Pauses or resumes a group. */
export async function togglePause({ name, paused }: GroupStatus): Promise<undefined> {
  await connection.groups[paused ? "resume" : "pause"](name);
}

/** Changes jobs, and returns the report. */
export async function changeJobs(group: string, action: OperatorAction, ids: readonly string[], deadOnly = false) {
  const { groups } = connection;
  const count = action === "cancel"
    ? await groups.cancel(group, ids)
    : action === "drop"
    ? await groups.drop(group, ids, { deadOnly })
    : await groups.retry(group, ids, { restart: action === "restart", deadOnly });
  return `${pluralize(count, "job")} ${ACTION_LABELS[action]}`;
}

/** Returns a task that asks, and then changes the dead jobs that it has counted. A job that dies meanwhile stays. */
export function createBulkTask(group: string, action: keyof typeof BULK_ACTIONS): Task {
  return async (ask) => {
    const ids = (await connection.groups.jobs(group, ["dead"])).map(({ id }) => id);
    if (ids.length === 0) return "There is no dead job that your token may change.";
    const [verb, consequence] = BULK_ACTIONS[action];
    const answer = `${verb} ${pluralize(ids.length, "dead job")}`;
    if (await ask({ title: `${answer} of ${group}?`, consequence, answer })) {
      return await changeJobs(group, action, ids, true);
    }
  };
}
