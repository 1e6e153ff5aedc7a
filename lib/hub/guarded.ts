/**
 * Keeps an error in one callback or one connection from reaching the others.
 *
 * @module
 */
import { stackOf } from "../runtime/errors.ts";
import type { HubOptions } from "./options.ts";

/**
 * Runs an action that may call the caller's code. Logs its errors; other connections are unaffected.
 *
 * @param options the log
 * @param action the action
 * @returns `undefined` if the action threw
 */
export function guarded<Result>(options: HubOptions, action: () => Result): Result | undefined {
  try {
    return action();
  } catch (error) {
    options.log?.(`internal error: ${stackOf(error)}`);
    return undefined;
  }
}
