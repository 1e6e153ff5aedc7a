/**
 * Runs the command of one attempt to its end, and passes its output on.
 *
 * @module
 */
import { sleep, waitAtMost } from "../../../async/timers.ts";
import { concatenated } from "../../../encoding/bytes.ts";
import { MAX_PAYLOAD_BYTES } from "../../../event/event.ts";
import { reasonOf } from "../../../runtime/errors.ts";
import { logLine } from "../../output/failure.ts";
import { writeAll } from "../../output/stdout.ts";
import type { Attempt } from "./attempts.ts";
import type { Children, ExitStatus } from "./children.ts";
import { type Descriptor, openPipe, type Variable } from "./system.ts";

/** Maximum characters of standard error that are kept. */
const KEPT_CHARACTERS = 3000;

/**
 * Time to read what is left of the output once the command has ended, in milliseconds. A program that the command has
 * left in the background may keep the pipe open for ever.
 */
const REST_MS = 1000;

/** Time between two checks of a timeout, in milliseconds. */
const TICK_MS = 100;

/** A script that discards its input, from the moment when the pipe with the descriptor 3 is closed. */
const KEEPER = "cd /; exec >/dev/null 2>&1; read -r _ <&3; exec cat";

/** A command and its environment. */
export interface CommandRun {
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** Its standard input. */
  readonly input: Uint8Array;
  /** All its variables. */
  readonly environment: readonly Variable[];
  /** Whether to keep its standard output. Otherwise, it is logged, and copied to that of this process. */
  readonly keepsOutput: boolean;
  /** Gets its output as text. */
  readonly log: (text: string) => void;
  /** Maximum time that it may take, in milliseconds. Then it is ended, with all programs that it has started. */
  readonly timeoutMs: number | undefined;
  /** Ends it in the same way. */
  readonly signal: AbortSignal;
}

/** The result of a command. */
export interface CommandEnd {
  readonly status: ExitStatus;
  /** Why it was ended, if it did not exit before. */
  readonly endedBy: "timeout" | "signal" | undefined;
  /** The end of its standard error, which has been logged, and copied to that of this process. */
  readonly errors: string;
  /**
   * Its standard output, if it was kept. If the command printed more than {@linkcode MAX_PAYLOAD_BYTES}, the end is cut
   * off. What remains is still longer than that, so the caller can see that it was too much.
   */
  readonly output: Uint8Array;
}

/**
 * Runs a command to its end. Unless it succeeds, the processes that it leaves behind are ended.
 *
 * @param run the command
 * @param attempt starts and ends it
 * @param children reads its output
 * @throws {CommandError} If the command cannot be started.
 * @throws {SystemError} If there are too many open files, or there is no memory for the input.
 */
export async function runCommand(run: CommandRun, attempt: Attempt, children: Children): Promise<CommandEnd> {
  const { command, input, environment, keepsOutput, log, timeoutMs, signal } = run;
  let errors = "";
  const output: Uint8Array[] = [];
  let outputBytes = 0;
  const keep = (bytes: Uint8Array) => {
    if (outputBytes <= MAX_PAYLOAD_BYTES) output.push(bytes);
    outputBytes += bytes.length;
  };
  const logError = (text: string) => {
    errors = (errors + text).slice(-KEPT_CHARACTERS);
    log(text);
  };
  using stdout = new OutputPipe(children, keepsOutput ? keep : copyTo(Deno.stdout, log));
  using stderr = new OutputPipe(children, copyTo(Deno.stderr, logError));
  const child = attempt.start(command, environment, input, [stdout.writer, stderr.writer]);
  for (const pipe of [stdout, stderr]) pipe[Symbol.dispose]();

  const aborted = new Promise<"signal">((resolve) => signal.addEventListener("abort", () => resolve("signal")));
  const decided = new AbortController();
  const timeout = timeoutMs === undefined ? [] : [sleepAwake(timeoutMs, decided.signal).then(() => "timeout" as const)];
  const endedBy = await Promise.race([child.status.then(() => undefined), aborted, ...timeout]);
  decided.abort();

  if (endedBy !== undefined) await attempt.end();
  const status = await child.status;
  await Promise.all([stdout.readRest(aborted), stderr.readRest(aborted)]);
  const hasSucceeded = endedBy === undefined && status.code === 0 && status.signal === undefined;
  if (hasSucceeded) {
    for (const pipe of [stdout, stderr]) pipe.keepOpen(environment);
  } else if (endedBy === undefined) {
    await attempt.end();
  }
  return { status, endedBy, errors: errors.trim(), output: concatenated(output) };
}

/**
 * Waits until a time has passed, or the signal is aborted. The time in which this process is stopped does not count:
 * a command may have been stopped, too, or have waited for this process to read its output.
 */
async function sleepAwake(milliseconds: number, signal: AbortSignal): Promise<void> {
  for (let rest = milliseconds; rest > 0 && !signal.aborted;) {
    const start = performance.now();
    await sleep(Math.min(rest, TICK_MS), signal);
    rest -= Math.min(performance.now() - start, 2 * TICK_MS);
  }
}

/** Returns a function that logs bytes, and writes them to a stream. Without a reader of the stream, the job goes on. */
function copyTo(stream: Pick<typeof Deno.stdout, "write">, log: (text: string) => void) {
  let utf8: TextDecoder | undefined;
  return (bytes: Uint8Array): Promise<void> => {
    log((utf8 ??= new TextDecoder()).decode(bytes, { stream: true }));
    return writeAll(stream, bytes).catch(() => {});
  };
}

/** A pipe for output. It is not a file, which would grow without a limit, and which `>/dev/stderr` would truncate. */
class OutputPipe implements Disposable {
  /** The end for the command. Disposing of the pipe closes only this end. */
  readonly writer: Descriptor;
  readonly #children: Children;
  readonly #reader: Descriptor;
  readonly #reading: Promise<void>;
  #taking: void | Promise<void> = undefined;

  constructor(children: Children, take: (bytes: Uint8Array) => void | Promise<void>) {
    const [reader, writer] = openPipe();
    this.writer = writer;
    this.#children = children;
    this.#reader = reader;
    this.#reading = children.read(reader, (bytes) => this.#taking = take(bytes));
  }

  /**
   * Waits for the output of a command that has exited.
   *
   * @param aborted ends the wait for a slow reader of this process's output
   */
  async readRest(aborted: Promise<unknown>): Promise<void> {
    // The time for that reader does not count. One more read empties the pipe.
    await Promise.race([this.#taking, aborted]);
    await waitAtMost(REST_MS, this.#reading);
    await Promise.race([this.#taking, aborted]);
  }

  /** Starts a reader that takes over when this process exits. Otherwise SIGPIPE would kill a daemon of the command. */
  keepOpen(environment: readonly Variable[]): void {
    if (!this.#reader.isOpen) return;
    try {
      const [reader, writer] = openPipe();
      this.#reading.finally(() => writer[Symbol.dispose]());
      using untilClosed = reader;
      this.#children.start(["/bin/sh", "-c", KEEPER], environment, { 0: this.#reader, 3: untilClosed });
    } catch (error) {
      // The job is done, and must not be repeated for this.
      logLine("ollie work", `cannot keep the output of a daemon open: ${reasonOf(error)}`, { level: "warning" });
    }
  }

  [Symbol.dispose](): void {
    this.writer[Symbol.dispose]();
  }
}
