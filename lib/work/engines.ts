/**
 * The errors of work groups that an engine keeps: NATS or Redis. Ollie uses what an engine offers, and refuses the
 * rest. docs/reference/work.md has the table.
 *
 * @module
 */
import { BusError } from "../bus/errors.ts";
import type { JobState, WorkOptions } from "../bus/work.ts";
import { RECENT_STATES } from "../bus/work_words.ts";

/** The name of an engine, for the user. */
export type Engine = "NATS" | "Redis";

/** The reason that is recorded for an attempt that no worker has answered. */
export const VANISHED = "the worker vanished";

/** The longest time until another attempt, in milliseconds. A hundred years fit in JetStream's nanoseconds. */
export const NEVER_MS = 100 * 365 * 86_400_000;

/**
 * Checks the options that both engines lack. A value that turns a feature off passes.
 *
 * @param engine the engine
 * @param group name of the group
 * @param options of the worker
 * @throws {BusError} If the engine cannot honour an option.
 */
export function checkEngineOptions(engine: Engine, group: string, options: WorkOptions): void {
  const refusal = (option: string, reason: string) =>
    new BusError(
      `cannot work on the group ${group} with the option ${option}: ${engine} ${reason}; leave it out, or use a directory`,
    );
  if (options.rate) throw refusal("rate", "does not limit the rate of jobs");
  if (options.announce) throw refusal("announce", "does not publish the end of a job");
  if (options.history) throw refusal("history", "keeps no finished jobs");
  if (options.sync) throw refusal("sync", "decides by its own configuration when it writes to its disk");
}

/**
 * Checks the states of the jobs to list. A list of all jobs, or of all recent ones, has those that the engine keeps.
 *
 * @param engine the engine
 * @param group name of the group
 * @param states the states
 * @throws {BusError} If any other list names the state of a finished job.
 */
export function checkOpenStates(engine: Engine, group: string, states: readonly JobState[]): void {
  if (RECENT_STATES.every((state) => states.includes(state))) return;
  const finished = states.find((state) => state === "done" || state === "cancelled");
  if (finished !== undefined) throw noHistory(engine, `list the ${finished} jobs of the group ${group}`);
}

/** Returns the error for a job that the group has handed out, and does not have any more. */
export function finishedJob(engine: Engine, group: string, id: string): BusError {
  return noHistory(engine, `look up the job ${JSON.stringify(id)} of the group ${group}`);
}

/**
 * Returns the error for an action on a job that the worker has lost.
 *
 * @param action such as `extend`
 * @param group name of the group
 * @param id id of the event
 */
export function lostJob(action: string, group: string, id: string): BusError {
  return new BusError(
    `cannot ${action} the job ${JSON.stringify(id)} of the group ${group}: it is not this worker's any more`,
  );
}

function noHistory(engine: Engine, action: string): BusError {
  return new BusError(`cannot ${action}: ${engine} keeps no finished jobs; for a history of jobs, use a directory`);
}
