/**
 * One process of a persistent command: sends it a line for each job, and reads its answers and its other output.
 *
 * @module
 */
import { MAX_PAYLOAD_BYTES } from "../../../../core/event/limits.ts";
import type { RawJob } from "../../../../core/work/job.ts";
import { sleep, waitAtMost } from "../../../../platform/async/timers.ts";
import { concatBytes } from "../../../../platform/encoding/bytes.ts";
import { LineSplitter } from "../../../../platform/encoding/line_splitter.ts";
import { SIGTERM_GRACE_MS } from "../attempts.ts";
import { buildGroupEnvironment } from "../environment.ts";
import type { Handler, HandlerContext } from "../handler.ts";
import { createTee, OutputPipe } from "../output_pipe.ts";
import { type CommandResult, sleepExcludingSuspension, STDERR_TAIL_CHARACTERS } from "../run_command.ts";
import { writeStderr, writeStdout } from "../standard_streams.ts";
import { type CommandAnswer, parseAnswerLine } from "./answer_line.ts";
import { InputPipe } from "./input_pipe.ts";
import { SharedOutput } from "./shared_output.ts";

/** Time after which a process that has not answered its first job may have forgotten to flush, in milliseconds. */
const SILENCE_MS = 3000;

/** Time between two checks whether a new process has begun to read, in milliseconds. */
const START_POLL_INTERVAL_MS = 100;

/** Maximum bytes of a line of standard output. The JSON of a result can be longer than its reply. */
const MAX_LINE_BYTES = 2 * MAX_PAYLOAD_BYTES;

const NEWLINE = Uint8Array.of(10);
const utf8 = new TextDecoder();

/** The end of a process. */
export interface ProcessEnd extends CommandResult {
  /** Whether the process has read any input. */
  readonly hasRead: boolean;
  /** The jobs that it has read and not answered. */
  readonly suspects: ReadonlySet<RawJob>;
  /** Whether there is one such job, which has had the process to itself. Otherwise it may only have been buffered. */
  readonly hasCulprit: boolean;
}

interface OpenJob {
  readonly job: RawJob;
  /** Offset of the job's line in the input. */
  readonly offset: number;
  resolve(answer: CommandAnswer | undefined): void;
}

/** A process that handles one job after another. */
export class PersistentProcess {
  /** Resolves once the process and its descendants have ended. */
  readonly ended: Promise<ProcessEnd>;
  readonly #timeoutMs: number;
  readonly #onSilence: () => void;
  readonly #input: InputPipe;
  readonly #stderr: OutputPipe;
  readonly #sharedOutput: SharedOutput | undefined;
  /** The jobs without an answer by id, the oldest first. */
  readonly #open = new Map<string, OpenJob>();
  readonly #interrupted = Promise.withResolvers<void>();
  #endedBy: CommandResult["endedBy"];
  #isUsable = true;
  #hasEnded = false;
  #hasAnswered = false;
  /** Whether several jobs have been open at once, since none was. */
  #isShared = false;
  /** Cancels the timers of the oldest open job. */
  #timers: AbortController | undefined;
  #stderrTail = "";

