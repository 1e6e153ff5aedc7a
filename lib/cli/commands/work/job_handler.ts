/**
 * Handles jobs by a command, whose exit status is the answer to the job:
 *
 * | exit status | the job |
 * | --- | --- |
 * | 0 | is done |
 * | 75, `EX_TEMPFAIL` | is tried again, and the attempt does not count |
 * | one of `--dead-on` | is dead |
 * | any other, a signal, a timeout | is tried again, or is dead after the last attempt |
 *
 * A service manager or a shutdown may send SIGTERM to the commands together with their worker. So while the worker is
 * stopping, a signal or another status does not count as an attempt.
 *
 * @module
 */
import { sleep } from "../../../async/timers.ts";
import { inOneLine } from "../../../encoding/printable.ts";
import { MAX_PAYLOAD_BYTES } from "../../../event/event.ts";
import { wordOfTopic } from "../../../event/topic.ts";
import { awaitFiles } from "../../../files/await_files.ts";
import { oncePerMinute } from "../../../network/accept.ts";
import { reasonOf } from "../../../runtime/errors.ts";
import type { Job, JobOutcome } from "../../../work/job.ts";
import { delayAfterFailure } from "../../../work/work.ts";
import { CommandError } from "../../errors.ts";
import { logLine } from "../../output/failure.ts";
import type { Attempts } from "./attempts.ts";
import type { Handled } from "./bus_thread.ts";
import type { Children, ExitStatus } from "./children.ts";
import { jobEnvironment } from "./environment.ts";
import type { Handler } from "./handler.ts";
import { type CommandEnd, runCommand } from "./run_command.ts";
import { SystemError, type Variable } from "./system.ts";

/** Exit status of a command that may succeed later, from `sysexits.h`. */
const EX_TEMPFAIL = 75;

/** Exit status of a shell whose command SIGTERM has ended. */
const TERMINATED = 143;

/** Maximum time between the signals that a service manager sends to a command and to its worker, in milliseconds. */
const SIGNAL_MS = 500;

/** Maximum number of jobs whose temporary failures are counted. */
const MAX_COUNTED = 10_000;

/** The parts that all handlers of this process share. */
export interface Runner {
  readonly children: Children;
  readonly attempts: Attempts;
  /** The variables that all commands have. */
  readonly environment: readonly Variable[];
  /** Aborted when the worker gets SIGINT or SIGTERM. */
  readonly stopped: AbortSignal;
}

/** Handles jobs by one command. */
export class JobHandler {
  readonly #handler: Handler;
  readonly #runner: Runner;
  /** Number of temporary failures in a row, by event. The group does not count them. */
  readonly #delays = new Map<string, number>();
  readonly #warn = oncePerMinute((message) => logLine("ollie work", message));

  /**
   * @param handler the command
   * @param runner the state that all handlers share
   */
  constructor(handler: Handler, runner: Runner) {
    this.#handler = handler;
    this.#runner = runner;
  }

