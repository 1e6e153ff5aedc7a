/**
 * The options `--in` and `--at` of `ollie pub`, which only a few publishers need.
 *
 * @module
 */
import { canonicalTime } from "../../../bus/event/parse_time.ts";
import { timeAt } from "../../../bus/event/time.ts";
import { UsageError } from "../../errors.ts";
import { parseDuration } from "../../options/quantity.ts";

/**
 * Reads when events are due.
 *
 * @param values one of the two
 * @returns a function that returns the due time of an event published now. With `--in`, each line of the input gets a
 * time of its own
 * @throws {UsageError} If the option is not a length of time or a time.
 */
export function parseDueTime({ in: delay, at }: { readonly in?: string; readonly at?: string }): () => string {
  if (delay !== undefined) {
    const milliseconds = parseDuration(delay, "--in");
    return () => timeAt(Date.now() + milliseconds);
  }
  const due = canonicalTime(at ?? "");
  if (due === undefined) {
    throw new UsageError(`--at takes a time such as 2026-12-24T18:00 or 2026-12-24T18:00Z, not ${JSON.stringify(at)}`);
  }
  return () => due;
}
