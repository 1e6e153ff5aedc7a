/**
 * Runs the command of one attempt to its end, and passes its output on.
 *
 * @module
 */
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { sleep, waitAtMost } from "../../../platform/async/timers.ts";
import { concatBytes } from "../../../platform/encoding/bytes.ts";
import { errorReason } from "../../../platform/runtime/errors.ts";
import { logLine } from "../../output/failure.ts";
import type { Attempt } from "./attempts.ts";
import type { ChildProcesses, ExitStatus } from "./children.ts";
import { BLOCKED_AFTER_MS, writeStderr, writeStdout, type WriteStream } from "./standard_streams.ts";
import { type Descriptor, type EnvironmentEntry, openPipe } from "./system.ts";

/** Maximum characters of standard error that are kept. */
const STDERR_TAIL_CHARACTERS = 3000;

/**
 * Time to read the remaining output once the command has ended, in milliseconds. A program that the command has left in
 * the background may keep the pipe open for ever.
 */
const DRAIN_TIMEOUT_MS = 1000;

/** Time between two checks of a timeout, in milliseconds. */
const TIMEOUT_CHECK_INTERVAL_MS = 100;

/** A script that discards its input, from the moment when the pipe with the descriptor 3 is closed. */
const DISCARD_OUTPUT_SCRIPT = "cd /; exec >/dev/null 2>&1; read -r _ <&3; exec cat";

/** A command and its environment. */
export interface RunCommandOptions {
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** The command's standard input. */
  readonly input: Uint8Array;
  /** The command's complete environment. */
  readonly environment: readonly EnvironmentEntry[];
  /**
   * Whether to keep the command's standard output. Otherwise, it is logged, and copied to this process's standard
   * output.
   */
  readonly capturesStdout: boolean;
  /** Receives the command's output as text. */
  readonly log: (text: string) => void;
  /** Timeout in milliseconds, after which the command and all programs that it has started are terminated. */
  readonly timeoutMs: number | undefined;
  /** Terminates the command and its descendants when aborted. */
  readonly signal: AbortSignal;
}

/** The result of a command. */
export interface CommandResult {
  readonly status: ExitStatus;
  /** Why the command was terminated, if it had not exited or its output had not been passed on. */
  readonly endedBy: "timeout" | "abort" | undefined;
  /** The name of the standard stream that did not accept all of the command's output. */
  readonly blockedStream: string | undefined;
  /** The end of the command's standard error, which was also logged and copied to this process's standard error. */
  readonly stderrTail: string;
  /**
   * The command's standard output, if it was kept. Output beyond {@linkcode MAX_PAYLOAD_BYTES} is cut off, but the rest
   * still exceeds that limit, so the caller can detect the excess.
   */
  readonly output: Uint8Array;
}

/**
 * Runs a command to its end. Unless it succeeds, the processes that it leaves behind are ended.
 *
 * @param attempt starts and terminates the command's processes
 * @param children reads the command's output
 * @throws {CommandError} If the command cannot be started.
 * @throws {SystemError} If there are too many open files, or there is no memory for the input.
 */
export async function runCommand(
  options: RunCommandOptions,
  attempt: Attempt,
  children: ChildProcesses,
): Promise<CommandResult> {
  const { command, input, environment, capturesStdout, log, timeoutMs = Infinity, signal } = options;
  let stderrTail = "";
  const output: Uint8Array[] = [];
  let outputBytes = 0;
  const captureOutput = (bytes: Uint8Array) => {
    if (outputBytes <= MAX_PAYLOAD_BYTES) output.push(bytes);
    outputBytes += bytes.length;
  };
  const logError = (text: string) => {
    stderrTail = (stderrTail + text).slice(-STDERR_TAIL_CHARACTERS);
    log(text);
  };
  using stdout = new OutputPipe(children, capturesStdout ? captureOutput : createTee(writeStdout, log));
  using stderr = new OutputPipe(children, createTee(writeStderr, logError));
  const child = attempt.start(command, environment, input, [stdout.writer, stderr.writer]);
  for (const pipe of [stdout, stderr]) pipe[Symbol.dispose]();

  const finished = new AbortController();
  const interrupted = sleepExcludingSuspension(timeoutMs, AbortSignal.any([signal, finished.signal]))
    .then(() => signal.aborted ? "abort" : "timeout");
  const hasExited = await Promise.race([child.status.then(() => true), interrupted.then(() => false)]);

  if (!hasExited) await attempt.terminate();
  const status = await child.status;
  const isDrained = await Promise.all([stdout.drain(interrupted), stderr.drain(interrupted)]);
  const blockedStream = ["standard output", "standard error"].find((_, index) => !isDrained[index]);
  const endedBy = hasExited && blockedStream === undefined ? undefined : await interrupted;
  finished.abort();
  if (endedBy === undefined && status.code === 0 && status.signal === undefined) {
    for (const pipe of [stdout, stderr]) pipe.keepOpen(environment);
  } else if (hasExited) {
    await attempt.terminate();
  }
  return { status, endedBy, blockedStream, stderrTail: stderrTail.trim(), output: concatBytes(output) };
}

