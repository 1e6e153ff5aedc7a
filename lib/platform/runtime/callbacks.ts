/**
 * Calls the callbacks that a program has passed to a server or a background task. Their errors have no caller to reach,
 * and must neither vanish nor end the process.
 *
 * @module
 */
import { errorStack, getWarningLog } from "./errors.ts";

/** Receives a message for the operator. */
export type Log = (message: string) => void;

/** The log of a program that has passed none. `reportError` would end a process of Deno, and Node lacks it. */
export function logToConsole(message: string): void {
  const log = getWarningLog();
  if (log === undefined) console.error(`ollie: ${message}`);
  else log(message);
}

/**
 * Runs an action, and logs what it throws or its promise rejects with.
 *
 * @param subject the start of the logged message
 * @returns `undefined` if the action threw
 */
export function runGuarded<Result>(log: Log, action: () => Result, subject = "internal error"): Result | undefined {
  try {
    const result = action();
    if (result instanceof Promise) result.catch((error) => log(`${subject}: ${errorStack(error)}`));
    return result;
  } catch (error) {
    log(`${subject}: ${errorStack(error)}`);
  }
}

/** Returns options whose `log` is always present, and whose callbacks, such as `onConnect`, log their errors. */
export function guardCallbacks<Options extends { readonly log?: Log }>(options: Options): Options & { log: Log } {
  const { log: givenLog = logToConsole } = options;
  const log: Log = (message) => runGuarded(logToConsole, () => givenLog(message), `log failed for "${message}"`);
  const callbacks = Object.entries(options).flatMap(([name, callback]: [string, unknown]) =>
    /^on[A-Z]/.test(name) && typeof callback === "function"
      ? [[name, (...args: unknown[]) => void runGuarded(log, () => callback.apply(options, args), `${name} failed`)]]
      : []
  );
  return { ...options, ...Object.fromEntries(callbacks), log };
}