  /**
   * Runs the command for a job.
   *
   * @param job its signal ends the command
   * @param key identifies the job among those of all buses and groups
   * @returns the answer to the job
   * @throws {CommandError} If the command cannot be started.
   */
  async handle(job: Job, key: string): Promise<Handled> {
    const { command: [program], replies, options } = this.#handler;
    // The commands of other jobs may have taken all file descriptors. Each has three.
    const end = await awaitFiles(() => this.#run(job, key), () => {
      this.#warn(
        "files",
        `cannot run ${program}: too many open files; trying again: raise the limit (ulimit -n), or lower -j`,
      );
      return true;
    }).catch((error) => {
      if (!(error instanceof SystemError)) throw error;
      throw new CommandError(`cannot run ${program}: ${reasonOf(error)}`, { cause: error });
    });
    if (end === undefined && !job.signal.aborted) return { answer: this.#postpone(job) };
    if (end?.endedBy === "signal") this.#log(job, "was stopped: the job is cancelled, or this worker has it no longer");
    if (end === undefined || end.endedBy === "signal") return { answer: { type: "release" } };
    const answer = this.#answerTo(job, end);
    if (answer.type === "retry" && end.endedBy === undefined && await this.#isStopping(end.status)) {
      this.#log(job, `does not count, since this worker is stopping: ${answer.reason?.split("\n")[0]}`);
      return { answer: { type: "release", reason: answer.reason } };
    }
    if (answer.type !== "release") this.#delays.delete(job.id);
    if (answer.type === "done") return { answer, ...replies ? { reply: { payload: end.output } } : {} };
    if (answer.type === "release") return { answer };
    const isDead = answer.type === "fail" || delayAfterFailure(job.attempt, options) === undefined;
    const [why] = (answer.reason ?? "").split("\n");
    this.#log(job, `failed: ${why}${isDead ? "; the job is dead" : ""}`);
    // An attempt that follows may still answer the request.
    return { answer, ...replies && isDead ? { reply: { payload: "", error: answer.reason } } : {} };
  }

  /** Returns `undefined` if the command has not started, since the job is aborted or an earlier attempt still runs. */
  async #run(job: Job, key: string): Promise<CommandEnd | undefined> {
    const { command, timeoutMs, replies } = this.#handler;
    const { children, attempts } = this.#runner;
    const { signal } = job;
    if (signal.aborted) return undefined;
    using attempt = await attempts.begin(key, job.attempt > 1, signal);
    if (attempt === undefined || signal.aborted) return undefined;
    const environment = jobEnvironment(this.#runner.environment, job);
    const log = (text: string) => job.log(text);
    const run = { command, input: job.payload, environment, keepsOutput: replies, log, timeoutMs, signal };
    return await runCommand(run, attempt, children);
  }

  /** Whether this worker is stopping. If SIGTERM has ended a command, the worker's own SIGTERM may still be pending. */
  async #isStopping({ code, signal }: ExitStatus): Promise<boolean> {
    const { stopped } = this.#runner;
    const isTerminated = signal === "SIGTERM" || code === TERMINATED;
    if (isTerminated && !stopped.aborted) await sleep(SIGNAL_MS, stopped);
    return stopped.aborted;
  }

  #postpone(job: Job): JobOutcome {
    const reason = "a process of an earlier attempt still runs, and cannot be ended";
    this.#log(job, `must wait: ${reason}`);
    return { type: "release", delayMs: this.#nextDelay(job.id), reason };
  }

  #answerTo({ id }: Job, { status, endedBy, errors, output }: CommandEnd): JobOutcome {
    const { timeoutMs = 0, deadOn, replies } = this.#handler;
    const because = (why: string) => ({ reason: errors === "" ? why : `${why}\n${errors}` });
    if (endedBy === "timeout") return { type: "retry", ...because(`it took more than ${timeoutMs / 1000} s`) };
    if (status.signal !== undefined) return { type: "retry", ...because(`it was ended by ${status.signal}`) };
    const exited = because(`exit status ${status.code}`);
    if (status.code === EX_TEMPFAIL) return { type: "release", delayMs: this.#nextDelay(id), ...exited };
    if (deadOn.includes(status.code)) return { type: "fail", ...exited };
    if (status.code !== 0) return { type: "retry", ...exited };
    if (replies && output.length > MAX_PAYLOAD_BYTES) {
      return { type: "fail", ...because(`its answer has more than ${MAX_PAYLOAD_BYTES} bytes`) };
    }
    return { type: "done" };
  }

  /** Returns the time until the next attempt after a temporary failure. It grows as after any other failure. */
  #nextDelay(id: string): number {
    const count = (this.#delays.get(id) ?? 0) + 1;
    this.#delays.delete(id);
    this.#delays.set(id, count);
    // Other workers may have finished the oldest ones.
    const [oldest] = this.#delays.keys();
    if (this.#delays.size > MAX_COUNTED) this.#delays.delete(oldest);
    return delayAfterFailure(count, { ...this.#handler.options, retries: Infinity }) ?? 0;
  }

  #log({ id, topic, attempt }: Job, outcome: string): void {
    const event = `${wordOfTopic(topic)} ${inOneLine(id)}`;
    logLine("ollie work", `${this.#handler.group}: attempt ${attempt} of ${event} ${outcome}`);
  }
}
