/**
 * Reads the payloads of `__work`, and of the actions on a job.
 *
 * @module
 */
import type { JobAction } from "../../bus/job.ts";
import { checkGroupName, MAX_WORKER_NAME, type Rate, type WorkOptions } from "../../bus/work.ts";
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
 * Reads the payload of a `__work`. `docs/reference/hub-protocol.md` lists its members.
 *
 * @param payload a JSON value
 * @throws {EnvelopeError} If a member is missing or wrong.
 * @throws {BusError} If the name of the group is invalid.
 */
export function* parseWork(payload: unknown): Work<WorkRequest> {
  const members = membersOf(payload);
  const { topic, jobs = 1, from, retries, backoff_ms: backoff, order, worker, sync } = members;
  const { rate, limit, announce, history, grace_ms: grace } = members;
  if (from !== undefined && from !== "start" && from !== "now") {
    throw new EnvelopeError('"from" takes "start" or "now"');
  }
  if (order !== undefined && order !== "none" && order !== "topic") {
    throw new EnvelopeError('"order" takes "none" or "topic"');
  }
  if (worker !== undefined && (typeof worker !== "string" || worker.length > MAX_WORKER_NAME)) {
    throw new EnvelopeError(`"worker" takes a string of at most ${MAX_WORKER_NAME} characters`);
  }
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
      ...sync === undefined ? {} : { sync: booleanIn("sync", sync) },
      ...grace === undefined ? {} : { graceMs: millisecondsIn("grace_ms", grace) },
      ...rate === undefined ? {} : { rate: rate === null ? null : rateIn(rate) },
      ...limit === undefined ? {} : { limit: limit === null ? null : countIn("limit", limit, 1) },
      ...announce === undefined ? {} : { announce: booleanIn("announce", announce) },
      ...history === undefined ? {} : { history: countIn("history", history) },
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

/** An action on a job. */
export interface AnswerRequest {
  /** Name that the hub has given to the job. */
  readonly job: string;
  /** The action. */
  readonly action: JobAction;
  /** Maximum number of jobs that the client wants to have at once from now on, if that changes. */
  readonly jobs: number | undefined;
}

/**
 * Reads the payload of an action: `{ "job", "delay_ms"?, "reason"?, "jobs"? }`, or `{ "job", "text", "skipped"? }`.
 *
 * @param type of the action
 * @param payload a JSON value
 * @throws {EnvelopeError} If a member is missing or wrong.
 */
export function parseAnswer(type: JobAction["type"], payload: unknown): AnswerRequest {
  const members = membersOf(payload);
  const { job, jobs } = members;
  if (typeof job !== "string") throw new EnvelopeError('its payload needs a "job", which is a string');
  return { job, action: actionIn(type, members), jobs: jobs === undefined ? undefined : jobsIn(jobs) };
}

function actionIn(type: JobAction["type"], members: Readonly<Record<string, unknown>>): JobAction {
  const { delay_ms: delay, reason, text, skipped = 0 } = members;
  if (type === "log") {
    if (typeof text !== "string") throw new EnvelopeError('its payload needs a "text", which is a string');
    return { type, text, skipped: countIn("skipped", skipped) };
  }
  if (reason !== undefined && typeof reason !== "string") throw new EnvelopeError('"reason" takes a string');
  return { type, delayMs: delay === undefined ? undefined : millisecondsIn("delay_ms", delay), reason };
}

function jobsIn(value: unknown): number {
  return countIn("jobs", value, 0, MAX_JOBS);
}

function countIn(name: string, value: unknown, min = 0, max = Number.MAX_SAFE_INTEGER): number {
  const count = numberIn(value);
  if (Number.isInteger(count) && count >= min && count <= max) return count;
  throw new EnvelopeError(`"${name}" takes a whole number from ${min} to ${max}`);
}

function booleanIn(name: string, value: unknown): boolean {
  if (typeof value === "boolean") return value;
  throw new EnvelopeError(`"${name}" takes true or false`);
}

function rateIn(value: unknown): Rate {
  const { jobs, period_ms: period } = membersOf(value);
  const periodMs = millisecondsIn("rate.period_ms", period);
  if (periodMs === 0) throw new EnvelopeError('"rate.period_ms" takes more than 0 milliseconds');
  return { jobs: countIn("rate.jobs", jobs, 1), periodMs };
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
