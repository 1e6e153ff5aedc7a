/**
 * Filters by themselves, for a program that matches topics and has no bus.
 *
 * ```ts
 * import { compileFilter } from "@ollie/ollie/filter";
 *
 * const isState = compileFilter("session.*.state");
 * console.log(["session.abc123.state", "session.abc123.log"].filter(isState));
 * ```
 *
 * @module
 */
export { checkFilter, compileFilter, filterCovers, FilterError, FilterTree } from "./filter.ts";
