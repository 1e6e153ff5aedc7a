/**
 * Describes errors for the user: thrown values, and those of the operating system and of Deno's permissions.
 *
 * @module
 */
import { getDenoRuntime } from "./deno.ts";

/** Returns the message of a thrown value. Some libraries throw plain objects that have one. */
export function errorMessage(thrown: unknown): string {
  return tryOrUndefined(() => {
    const hasMessage = typeof thrown === "object" && thrown !== null && "message" in thrown;
    return String(hasMessage ? thrown.message : thrown);
  }) ?? "a thrown object that cannot be converted to a string";
}

/** Whether a value is an error. Under Jest, those of Node's modules are instances of another `Error`. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

/** Returns a thrown value as an `Error`. */
export function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(errorMessage(thrown), { cause: thrown });
}

/**
 * Returns the result of an action whose failure needs no reason, or `undefined` if it throws.
 *
 * @param isExpected selects the errors to ignore; by default, all
 */
export function tryOrUndefined<Result>(action: () => Result, isExpected?: ErrorTest): Result | undefined {
  try {
    return action();
  } catch (error) {
    if (isExpected?.(error) === false) throw error;
  }
}

/** Returns a handler for `catch` that turns an expected error into `undefined`, and throws any other. */
export function ignoreIf(isExpected: ErrorTest): (error: unknown) => undefined {
  return (error) => {
    if (!isExpected(error)) throw error;
  };
}

type ErrorTest = (error: unknown) => boolean;

/** Whether a thrown value is an error with one of these codes, such as `ENOENT`. */
export function hasCode(thrown: unknown, ...codes: readonly string[]): boolean {
  return isError(thrown) && "code" in thrown && codes.some((code) => code === thrown.code);
}

/** Deno's names for errors of the system, with the codes that Node has for them. */
const SYSTEM_ERROR_CODES = {
  NotFound: ["ENOENT"],
  AlreadyExists: ["EEXIST"],
  PermissionDenied: ["EACCES", "EPERM"],
  NotCapable: ["ERR_ACCESS_DENIED"],
  Busy: ["EBUSY"],
} as const;

/** Whether a thrown value is an error of the system of this kind. */
export function isSystemError(thrown: unknown, kind: keyof typeof SYSTEM_ERROR_CODES): boolean {
  const deno = getDenoRuntime();
  return deno === undefined ? hasCode(thrown, ...SYSTEM_ERROR_CODES[kind]) : thrown instanceof deno.errors[kind];
}

/** Whether a thrown value, or one of its causes, shows that this process may not write a file. */
export function isWriteRefused(thrown: unknown): boolean {
  if (isSystemError(thrown, "PermissionDenied") || isSystemError(thrown, "NotCapable")) return true;
  return hasCode(thrown, "EROFS") || (isError(thrown) && isWriteRefused(thrown.cause));
}

/** Returns an error for which {@linkcode isSystemError} is true. */
export function createSystemError(kind: keyof typeof SYSTEM_ERROR_CODES, message?: string): Error {
  const deno = getDenoRuntime();
  if (deno !== undefined) return new deno.errors[kind](message);
  return Object.assign(new Error(message), { code: SYSTEM_ERROR_CODES[kind][0] });
}

/** Maximum number of errors in a chain of causes, which may be a cycle. */
const MAX_CAUSES = 10;

/**
 * Returns a thrown value and its causes. `fetch` and libraries report the reason of a failure only in a cause. The
 * first error of an `AggregateError` counts as its cause: Node has one without a message for a refused connection.
 */
export function listCauses(thrown: unknown): unknown[] {
  const chain = [thrown];
  for (let error = thrown; chain.length < MAX_CAUSES;) {
    error = tryOrUndefined(() => {
      // Not `instanceof`: the errors of Node come from another realm than the code of a test.
      const { cause, errors } = Object(error);
      return cause ?? (Array.isArray(errors) ? errors[0] : undefined);
    });
    if (error === undefined || chain.includes(error)) break;
    chain.push(error);
  }
  return chain;
}

/** Returns the codes and messages of a thrown value and of its causes, a line for each. */
export function formatCauseChain(thrown: unknown): string {
  return listCauses(thrown).map((error) => {
    const { code } = Object(error);
    return typeof code === "string" ? `${code} ${errorMessage(error)}` : errorMessage(error);
  }).join("\n");
}

/**
 * Returns the last part of a chain of errors. The earlier parts of an error of `fetch` have the whole URL, which may
 * contain a secret.
 *
 * @returns a reason such as `connection refused`
 */
export function formatRootCause(thrown: unknown): string {
  const last = formatCauseChain(thrown).split(/\n|: /).at(-1) ?? "";
  return last.replace(/\.? \(os error \d+\)$/, "").replace(/^[A-Z](?=[a-z])/, (letter) => letter.toLowerCase());
}

/** Returns the stack of a thrown value, for errors that are faults of Ollie. */
export function errorStack(thrown: unknown): string {
  const stack = tryOrUndefined(() => isError(thrown) && thrown.stack);
  return typeof stack === "string" ? stack : errorMessage(thrown);
}

/** Why a relative path cannot be used. */
export const CWD_REMOVED_REASON = "the working directory has been removed; change to another one";

/** The message of Deno for a relative path if the working directory has been removed. */
const CWD_REMOVED = /^failed (?:resolving|getting|to get) (?:cwd|current working directory)\b/i;

