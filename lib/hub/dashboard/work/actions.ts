/**
 * The actions of an operator on a work group and its jobs.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { messageOf } from "../../../runtime/errors.ts";
import type { GroupStatus } from "../../../work/work.ts";
import { connection } from "../state.ts";
import { things } from "../words.ts";

/** The actions on jobs, with the words that report them. */
const CHANGES = { cancel: "cancelled", retry: "to be tried again", drop: "dropped" } as const;

/** An action on jobs. */
export type Change = keyof typeof CHANGES;

/** Number of actions so far. After each, the page asks for the groups and jobs at once. */
export const changes = signal(0);

/** Pauses or resumes a group. Returns the outcome or the error, as a text. */
export function togglePause({ name, paused }: GroupStatus): Promise<string> {
  const request = paused ? connection.groups.resume(name) : connection.groups.pause(name);
  return outcomeOf(request.then(() => paused ? "Resumed" : "Paused: running jobs go on"));
}

/** Changes some jobs, or all dead ones. Returns the outcome or the error, as a text. */
export function changeJobs(group: string, change: Change, ids?: readonly string[]): Promise<string> {
  const { groups } = connection;
  const request = change === "cancel" ? groups.cancel(group, ids ?? []) : groups[change](group, ids);
  return outcomeOf(request.then((count) => `${things(count, "job")} ${CHANGES[change]}`));
}

function outcomeOf(request: Promise<string>): Promise<string> {
  return request.catch(messageOf).finally(() => changes.value++);
}
