/**
 * Work groups: workers that share the events of a bus. Each event is a job for one worker of each group.
 *
 * @module
 */
import { BusError } from "./errors.ts";
import type { Job } from "./job.ts";

/**
 * Maximum characters of a worker's name that a group keeps. A thousand workers that join at once share a line of a
 * journal, which takes 8 MiB at most.
 */
export const MAX_WORKER_NAME = 1000;

/** Options of a worker. */
export interface WorkOptions {
  /**
   * With which events a new group begins: all that the bus keeps, or those published from now on. A group that exists
   * resumes.
   *
   * @default {"start"} where the bus keeps events, and otherwise `"now"`
   */
  readonly from?: "start" | "now";
  /**
   * Number of further attempts after the first one has failed. After the last one, the job is dead.
   *
   * @default {5}
   */
  readonly retries?: number;
  /**
   * Time until the second attempt, and the longest time between two, in milliseconds. It doubles with each failure.
   *
   * @default {[1000, 300_000]}
   */
  readonly backoffMs?: readonly [first: number, longest: number];
  /**
   * `"topic"`: the events of one topic are handled in their order, one at a time. This option is the same for all
   * workers of a group.
   *
   * @default {"none"}
   */
  readonly order?: WorkOrder;
  /**
   * Name of the worker, for the operator.
   *
   * @default the process id, where there is one
   */
  readonly worker?: string;
  /** Whether the group's records survive a power cut. Only a directory bus supports this. `@default {false}` */
  readonly sync?: boolean;
  /** Cancels the worker when it is aborted. */
  readonly signal?: AbortSignal;
}

/** Whether a group keeps the events of one topic in order. */
export type WorkOrder = "none" | "topic";

/**
 * The jobs of one worker, to be read with `for await` or by calling `next()`. Several calls of `next()` may wait at
 * once: a worker has as many jobs at a time as it has asked for and not answered. Leaving the loop, disposing of the
 * jobs and aborting the signal all cancel the worker. It then gives back the jobs that it has not answered.
 */
export interface Jobs extends AsyncIterableIterator<Job, undefined>, AsyncDisposable {
  /**
   * Resolves once the group exists, so that it receives each event published from then on. Rejects if the worker could
   * not begin.
   */
  readonly ready: Promise<void>;
  /**
   * Returns the next job; `done` once the worker is cancelled.
   *
   * @throws {BusError} If the worker cannot continue.
   */
  next(): Promise<IteratorResult<Job, undefined>>;
  /** Cancels the worker. Resolves once its jobs have been given back. */
  return(): Promise<IteratorResult<Job, undefined>>;
  /** Returns the jobs. */
  [Symbol.asyncIterator](): Jobs;
}

/** The state of a job: it waits for a worker, has one, waits for its next attempt, or for an operator. */
export type JobState = "waiting" | "running" | "retrying" | "dead";

/** All states of a job. */
export const JOB_STATES: readonly JobState[] = ["waiting", "running", "retrying", "dead"];

/** One work group. */
export interface GroupStatus {
  /** Its name. */
  readonly name: string;
  /** The events that it handles. */
  readonly filters: readonly string[];
  /** Whether it keeps the events of one topic in order. */
  readonly order: WorkOrder;
  /** Number of its workers. */
  readonly workers: number;
  /** Number of jobs in each state. */
  readonly jobs: Readonly<Record<JobState, number>>;
  /** Number of jobs that workers have acknowledged since the group was created. */
  readonly done: number;
  /** Time of the oldest event that is waiting, running or retrying: ISO 8601, UTC. */
  readonly oldest?: string;
}

/** One job that is not done. */
export interface JobStatus {
  /** Id of its event. */
  readonly id: string;
  /** Time of its event: ISO 8601, UTC. */
  readonly time: string;
  /** Topic of its event. */
  readonly topic: string;
  /** Its state. */
  readonly state: JobState;
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** Name of the worker that has it, if it is running. */
  readonly worker?: string;
  /** Since when it has been running or dead: ISO 8601, UTC. */
  readonly since?: string;
  /** When the next attempt may begin, if it is retrying: ISO 8601, UTC. */
  readonly due?: string;
  /** Why the last attempt has failed. */
  readonly reason?: string;
}

/** Compares two jobs for a list with the oldest event first. */
export function compareJobs(one: JobStatus, other: JobStatus): number {
  return one.time < other.time || (one.time === other.time && one.id < other.id) ? -1 : 1;
}

/** The work groups of a bus, as an operator sees them. */
export interface WorkGroups {
  /** Returns the names of the groups, in order. Missing where that takes as long as {@linkcode WorkGroups.list}. */
  names?(): Promise<readonly string[]>;
  /** Lists the groups by name. */
  list(): Promise<readonly GroupStatus[]>;
  /**
   * Lists the jobs of a group that are not done, the oldest first.
   *
   * @param group its name
   * @param states the states to list `@default all`
   * @throws {BusError} If there is no such group.
   */
  jobs(group: string, states?: readonly JobState[]): Promise<readonly JobStatus[]>;
  /**
   * Lets workers try jobs again at once: dead ones and those that wait for their next attempt. Their failures are
   * forgotten.
   *
   * @param group its name
   * @param ids ids of the events `@default all dead jobs`
   * @returns the number of jobs
   * @throws {BusError} If there is no such group.
   */
  retry(group: string, ids?: readonly string[]): Promise<number>;
  /**
   * Drops jobs that no worker has. The events stay on the bus. The group takes its events from the bus in turn. An
   * event that it has not taken yet is not a job, and cannot be dropped.
   *
   * @param group its name
   * @param ids ids of the events `@default all dead jobs`
   * @returns the number of jobs
   * @throws {BusError} If there is no such group.
   */
  drop(group: string, ids?: readonly string[]): Promise<number>;
  /**
   * Deletes a group with all its jobs. The events stay on the bus.
   *
   * @param group its name
   * @throws {BusError} If there is no such group, or it has workers.
   */
  delete(group: string): Promise<void>;
}

/** Names that every backend takes: as a file, in a URL and as a consumer of NATS. */
const GROUP_NAME = /^[A-Za-z0-9_-]{1,64}$/;

/** Whether a text can be the name of a group. */
export function isGroupName(text: string): boolean {
  return GROUP_NAME.test(text);
}

/**
 * Checks the name of a group.
 *
 * @param name the name
 * @throws {BusError} If it is too long, or has other characters than letters, digits, `-` and `_`.
 */
export function checkGroupName(name: string): void {
  if (isGroupName(name)) return;
  throw new BusError(
    `${JSON.stringify(name)} is not the name of a work group: use 1 to 64 letters, digits, "-" and "_"`,
  );
}

/** Default number of further attempts. */
const RETRIES = 5;
/** Default first and longest time between two attempts, in milliseconds. */
const BACKOFF_MS = [1000, 300_000] as const;
/**
 * Maximum number of times that the time between two attempts doubles. Then it is longer than any that a worker can
 * wait.
 */
const MAX_DOUBLINGS = 50;

/**
 * Decides what follows a failed attempt.
 *
 * @param failures number of failed attempts, with this one
 * @param options of the worker
 * @returns time until the next attempt in milliseconds; `undefined` if the job is dead
 */
export function delayAfterFailure(
  failures: number,
  { retries = RETRIES, backoffMs: [first, longest] = BACKOFF_MS }: WorkOptions,
): number | undefined {
  // After a thousand failures, the power would be infinite, and its product with 0 not a number.
  return failures > retries ? undefined : Math.min(longest, first * 2 ** Math.min(failures - 1, MAX_DOUBLINGS));
}
