/**
 * Runs the command of one attempt to its end, and passes its output on.
 *
 * @module
 */
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { concatBytes } from "../../../platform/encoding/bytes.ts";
import type { Attempt } from "./attempts.ts";
import type { ChildProcesses, ExitStatus } from "./children.ts";
import { createTee, OutputPipe } from "./output_pipe.ts";
import { writeStderr, writeStdout } from "./standard_streams.ts";
import type { EnvironmentEntry } from "./system.ts";

/** Maximum characters of standard error that are kept. */
export const STDERR_TAIL_CHARACTERS = 3000;

/** Time between two checks of a timeout, in milliseconds. */
const TIMEOUT_CHECK_INTERVAL_MS = 100;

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
  readonly endedBy: "timeout" | "abort" | "long line" | undefined;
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
export async function sleepExcludingSuspension(milliseconds: number, signal: AbortSignal): Promise<void> {
  for (let remainingMs = milliseconds; remainingMs > 0 && !signal.aborted;) {
    const start = performance.now();
    await sleep(Math.min(remainingMs, TIMEOUT_CHECK_INTERVAL_MS), signal);
    remainingMs -= Math.min(performance.now() - start, 2 * TIMEOUT_CHECK_INTERVAL_MS);
  }
}

/** Names how a process has ended, as in `exit status 1` or `SIGKILL`. */
export function formatExitStatus({ code, signal }: ExitStatus): string {
  return signal ?? `exit status ${code}`;
}
