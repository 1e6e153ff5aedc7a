/**
 * Runs the short command lines of a test in one process, since a start costs far more than most of them.
 *
 * That process keeps its permissions, and its standard streams are in memory. So a test of permissions, signals, pipes
 * or concurrency uses `ollie.ts`. With $OLLIE, each command line starts that executable.
 */
import { fileURLToPath } from "node:url";
import { PERMISSIONS, UNSTABLE_FLAGS } from "../../tools/release/program.ts";
import { type Ended, IS_COMPILED, ollie, Running, type RunOptions } from "./ollie.ts";
import type { Call, CallResult } from "./shared_process_main.ts";

const MAIN = fileURLToPath(new URL("shared_process_main.ts", import.meta.url));

/** Subcommands that start threads or programs, which write to the real standard streams. */
const UNSHARED_SUBCOMMANDS = ["hub", "serve9p", "work", "doctor"];

let shared: Running | undefined;
let lastCall: Promise<unknown> = Promise.resolve();

Deno.test.afterEach(stopProcess);

/** Runs a command line as {@linkcode ollie} does, but in the shared process where possible, after earlier calls. */
export function callOllie(args: readonly string[], options: Omit<RunOptions, "under"> = {}): Promise<Ended> {
  const { stdin = "", env = {}, cwd = Deno.cwd() } = options;
  const isUnshared = UNSHARED_SUBCOMMANDS.includes(args[0]) && args[1] !== "--help";
  // A cursor stays locked until its process exits, and the runtime reads its time zone at the start.
  if (IS_COMPILED || isUnshared || args.includes("--cursor") || "TZ" in env) return ollie(args, options);
  const input = typeof stdin === "string" ? new TextEncoder().encode(stdin) : stdin;
  const ended = lastCall.then(() => sendCall({ args, env, cwd, stdin: input.toBase64() }));
  lastCall = ended.catch(stopProcess);
  return ended;
}

async function sendCall(call: Call): Promise<Ended> {
  // With the C library, each `ollie sub` would leave a thread that polls the real standard output.
  const permissions = PERMISSIONS.filter((flag) => flag !== "--allow-ffi");
  shared ??= new Running([Deno.execPath(), "run", "--quiet", "--no-config", ...permissions, ...UNSTABLE_FLAGS, MAIN]);
  await shared.write(`${JSON.stringify(call)}\n`);
  const line = await shared.stdout.next();
  if (line === undefined) {
    throw new Error(`ollie ${call.args.join(" ")} crashed: ${(await shared.stderr.rest()).join("\n")}`);
  }
  const { code, stdout, stderr }: CallResult = JSON.parse(line);
  const bytes = Uint8Array.fromBase64(stdout);
  return { code, stdout: new TextDecoder().decode(bytes), stderr, bytes };
}

async function stopProcess(): Promise<void> {
  await shared?.[Symbol.asyncDispose]();
  shared = undefined;
}
