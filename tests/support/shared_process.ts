/**
 * Runs the short command lines of all tests of an isolate in one process, since a start costs far more than most of them.
 *
 * That process keeps its permissions, and its standard streams are in memory. So a test of permissions, signals, pipes
 * or concurrency uses `ollie.ts`. With $OLLIE, each command line starts that executable.
 */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { concatBytes } from "../../lib/platform/encoding/bytes.ts";
import { tryOrUndefined } from "../../lib/platform/runtime/errors.ts";
import { PERMISSIONS, UNSTABLE_FLAGS } from "../../tools/release/program.ts";
import { within } from "./deadline.ts";
import { type Ended, IS_COMPILED, ollie, type RunOptions } from "./ollie.ts";
import type { Call, CallResult } from "./shared_process_main.ts";

const MAIN = fileURLToPath(new URL("shared_process_main.ts", import.meta.url));

const NEWLINE = 0x0a;

/** Subcommands that start threads or programs, which write to the real standard streams. */
const UNSHARED_SUBCOMMANDS = ["hub", "serve9p", "work"];

/** Deno would count a process that a test starts as that test's leak. This one exits at the end of its input. */
let shared = IS_COMPILED ? undefined : startProcess();
let lastCall: Promise<unknown> = Promise.resolve();

/** Runs a command line as {@linkcode ollie} does, but in the shared process where possible, after earlier calls. */
export function callOllie(args: readonly string[], options: Omit<RunOptions, "under"> = {}): Promise<Ended> {
  const { stdin = "", env = {}, cwd = Deno.cwd() } = options;
  const isUnshared = UNSHARED_SUBCOMMANDS.includes(args[0]) && args[1] !== "--help";
  // A cursor stays locked until its process exits, and the runtime reads its time zone at the start.
  if (IS_COMPILED || isUnshared || args.includes("--cursor") || "TZ" in env) return ollie(args, options);
  const input = typeof stdin === "string" ? new TextEncoder().encode(stdin) : stdin;
  const ended = lastCall.then(() => sendCall({ args, env, cwd, stdin: input.toBase64() }));
  lastCall = ended.catch(replaceProcess);
  return ended;
}

function startProcess() {
  // With the C library, each `ollie sub` would leave a thread that polls the real standard output.
  const permissions = PERMISSIONS.filter((flag) => flag !== "--allow-ffi");
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--no-config", ...permissions, ...UNSTABLE_FLAGS, MAIN],
    env: { NO_COLOR: "1" },
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  child.unref();
  return { child, input: child.stdin.getWriter(), output: child.stdout.getReader() };
}

/** Keeps a crash or a hang from failing the later tests. */
function replaceProcess(): void {
  // It may have exited already.
  tryOrUndefined(() => shared?.child.kill("SIGKILL"));
  shared = startProcess();
}

async function sendCall(call: Call): Promise<Ended> {
  assert(shared !== undefined);
  const commandLine = `ollie ${call.args.join(" ")}`;
  await shared.input.write(new TextEncoder().encode(`${JSON.stringify(call)}\n`));
  const chunks: Uint8Array[] = [];
  while (chunks.at(-1)?.at(-1) !== NEWLINE) {
    const { value } = await within(shared.output.read(), `the end of ${commandLine}`);
    chunks.push(value ?? assert.fail(`${commandLine} crashed; its error is on the suite's standard error`));
  }
  const { code, stdout, stderr }: CallResult = JSON.parse(new TextDecoder().decode(concatBytes(chunks)));
  const bytes = Uint8Array.fromBase64(stdout);
  return { code, stdout: new TextDecoder().decode(bytes), stderr, bytes };
}
