/**
 * Parses the payloads of `__work`, `__leave`, and the actions on a job. `docs/protocols/websocket.md` lists them.
 *
 * @module
 */
import {
  createIntegerSyntax,
  type Fields,
  parseField,
  parseJobAction,
  parseWorkOptions,
} from "../../core/work/fields.ts";
import type { JobAction } from "../../core/work/job.ts";
import { checkGroupName, MAX_WORKER_JOBS, type WorkRequest } from "../../core/work/work.ts";
import type { Steps } from "../../platform/async/steps.ts";
import { EnvelopeError, toRecord } from "./envelope.ts";
import { readFields } from "./message.ts";
import { parseFilters } from "./subscribe_request.ts";

/** The number of jobs that a client wants to have at once in one group. */
const CAPACITY_FIELD = createIntegerSyntax(0, MAX_WORKER_JOBS);

/**
 * Parses the payload of a `__work`.
 *
 * @throws {EnvelopeError} If a field is missing or invalid.
 * @throws {BusError} If the name of the group is invalid.
 */
export function* parseWork(
  payload: unknown,
): Steps<{ request: WorkRequest; capacity: number; reportsIdle: boolean }> {
  const { topic, idle } = readFields<"__work">(payload);
  const fields = toFields(payload);
  const group = parseGroup(payload);
  const filters = topic === undefined ? undefined : yield* parseFilters(topic);
  const request = { group, filters, options: parseWorkOptions(fields) };
  return { request, capacity: parseField(fields, "jobs", CAPACITY_FIELD) ?? 1, reportsIdle: idle === true };
}

/**
 * Returns the name of the group in a payload.
 *
 * @throws {EnvelopeError} If there is none.
 * @throws {BusError} If the name is invalid.
 */
export function parseGroup(payload: unknown): string {
  const { group } = readFields<"__work" | "__leave">(payload);
  if (typeof group !== "string") throw new EnvelopeError('its payload needs a "group", which is a string');
  checkGroupName(group);
  return group;
}

/**
 * Parses the payload of an action. It has a `capacity` if the client wants to change that.
 *
 * @throws {EnvelopeError} If a field is missing or invalid.
 */
export function parseAction(
  type: JobAction["type"],
  payload: unknown,
): { name: string; action: JobAction; capacity: number | undefined } {
  const { job: name } = readFields<`__${JobAction["type"]}`>(payload);
  if (typeof name !== "string") throw new EnvelopeError('its payload needs a "job", which is a string');
  const fields = toFields(payload);
  const action = parseJobAction(type, fields);
  // A hub whose bus is this hub passes on the loss of its own client.
  const isLost = action.type === "abandon" && readFields<"__abandon">(payload).lost === true;
  const capacity = parseField(fields, "jobs", CAPACITY_FIELD);
  return { name, action: isLost ? { ...action, lost: true } : action, capacity };
}

/** Reads the fields of a payload as text fields. A number or a boolean stands for its text. */
function toFields(payload: unknown): Fields {
  const refuse = (name: string, problem: string) => new EnvelopeError(`"${name}" ${problem}`);
  return {
    refuse,
    get(name) {
      const value = toRecord(payload)[name];
      if (typeof value === "object") throw refuse(name, "takes a string, a number or a boolean");
      return value === undefined ? undefined : String(value);
    },
  };
}
