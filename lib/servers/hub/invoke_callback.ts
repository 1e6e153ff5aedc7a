/**
 * Keeps an error in one callback or one connection from reaching the others.
 *
 * @module
 */
import { errorStack } from "../../platform/runtime/errors.ts";
import type { HubOptions } from "./options.ts";

/**
 * Runs an action that may call the caller's code. Logs its errors; other connections are unaffected.
 *
 * @returns `undefined` if the action threw
 */
export function invokeCallback<Result>(options: HubOptions, callback: () => Result): Result | undefined {
  try {
    return callback();
  } catch (error) {
    options.log?.(`internal error: ${errorStack(error)}`);
    return undefined;
  }
}
