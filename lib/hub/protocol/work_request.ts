/**
 * Reads the payloads of `__work`, and of the answers to a job.
 *
 * @module
 */
import type { JobAction } from "../../bus/job.ts";
import { checkGroupName, MAX_WORKER_NAME, type WorkOptions } from "../../bus/work.ts";
import { EnvelopeError } from "./envelope.ts";
import type { Work } from "../../internal/async/event_loop.ts";
import { membersOf, parseFilters } from "./subscribe_request.ts";

/** Maximum number of jobs that a client may have at once in one group. */
const MAX_JOBS = 1000;

/** A `__work`. */
export interface WorkRequest {
  /** Name of the group. */
  readonly group: string;
  /** The events of the group; `undefined` stands for those that it has. */
  readonly filters: readonly string[] | undefined;
  /** Maximum number of jobs that the client wants to have at once. */
  readonly jobs: number;
  /** Options of the worker. */
  readonly options: WorkOptions;
}

/**
 * Reads the payload of a `__work`:
 * `{ "group", "topic"?: FILTER or [FILTER...], "jobs"?: N, "from"?, "retries"?, "backoff_ms"?, "order"?, "worker"?, "sync"? }`.
 *
 * @param payload a JSON value
 * @throws {EnvelopeError} If a member is missing or wrong.
 * @throws {BusError} If the name of the group is invalid.
 */
export function* parseWork(payload: unknown): Work<WorkRequest> {
  const members = membersOf(payload);
  const { topic, jobs = 1, from, retries, backoff_ms: backoff, order, worker, sync } = members;
  if (from !== undefined && from !== "start" && from !== "now") {
    throw new EnvelopeError('"from" takes "start" or "now"');
  }
  if (order !== undefined && order !== "none" && order !== "topic") {
    throw new EnvelopeError('"order" takes "none" or "topic"');
  }
  if (worker !== undefined && (typeof worker !== "string" || worker.length > MAX_WORKER_NAME)) {
    throw new EnvelopeError(`"worker" takes a string of at most ${MAX_WORKER_NAME} characters`);
  }
  if (sync !== undefined && typeof sync !== "boolean") throw new EnvelopeError('"sync" takes true or false');
  return {
    group: groupIn(members),
    filters: topic === undefined ? undefined : yield* parseFilters(topic),
    jobs: jobsIn(jobs),
    options: {
      ...retries === undefined ? {} : { retries: countIn("retries", retries) },
      ...backoff === undefined ? {} : { backoffMs: backoffIn(backoff) },
      ...from === undefined ? {} : { from },
      ...order === undefined ? {} : { order },
      ...worker === undefined ? {} : { worker },
      ...sync === undefined ? {} : { sync },
    },
  };
}

/**
 * Reads the name of a group, which `__leave` has, too.
 *
 * @param payload a JSON value
 * @throws {EnvelopeError} If there is none.
 * @throws {BusError} If the name is invalid.
 */
export function groupIn(payload: unknown): string {
  const { group } = membersOf(payload);
  if (typeof group !== "string") throw new EnvelopeError('its payload needs a "group", which is a string');
  checkGroupName(group);
  return group;
}

/** An answer to a job. */
export interface AnswerRequest {
  /** Name that the hub has given to the job. */
  readonly job: string;
  /** The answer. */
  readonly action: JobAction;
  /** Maximum number of jobs that the client wants to have at once from now on, if that changes. */
  readonly jobs: number | undefined;
}

/**
 * Reads the payload of an answer: `{ "job", "delay_ms"?, "reason"?, "jobs"? }`.
 *
 * @param type `done`, `retry`, `fail`, `release` or `extend`
 * @param payload a JSON value
 * @throws {EnvelopeError} If a member is missing or wrong.
 */
export function parseAnswer(type: JobAction["type"], payload: unknown): AnswerRequest {
  const { job, delay_ms: delay, reason, jobs } = membersOf(payload);
  if (typeof job !== "string") throw new EnvelopeError('its payload needs a "job", which is a string');
  if (reason !== undefined && typeof reason !== "string") throw new EnvelopeError('"reason" takes a string');
  return {
    job,
    action: { type, delayMs: delay === undefined ? undefined : millisecondsIn("delay_ms", delay), reason },
    jobs: jobs === undefined ? undefined : jobsIn(jobs),
  };
}

function jobsIn(value: unknown): number {
  return countIn("jobs", value, MAX_JOBS);
}

function countIn(name: string, value: unknown, max = Number.MAX_SAFE_INTEGER): number {
  const count = numberIn(value);
  if (Number.isInteger(count) && count <= max) return count;
  throw new EnvelopeError(`"${name}" takes a whole number from 0 to ${max}`);
}

function millisecondsIn(name: string, value: unknown): number {
  const milliseconds = numberIn(value);
  if (Number.isFinite(milliseconds)) return milliseconds;
  throw new EnvelopeError(`"${name}" takes a number of milliseconds`);
}

function backoffIn(value: unknown): readonly [number, number] {
  if (!Array.isArray(value) || value.length !== 2) throw new EnvelopeError('"backoff_ms" takes a list of two numbers');
  return [millisecondsIn("backoff_ms", value[0]), millisecondsIn("backoff_ms", value[1])];
}

/** Reads a number that is not negative; `NaN` stands for any other value. */
function numberIn(value: unknown): number {
  return typeof value === "number" && value >= 0 ? value : NaN;
}
