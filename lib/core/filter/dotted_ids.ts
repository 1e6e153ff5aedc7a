/**
 * Warns of a filter that works only until the first id with a dot. A last `*` matches one segment, so `order.*` matches
 * `order.placed:7`, and skips `order.placed:ann@example.com`.
 *
 * @module
 */
import type { Log } from "../../platform/runtime/callbacks.ts";
import { compileFilter, compileFilters } from "./filter.ts";

/** Matches a topic whose last segment has an id, and captures the text before its colon. */
const ENDS_WITH_ID = /\.([^.:]+):[^.]+$/;

/** Returns a function for each received topic. It warns once, when only a last `*` has matched a topic with an id. */
export function createDottedIdCheck(filters: readonly string[], warn: Log): (topic: string) => void {
  let uncheckedFilters = filters.filter((filter) => filter.endsWith(".*"));
  const matchesOther = compileFilters(filters.filter((filter) => !filter.endsWith(".*")));
  return (topic) => {
    if (uncheckedFilters.length === 0) return;
    const [, segment] = ENDS_WITH_ID.exec(topic) ?? [];
    if (segment === undefined || matchesOther(topic) || matchesOther(`${topic}.x`)) return;
    const filter = uncheckedFilters.find((filter) => compileFilter(filter)(topic));
    if (filter === undefined) return;
    uncheckedFilters = [];
    const prefix = filter.slice(0, -1);
    warn(
      `the filter "${filter}" matches ${topic}, but skips each id with a dot, such as an e-mail address; ` +
        `use "${prefix}>" or "${prefix}${segment}:*"`,
    );
  };
}
