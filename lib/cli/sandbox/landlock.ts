/**
 * Linux's Landlock. It binds the calling thread and those that it starts later, but not Deno's pool of threads. So code
 * that opens or changes a file by its path must use the synchronous call. It does not cover `chmod`, `chown` and
 * `utime`, which must take a descriptor.
 *
 * @see https://docs.kernel.org/userspace-api/landlock.html
 * @module
 */
import { O_CLOEXEC, toCString, tryOpenLibc } from "../../platform/runtime/libc.ts";

const SYMBOLS = {
  createRuleset: { name: "syscall", parameters: ["i64", "buffer", "u64", "u64"], result: "i32" },
  addRule: { name: "syscall", parameters: ["i64", "i32", "i32", "buffer", "u64"], result: "i32" },
  restrictSelf: { name: "syscall", parameters: ["i64", "i32", "u64"], result: "i32" },
  prctl: { parameters: ["i32", "u64", "u64", "u64", "u64"], result: "i32" },
  openat: { parameters: ["i32", "buffer", "i32"], result: "i32" },
  close: { parameters: ["i32"], result: "i32" },
} as const;

type Calls = Deno.DynamicLibrary<typeof SYMBOLS>["symbols"];

const [SYS_CREATE_RULESET, SYS_ADD_RULE, SYS_RESTRICT_SELF] = [444n, 445n, 446n];
const CREATE_RULESET_VERSION = 1n;
const RULE_PATH_BENEATH = 1;
const PR_SET_NO_NEW_PRIVS = 38;
const O_PATH = 0o10000000;
const O_NOFOLLOW = Deno.build.arch === "aarch64" ? 0o100000 : 0o400000;

const WRITE_FILE = 1n << 1n;
const READ_FILE = 1n << 2n;
const TRUNCATE = 1n << 14n;

/** The rights from `REMOVE_DIR` to `REFER`, except `MAKE_SOCK`: a server listens outside its bus. */
const CHANGE_DIRECTORY = 0b11_1101_1111_0000n;

/** The error if {@linkcode restrictAccess} fails, although it has succeeded in this process before. */
export const REFUSED_RULES =
  "cannot confine this process: Landlock has refused its rules; run it in fewer nested sandboxes";

/** The absolute paths that a thread may use. A path that is missing or contains a symbolic link allows nothing. */
export interface LandlockRules {
  readonly writable: readonly string[];
  /** The only other paths at which it may read files. `@default {all}` */
  readonly readable?: readonly string[] | undefined;
}

/**
 * Lets this thread write only to some files, and below some directories. A further call can only narrow that.
 *
 * @returns `false` if the system has no Landlock, or this program may not call it
 */
export function restrictAccess({ writable, readable }: LandlockRules): boolean {
  const library = Deno.build.os === "linux" ? tryOpenLibc(SYMBOLS) : undefined;
  if (library === undefined) return false;
  using resources = new DisposableStack();
  const calls = resources.adopt(library, () => library.close()).symbols;
  const version = calls.createRuleset(SYS_CREATE_RULESET, null, 0n, CREATE_RULESET_VERSION);
  // Version 1 forbids each rename between directories.
  if (version < 2) return false;
  const fileRights = WRITE_FILE | (version < 3 ? 0n : TRUNCATE) | (readable === undefined ? 0n : READ_FILE);
  const allRights = fileRights | CHANGE_DIRECTORY;
  const ruleset = calls.createRuleset(SYS_CREATE_RULESET, BigUint64Array.of(allRights), 8n, 0n);
  resources.adopt(ruleset, calls.close);
  const addRule = (file: number, rights: bigint) =>
    calls.addRule(SYS_ADD_RULE, ruleset, RULE_PATH_BENEATH, BigInt64Array.of(rights, BigInt(file)), 0n) === 0;
  for (const path of writable) {
    // This stays open. A rule belongs to an inode, and a 9P mount makes a new one for a file that is not in use.
    const file = openWithoutLinks(calls, path);
    // The system refuses the rights of a directory for another file.
    if (!addRule(file, allRights)) addRule(file, fileRights);
  }
  for (const path of readable ?? []) addRule(resources.adopt(openWithoutLinks(calls, path), calls.close), READ_FILE);
  return calls.prctl(PR_SET_NO_NEW_PRIVS, 1n, 0n, 0n, 0n) === 0 &&
    calls.restrictSelf(SYS_RESTRICT_SELF, ruleset, 0n) === 0;
}

/** Returns a descriptor, or -1. `openat2` would take one call, but systemd's `RestrictSUIDSGID=` forbids it. */
function openWithoutLinks(calls: Calls, path: string): number {
  return ["/", ...path.split("/").filter(Boolean)].reduce((directory, name) => {
    const file = calls.openat(directory, toCString(name), O_PATH | O_NOFOLLOW | O_CLOEXEC);
    calls.close(directory);
    return file;
  }, -1);
}