/**
 * Waits until a time has passed, or the signal is aborted. The time in which this process is stopped does not count:
 * a command may have been stopped, too, or have waited for this process to read its output.
 */
async function sleepExcludingSuspension(milliseconds: number, signal: AbortSignal): Promise<void> {
  for (let remainingMs = milliseconds; remainingMs > 0 && !signal.aborted;) {
    const start = performance.now();
    await sleep(Math.min(remainingMs, TIMEOUT_CHECK_INTERVAL_MS), signal);
    remainingMs -= Math.min(performance.now() - start, 2 * TIMEOUT_CHECK_INTERVAL_MS);
  }
}

/** Returns a function that logs bytes, and writes them to a stream. */
function createTee(write: WriteStream, log: (text: string) => void): WriteStream {
  let utf8: TextDecoder | undefined;
  return (bytes, signal) => {
    log((utf8 ??= new TextDecoder()).decode(bytes, { stream: true }));
    return write(bytes, signal);
  };
}

/** A pipe for output. It is not a file, which would grow without a limit, and which `>/dev/stderr` would truncate. */
class OutputPipe implements Disposable {
  /** The write end, for the command. Disposing of the pipe closes only this end. */
  readonly writer: Descriptor;
  readonly #children: ChildProcesses;
  readonly #reader: Descriptor;
  readonly #reading: Promise<void>;
  readonly #stopCopying = new AbortController();
  #pendingWrite: void | Promise<void> = undefined;

  constructor(children: ChildProcesses, onChunk: (bytes: Uint8Array, signal: AbortSignal) => void | Promise<void>) {
    const [reader, writer] = openPipe();
    this.writer = writer;
    this.#children = children;
    this.#reader = reader;
    this.#reading = children.read(reader, (bytes) => this.#pendingWrite = onChunk(bytes, this.#stopCopying.signal));
  }

  /**
   * Waits for the output of a command that has exited.
   *
   * @param interrupted limits the wait for the reader of this process's output
   * @returns whether all output has been passed on
   */
  async drain(interrupted: Promise<unknown>): Promise<boolean> {
    const waitForWrite = async () => {
      const write = Promise.resolve(this.#pendingWrite).then(() => true);
      const limit = interrupted.then(() => waitAtMost(BLOCKED_AFTER_MS, write));
      if (!await Promise.race([write, limit])) this.#stopCopying.abort();
    };
    // Exclude the wait for a slow reader from the drain timeout. One more read empties the pipe.
    await waitForWrite();
    await waitAtMost(DRAIN_TIMEOUT_MS, this.#reading);
    await waitForWrite();
    return !this.#stopCopying.signal.aborted;
  }

  /** Starts a reader that takes over when this process exits. Otherwise SIGPIPE would kill a daemon of the command. */
  keepOpen(environment: readonly EnvironmentEntry[]): void {
    if (!this.#reader.isOpen) return;
    try {
      const [reader, writer] = openPipe();
      this.#reading.finally(() => writer[Symbol.dispose]());
      using exitPipe = reader;
      this.#children.start(["/bin/sh", "-c", DISCARD_OUTPUT_SCRIPT], environment, { 0: this.#reader, 3: exitPipe });
    } catch (error) {
      // Only warn: throwing would retry a job that has succeeded.
      logLine("ollie work", `cannot keep the output pipe open for a job's background process: ${errorReason(error)}`, {
        level: "warning",
      });
    }
  }

  [Symbol.dispose](): void {
    this.writer[Symbol.dispose]();
  }
}