  /**
   * Starts the process.
   *
   * @param onSilence called if the process takes long to answer its first job
   * @throws {CommandError} If the command cannot be started.
   * @throws {SystemError} If there are too many open files.
   */
  constructor(
    { command, group, batch, timeoutMs = Infinity }: Handler,
    context: HandlerContext,
    onSilence: () => void,
  ) {
    const { children, attempts, environment } = context;
    this.#timeoutMs = timeoutMs;
    this.#onSilence = onSilence;
    this.#sharedOutput = batch && new SharedOutput(batch.size);
    using cleanup = new DisposableStack();
    this.#input = cleanup.use(new InputPipe(children));
    const attempt = cleanup.use(attempts.beginPersistent());
    const copyOutput = createTee(writeStdout, (text) => this.#log(text));
    const splitter = new LineSplitter(MAX_LINE_BYTES);
    using stdout = new OutputPipe(
      children,
      (bytes, signal) => this.#readLines(splitter.split(bytes), (line) => copyOutput(line, signal)),
    );
    using stderr = this.#stderr = new OutputPipe(children, createTee(writeStderr, (text) => this.#logError(text)));
    const outputs = [stdout.writer, stderr.writer];
    const child = attempt.start(command, buildGroupEnvironment(environment, group), this.#input.reader, outputs);
    const resources = cleanup.move();
    const waitForEnd = async (): Promise<ProcessEnd> => {
      using _ = resources;
      await Promise.race([child.status, this.#interrupted.promise]);
      this.#isUsable = false;
      this.#hasEnded = true;
      await attempt.terminate();
      const status = await child.status;
      const [isDrained] = await Promise.all([stdout, stderr].map((pipe) => pipe.drain(this.#interrupted.promise)));
      if (isDrained) await this.#readLines(splitter.finish(), copyOutput);
      const blockedStream = isDrained ? undefined : "standard output";
      return { status, endedBy: this.#endedBy, blockedStream, output: new Uint8Array(), ...this.#abandonJobs() };
    };
    this.ended = waitForEnd();
  }

  /** Whether the process takes further jobs. */
  get isUsable(): boolean {
    return this.#isUsable;
  }

  /**
   * Sends a job, whose payload is its line. Aborting its signal ends the process.
   *
   * @returns the answer; `undefined` if the process has ended without one
   */
  async send(job: RawJob): Promise<CommandAnswer | undefined> {
    const { promise, resolve } = Promise.withResolvers<CommandAnswer | undefined>();
    this.#open.set(job.id, { job, offset: this.#input.send(job.payload), resolve });
    this.#isShared = this.#open.size > 1;
    if (!this.#isShared) this.#restartTimers();
    // The reason of a crash must not quote an earlier job.
    if (!this.#isShared && this.#hasAnswered) this.#stderrTail = "";
    const abort = () => this.#interrupt("abort");
    job.signal.addEventListener("abort", abort);
    const answer = await promise;
    job.signal.removeEventListener("abort", abort);
    return answer;
  }

  /** Sends no further job, and closes the input. The process can still answer its open jobs. */
  closeInput(): void {
    // A process that has yet to read may never do so, and has begun no job.
    if (this.#isUsable && this.#open.size > 0 && this.#input.readBytes === 0) this.#interrupt("abort");
    this.#isUsable = false;
    this.#input.end();
  }

  /** Gives a process without jobs and input some time to exit, and then ends it. */
  async close(): Promise<void> {
    await waitAtMost(SIGTERM_GRACE_MS, this.ended);
    this.#interrupt("abort");
    await this.ended;
  }

  #interrupt(cause: NonNullable<CommandResult["endedBy"]>): void {
    this.#isUsable = false;
    if (!this.#hasEnded) this.#endedBy ??= cause;
    this.#interrupted.resolve();
  }

  #abandonJobs(): Pick<ProcessEnd, "hasRead" | "suspects" | "hasCulprit" | "stderrTail"> {
    const { readBytes } = this.#input;
    const open = [...this.#open.values()];
    this.#open.clear();
    this.#restartTimers();
    for (const { resolve } of open) resolve(undefined);
    const suspects = new Set(open.filter(({ offset }) => offset < readBytes).map(({ job }) => job));
    const hasCulprit = suspects.size === 1 && !this.#isShared;
    return { hasRead: readBytes > 0, suspects, hasCulprit, stderrTail: this.#stderrTail.trim() };
  }

  /** Times the oldest open job. A process may handle its jobs in turn, so their time in its input must not count. */
  #restartTimers(): void {
    this.#timers?.abort();
    const needsTimers = this.#open.size > 0 && !(this.#hasAnswered && this.#timeoutMs === Infinity);
    this.#timers = needsTimers ? new AbortController() : undefined;
    if (this.#timers !== undefined) this.#runTimers(this.#timers.signal);
  }

  async #runTimers(signal: AbortSignal): Promise<void> {
    if (!this.#hasAnswered) {
      sleep(Math.min(SILENCE_MS, this.#timeoutMs), signal).then(() => signal.aborted || this.#onSilence());
      // A program may take far longer to start than to handle a job.
      while (!signal.aborted && this.#input.readBytes === 0) await sleep(START_POLL_INTERVAL_MS, signal);
    }
    if (this.#timeoutMs === Infinity) return;
    await sleepExcludingSuspension(this.#timeoutMs, signal);
    if (!signal.aborted) this.#interrupt("timeout");
  }

  /** Reads lines of standard output. `copyOutput` receives all that is not an answer. */
  async #readLines(lines: readonly Uint8Array[], copyOutput: (bytes: Uint8Array) => Promise<void>): Promise<void> {
    // An answer ends the record of its job, which must have the errors from before it.
    await this.#stderr.catchUp();
    const writes: Promise<void>[] = [];
    for (const line of lines) {
      if (line.length > MAX_LINE_BYTES) {
        this.#interrupt("long line");
        continue;
      }
      // After SIGTERM, a handler may return with its work unfinished.
      const isOpen = (id: string) => this.#endedBy === undefined && this.#open.has(id);
      const answer = parseAnswerLine(utf8.decode(line), isOpen);
      const output = answer === undefined
        ? concatBytes([line, NEWLINE])
        : answer.output && new TextEncoder().encode(answer.output);
      if (output) writes.push(copyOutput(output));
      if (answer !== undefined) this.#answerJob(answer.id, answer);
    }
    await Promise.all(writes);
  }

  #answerJob(id: string, answer: CommandAnswer): void {
    const [oldestId] = this.#open.keys();
    const isFirstAnswer = !this.#hasAnswered;
    this.#open.get(id)?.resolve(answer);
    this.#open.delete(id);
    this.#hasAnswered = true;
    if (id === oldestId || isFirstAnswer) this.#restartTimers();
  }

  #logError(text: string): void {
    this.#stderrTail = (this.#stderrTail + text).slice(-STDERR_TAIL_CHARACTERS);
    this.#log(text);
  }

  #log(text: string): void {
    const jobs = Array.from(this.#open.values(), ({ job }) => job);
    if (this.#sharedOutput === undefined) jobs.at(0)?.log(text);
    else this.#sharedOutput.log(jobs, text);
  }
}