/**
 * Returns the reason in an error, without the number and the call that the runtime adds.
 *
 * @param directory the directory that the caller works on, if the error may be about a file in it
 * @returns a reason such as `permission denied` or `no space left on device`
 */
export function errorReason(error: unknown, directory?: string): string {
  // WORKAROUND(Deno 2.9.6): A query of Deno's permissions throws this as a string.
  if (CWD_REMOVED.test(errorMessage(error))) return CWD_REMOVED_REASON;
  if (!isError(error)) return errorMessage(error);
  const permissionProblem = explainPermissionError(error.message, directory);
  if (permissionProblem !== undefined) return permissionProblem;
  const reason = (/^(.+?)\.? \(os error \d+\)/.exec(error.message) ?? /^E[A-Z]+: (.+?), /.exec(error.message))?.[1];
  if (reason === undefined) return error.message;
  if (error.name === "NotADirectory") return "it is not a directory";
  return reason[0].toLowerCase() + reason.slice(1);
}

/**
 * Whether an error, or its cause, means that this process or the system has too many open files. The same call may
 * succeed a moment later.
 */
export function isOutOfDescriptors(error: unknown): boolean {
  if (!isError(error)) return false;
  // Errors of watches have no code.
  const isExhausted = "code" in error
    ? error.code === "EMFILE" || error.code === "ENFILE"
    : /\(os error 2[34]\)/.test(error.message);
  return isExhausted || isOutOfDescriptors(error.cause);
}

/** The numbers of a full disk and of an exceeded quota, where they differ from those of Linux. */
const DISK_FULL_NUMBERS: Readonly<Record<string, readonly number[]>> = { darwin: [28, 69], windows: [39, 112, 1295] };

/** Whether an error means that the disk is full: no block, no inode, or none left in the user's quota. */
export function isDiskFull(error: unknown): boolean {
  const numbers = DISK_FULL_NUMBERS[getDenoRuntime()?.build.os ?? ""] ?? [28, 122];
  if (hasCode(error, "ENOSPC", "EDQUOT")) return true;
  return isError(error) && numbers.some((number) => error.message.includes(`(os error ${number})`));
}

/**
 * The message of Deno if a program lacks a permission. WORKAROUND(Deno 2.9.6): Deno throws errors of several classes,
 * so only the message is reliable.
 */
const PERMISSION_ERROR_PATTERN =
  /^Requires (\w+) access(?: to "(.*)")?, (?:run again with the|specify the required permissions during compilation)/s;

/** The verb for each permission. */
const PERMISSION_VERBS: Readonly<Record<string, string>> = {
  read: "read",
  write: "write to",
  net: "use the network at",
  env: "read the environment variable",
  import: "load modules from",
};

/**
 * Describes the missing permission that an error reports.
 *
 * @param directory the directory to allow as a whole, if the error is about a file in it
 * @returns a text such as `Deno does not let this program read /tmp/a: start it with --allow-read=/tmp/a`; `undefined`
 *   for another error
 */
export function explainPermissionError(message: string, directory?: string): string | undefined {
  const [matched, kind, resource] = PERMISSION_ERROR_PATTERN.exec(message) ?? [];
  if (matched === undefined) return undefined;
  if (kind === "all") {
    return "Deno allows access to /dev, /proc and /sys only with --allow-all: use another directory";
  }
  return formatMissingPermission(kind, resource, directory);
}

/**
 * Describes a missing permission and the option that gives it.
 *
 * @param kind the kind of permission, such as `read`
 * @param resource the resource that the program may not use, such as a path
 * @param directory the directory to allow as a whole, if `resource` is in it
 */
export function formatMissingPermission(kind: string, resource: string | undefined, directory?: string): string {
  const verb = PERMISSION_VERBS[kind];
  // An executable has the permissions that it was compiled with.
  const remedy = `${getDenoRuntime()?.build.standalone ? "compile" : "start"} it with --allow-${kind}`;
  if (resource === undefined || verb === undefined) return `Deno does not let this program do that: ${remedy}`;
  const scope = kind === "read" || kind === "write" ? directory ?? resource : resource;
  // Behind a symbolic link, Deno also asks for the other path of the directory, so the one that we know is not enough.
  const isOutsideScope = resource.startsWith("/") && !resource.startsWith(scope);
  // The temporary name of a new socket cannot be predicted, and a comma would begin another scope.
  const isUsableScope = !isOutsideScope && !resource.startsWith("unix:") && /^[\w./:[\]~+-]+$/.test(scope);
  return `Deno does not let this program ${verb} ${resource}: ${remedy}${isUsableScope ? `=${scope}` : ""}`;
}

let warningLog: ((message: string) => void) | undefined;

/** Sends the further warnings of this thread to a log, in place of the console. */
export function redirectWarnings(log: (message: string) => void): void {
  warningLog = log;
}

/** Returns the log that receives the warnings of this thread; `undefined` if the console does. */
export function getWarningLog(): ((message: string) => void) | undefined {
  return warningLog;
}

/** Reports a problem, where the caller has no callback for it. */
export function warn({ message }: { readonly message: string }): void {
  try {
    (warningLog ?? console.warn)(message);
  } catch {
    // WORKAROUND(Deno 2.9.6): Deno throws if standard error is a file on a full disk. The subscription or the worker
    // must continue.
  }
}
