/**
 * Describes errors for the user: thrown values, and those of the operating system, of Deno's permissions and of TLS.
 *
 * @module
 */

/**
 * Returns the message of a thrown value.
 *
 * @param thrown an error, or anything else
 */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/**
 * Returns the stack of a thrown value, for errors that are faults of Ollie.
 *
 * @param thrown an error, or anything else
 */
export function stackOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.stack ?? thrown.message : String(thrown);
}

/** The message of Deno for a relative path if the working directory has been removed. */
const CWD_REMOVED = /^failed (?:resolving|getting|to get) (?:cwd|current working directory)\b/i;

/**
 * Returns the reason in an error, without the number and the call that Deno adds.
 *
 * @param error the value that was thrown
 * @param directory the directory that the caller works on, if the error may be about a file in it
 * @returns such as `permission denied` or `no space left on device`
 */
export function reasonOf(error: unknown, directory?: string): string {
  if (!(error instanceof Error)) return String(error);
  const missing = missingPermission(error.message, directory);
  if (missing !== undefined) return missing;
  if (CWD_REMOVED.test(error.message)) return "the working directory has been removed; change to another one";
  const reason = /^(.+?) \(os error \d+\)/.exec(error.message)?.[1];
  if (reason === undefined) return error.message;
  if (error.name === "NotADirectory") return "it is not a directory";
  return reason[0].toLowerCase() + reason.slice(1);
}

/**
 * Whether an error, or its cause, means that this process or the system has too many open files. The same call may
 * succeed a moment later.
 *
 * @param error the value that was thrown
 */
export function isOutOfFiles(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  // Errors of watches have no code.
  const isMeant = "code" in error
    ? error.code === "EMFILE" || error.code === "ENFILE"
    : /\(os error 2[34]\)/.test(error.message);
  return isMeant || isOutOfFiles(error.cause);
}

/** Whether an error means that the disk is full: no block, no inode, or none left in the user's quota. */
export function isDiskFull(error: unknown): boolean {
  return error instanceof Error && /\(os error (?:28|122)\)/.test(error.message);
}

/**
 * The message of Deno if a program lacks a permission. Deno throws errors of several classes, so only the message is
 * reliable.
 */
const REQUIRES =
  /^Requires (\w+) access(?: to "(.*)")?, (?:run again with the|specify the required permissions during compilation)/s;

/** The verb for each permission. */
const USES: Readonly<Record<string, string>> = {
  read: "read",
  write: "write to",
  net: "use the network at",
  env: "read the environment variable",
  import: "load modules from",
};

/**
 * Describes the missing permission that an error reports.
 *
 * @param message the message of the error
 * @param directory the directory to allow as a whole, if the error is about a file in it
 * @returns such as `Deno does not let this program read /tmp/a: start it with --allow-read=/tmp/a`; `undefined` for
 * another error
 */
export function missingPermission(message: string, directory?: string): string | undefined {
  const [matched, kind, what] = REQUIRES.exec(message) ?? [];
  if (matched === undefined) return undefined;
  if (kind === "all") {
    return "Deno lets no program into /dev, /proc and /sys unless it holds every permission: use another directory";
  }
  return withoutPermission(kind, what, directory);
}

/**
 * Describes a missing permission and the option that gives it.
 *
 * @param kind the kind of permission, such as `read`
 * @param what the resource that the program may not use, such as a path
 * @param directory the directory to allow as a whole, if `what` is in it
 */
export function withoutPermission(kind: string, what: string | undefined, directory?: string): string {
  const use = USES[kind];
  // An executable has the permissions that it was compiled with.
  const remedy = `${isCompiled() ? "compile" : "start"} it with --allow-${kind}`;
  if (what === undefined || use === undefined) return `Deno does not let this program do that: ${remedy}`;
  const scope = kind === "read" || kind === "write" ? directory ?? what : what;
  // The temporary name of a new socket cannot be predicted, and a comma would begin another scope.
  const isScope = !what.startsWith("unix:") && /^[\w./:[\]~+-]+$/.test(scope);
  return `Deno does not let this program ${use} ${what}: ${remedy}${isScope ? `=${scope}` : ""}`;
}

/**
 * Whether this program was made by `deno compile`. Clients of a hub also run where there is no Deno, and its types are
 * missing.
 */
function isCompiled(): boolean {
  const { Deno } = globalThis as { readonly Deno?: { readonly build: { readonly standalone: boolean } } };
  return Deno?.build.standalone === true;
}

/** The message of such an error. It ends with the reason. */
const DISTRUST = /invalid peer certificate: .*$/s;

/**
 * Describes an error about a certificate that is not trusted. If its issuer is unknown, the text says how to trust it.
 *
 * @param message the message of any error
 * @returns such as `its certificate is not trusted (invalid peer certificate: Expired)`; `undefined` for another error
 */
export function distrustOf(message: string): string | undefined {
  const [said] = DISTRUST.exec(message) ?? [];
  if (said === undefined) return undefined;
  const remedy = said.includes("UnknownIssuer")
    ? "; if it should be, set DENO_CERT to a file with its issuer's certificate, or DENO_TLS_CA_STORE=system"
    : "";
  return `its certificate is not trusted (${said})${remedy}`;
}
