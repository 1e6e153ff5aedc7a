/**
 * The priority of an event's jobs. It is a header, so delayed events and copies keep it.
 *
 * @module
 */
import { RefusedEventError } from "../../platform/errors/bus_error.ts";
import type { EventHeaders } from "./event.ts";

/** The header. Browsers and ntfy each have their own meaning for `priority`. */
export const PRIORITY_HEADER = "job-priority";

/** The highest priority, and the negative of the lowest. A claim may visit each priority that has retries. */
export const MAX_PRIORITY = 100;

/** The valid priorities, for errors. */
export const PRIORITY_RANGE = "an integer from -100 to 100";

/** Whether a value is a valid priority. */
export function isPriority(value: unknown): value is number {
  return Number.isInteger(value) && Math.abs(Number(value)) <= MAX_PRIORITY;
}

/** Parses a priority in decimal digits. Returns `undefined` if it is invalid. */
export function parsePriority(text: string): number | undefined {
  return /^-?\d+$/.test(text) && isPriority(Number(text)) ? Number(text) : undefined;
}

/** Returns the priority of an event. An invalid header counts as 0, since any program may have written it. */
export function readPriority(headers: EventHeaders | undefined): number {
  const text = headers?.[PRIORITY_HEADER];
  return text === undefined ? 0 : parsePriority(text) ?? 0;
}

/**
 * Returns the headers of an event with its option `priority`.
 *
 * @throws {RefusedEventError} If the priority is invalid.
 */
export function addPriorityHeader(
  topic: string,
  { headers, priority }: { readonly headers?: EventHeaders; readonly priority?: number },
): EventHeaders | undefined {
  if (priority === undefined) return headers;
  if (isPriority(priority)) return { ...headers, [PRIORITY_HEADER]: `${priority}` };
  throw new RefusedEventError(`cannot publish ${JSON.stringify(topic)}: priority takes ${PRIORITY_RANGE}`, {
    code: "invalid",
  });
}
