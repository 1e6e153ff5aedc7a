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
 * The first two rows apply to all jobs of a batch. After the others, the worker splits it.
 *
 * A persistent command answers with a line. The table applies if it exits during a job, but 0 is then a failure.
 *
 * The wait before the next attempt is the backoff, unless the command names one (`delay_file.ts`).
 *
 * A service manager or a shutdown may send SIGTERM to the commands together with their worker. So while the worker is
 * stopping, a failure in the last row of the table does not count as an attempt, unless it is a timeout.
 *
 * @module
 */
import { REPLY_TO } from "../../../core/bus/request.ts";
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { sanitizeTopic } from "../../../core/event/topic.ts";
import { RESULT } from "../../../core/work/fields.ts";
import type { JobOutcome, RawJob } from "../../../core/work/job.ts";
import type { JobResult } from "../../../core/work/job_worker.ts";
import { computeJobBackoffMs } from "../../../core/work/work.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { toSingleLine } from "../../../platform/encoding/printable.ts";
import { retryWhileOutOfDescriptors } from "../../../platform/files/descriptor_retry.ts";
import { BoundedMap } from "../../../platform/runtime/bounded_map.ts";
import { errorReason } from "../../../platform/runtime/errors.ts";
import { toCString } from "../../../platform/runtime/libc.ts";
import { throttleLog } from "../../../platform/runtime/throttle_log.ts";
import { parseDuration } from "../../../platform/time/duration.ts";
import { CommandError } from "../../errors.ts";
import { logLine } from "../../output/failure.ts";
import { toSignalStatus } from "../../signals.ts";
import type { EarlierAttempt } from "./attempts.ts";
import type { ExitStatus } from "./children.ts";
import { createDelayPath, takeDelayText } from "./delay_file.ts";
import { buildBatchEnvironment, buildJobEnvironment } from "./environment.ts";
import type { Handler, HandlerContext } from "./handler.ts";
import type { CommandAnswer } from "./persistent/answer_line.ts";
import { ProcessPool } from "./persistent/pool.ts";
import { type CommandResult, runCommand } from "./run_command.ts";
import { SystemError } from "./system.ts";

/** Exit status of a command that may succeed later, from `sysexits.h`. */
const EX_TEMPFAIL = 75;

/** Maximum time between the signals that a service manager sends to a command and to its worker, in milliseconds. */
const SIGNAL_SKEW_MS = 500;

/** Time for which a slot, and then its job, waits if the command cannot be started, in milliseconds. */
const START_RETRY_DELAY_MS = 1000;

/** Maximum number of jobs whose temporary failures are counted. */
const MAX_TRACKED_JOBS = 10_000;

/** Handles jobs by one command. */
export class JobHandler implements AsyncDisposable {
  readonly #handlerConfig: Handler;
  readonly #context: HandlerContext;
  /** Number of temporary failures in a row, by event. The group does not count them. */
  readonly #temporaryFailures = new BoundedMap<string, number>(MAX_TRACKED_JOBS);
  readonly #warn = throttleLog((message) => logLine("ollie work", message));
  readonly #pool: ProcessPool | undefined;

  /** @param stopped aborted when this handler gets no more jobs */
  constructor(handler: Handler, context: HandlerContext, stopped: AbortSignal) {
    this.#handlerConfig = handler;
    this.#context = context;
    this.#pool = handler.isPersistent ? new ProcessPool(handler, context, stopped) : undefined;
  }

  /** Ends the processes of a persistent command. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#pool?.[Symbol.asyncDispose]();
  }

  /**
   * Runs the command for a job.
   *
   * @param job the job; aborting its signal terminates the command
   * @param keys identifies the job among those of all buses and groups, or each job if `job` stands for a batch
   * @throws {CommandError} If the command cannot be started, and never has been.
   */
  async handle(job: RawJob, keys: readonly string[]): Promise<JobResult> {
    const jobCount = keys.length;
    const { command: [program] } = this.#handlerConfig;
    const log = (outcome: string) => this.#log(job, jobCount, outcome);
    const delayPath = this.#pool === undefined ? createDelayPath() : "";
    // The commands of other jobs may have taken all file descriptors. Each has two, and its locks.
    const result = await retryWhileOutOfDescriptors(() => this.#run(job, keys, delayPath), () => {
      this.#warn(
        "files",
        `cannot run ${program}: too many open files; trying again: raise the limit (ulimit -n), or lower -j or --batch`,
      );
      return true;
    }).catch((error) => {
      if (error instanceof CommandError) return error;
      if (!(error instanceof SystemError)) throw error;
      return new CommandError(`cannot run ${program}: ${errorReason(error)}`, { cause: error });
    });
    const delayText = delayPath && takeDelayText(delayPath);
    if (result instanceof CommandError) {
      if (!this.#context.children.hasStarted(program)) throw result;
      return { answer: await this.#releaseUnstarted(result.message) };
    }
    // It takes seconds to end a process, in which an operator may pause the group. So the job is claimed again.
    if (result === "ended") return { answer: { type: "release", reason: "ended the processes of an earlier attempt" } };
    if (result === "running") return { answer: this.#postpone(job, jobCount, log) };
    if (result !== undefined && "outcome" in result) {
      const outcome = applyDelay(this.#checkResult(job, result), result.delayText ?? "", 'as "delay"', log);
      const value = this.#handlerConfig.sendsReplies ? result.result : undefined;
      return { ...this.#conclude(job, jobCount, outcome, value), restMs: result.restMs };
    }
    if (result?.endedBy === "abort") {
      log(
        `was stopped: ${jobCount > 1 ? "a" : "the"} job was cancelled or restarted, or this worker has lost its lease`,
      );
    }
    if (result === undefined || result.endedBy === "abort") return { answer: { type: "release" } };
    const answer = applyDelay(this.#toOutcome(job, result), delayText, "to $OLLIE_DELAY_FILE", log);
    if (answer.type === "retry" && result.endedBy === undefined && await this.#isStopping(result.status)) {
      log(`does not count, since this worker is stopping: ${answer.reason?.split("\n")[0]}`);
      return { answer: { ...answer, type: "release" } };
    }
    // The standard error of a persistent command may quote the job of another requester.
    const publicReason = this.#pool && answer.type !== "done" ? answer.reason?.split("\n")[0] : undefined;
    return { ...this.#conclude(job, jobCount, answer, result.output), publicReason };
  }

  /** Logs a failure, and returns the result of an attempt. `value` is for a requester. */
  #conclude(job: RawJob, jobCount: number, answer: JobOutcome, value: unknown): JobResult {
    if (answer.type !== "release") this.#temporaryFailures.delete(job.id);
    if (answer.type === "done" || answer.type === "release") return { answer, value };
    const isDead = answer.type === "fail" ||
      computeJobBackoffMs(job.attempt, this.#handlerConfig.options) === undefined;
    const [summary] = (answer.reason ?? "no reason given").split("\n");
    const next = jobCount > 1 ? "; its halves run next" : isDead ? "; the job is dead" : "";
    this.#log(job, jobCount, `failed: ${summary}${next}`);
    return { answer };
  }

  /** Refuses a result that neither the job's record nor a reply would keep. */
  #checkResult({ headers = {} }: RawJob, { outcome, result }: CommandAnswer): JobOutcome {
    const isUnrecorded = outcome.type === "done" && outcome.result !== result;
    if (!isUnrecorded || (this.#handlerConfig.sendsReplies && REPLY_TO in headers)) return outcome;
    return { type: "fail", reason: `its result is not ${RESULT.expected}; store it, and answer with its location` };
  }

  /** Runs the command for a job, unless it meets an earlier attempt. Returns `undefined` if the job is aborted before. */
  async #run(
    job: RawJob,
    keys: readonly string[],
    delayPath: string,
  ): Promise<CommandResult | CommandAnswer | EarlierAttempt | undefined> {
    const { command, timeoutMs, sendsReplies, batch } = this.#handlerConfig;
    const { children, attempts } = this.#context;
    const { signal } = job;
    if (signal.aborted) return undefined;
    const begun = await attempts.begin(keys, job.isRedelivered, signal);
    if (typeof begun === "string") return signal.aborted ? undefined : begun;
    using attempt = begun;
    if (signal.aborted) return undefined;
    if (this.#pool !== undefined) return await this.#pool.run(job);
    const environment = (batch ? buildBatchEnvironment : buildJobEnvironment)(this.#context.environment, job);
    environment.push(toCString(`OLLIE_DELAY_FILE=${delayPath}`));
    const log = (text: string) => job.log(text);
    const run = { command, input: job.payload, environment, capturesStdout: sendsReplies, log, timeoutMs, signal };
    return await runCommand(run, attempt, children);
  }

  /** Whether this worker is stopping. If SIGTERM has ended a command, the worker's own SIGTERM may still be pending. */
  async #isStopping({ code, signal }: ExitStatus): Promise<boolean> {
    const { stopped } = this.#context;
    const isTerminated = signal === "SIGTERM" || code === toSignalStatus("SIGTERM");
    if (isTerminated && !stopped.aborted) await sleep(SIGNAL_SKEW_MS, stopped);
    return stopped.aborted;
  }

  /** Gives back a job whose command could not start. Another worker may be able to run it. */
  async #releaseUnstarted(reason: string): Promise<JobOutcome> {
    this.#warn(reason, `${reason}; trying again`);
    // Keep the slot, or the worker would race through the whole backlog.
    await sleep(START_RETRY_DELAY_MS, this.#context.stopped);
    return { type: "release", delayMs: START_RETRY_DELAY_MS, reason };
  }

  #postpone(job: RawJob, jobCount: number, log: (outcome: string) => void): JobOutcome {
    const reason = "a process of an earlier attempt still runs, and cannot be ended";
    log(`must wait: ${reason}`);
    // A batch is split, so that its other jobs can run.
    return jobCount > 1 ? { type: "retry", reason } : { type: "release", delayMs: this.#nextDelay(job.id), reason };
  }

  #toOutcome({ id }: RawJob, { status, endedBy, blockedStream, stderrTail, output }: CommandResult): JobOutcome {
    const { timeoutMs = 0, deadOn, sendsReplies } = this.#handlerConfig;
    const withStderr = (summary: string) => ({ reason: stderrTail === "" ? summary : `${summary}\n${stderrTail}` });
    if (endedBy === "timeout") {
      const cause = blockedStream === undefined ? "" : `, and no program reads the worker's ${blockedStream}`;
      return { type: "retry", ...withStderr(`it took more than ${timeoutMs / 1000} s${cause}`) };
    }
    if (endedBy === "long line") return { type: "retry", ...withStderr("it has printed a line of more than 20 MiB") };
    if (status.signal !== undefined) return { type: "retry", ...withStderr(`it was ended by ${status.signal}`) };
    const exited = withStderr(`exit status ${status.code}`);
    if (status.code === EX_TEMPFAIL) return { type: "release", delayMs: this.#nextDelay(id), ...exited };
    if (deadOn.includes(status.code)) return { type: "fail", ...exited };
    if (status.code !== 0) return { type: "retry", ...exited };
    if (this.#pool !== undefined) return { type: "retry", ...withStderr("it has exited without an answer") };
    if (sendsReplies && output.length > MAX_PAYLOAD_BYTES) {
      return { type: "fail", ...withStderr(`its answer has more than ${MAX_PAYLOAD_BYTES} bytes`) };
    }
    return { type: "done" };
  }

  /** Returns the time until the next attempt after a temporary failure. It grows as after any other failure. */
  #nextDelay(id: string): number {
    const count = (this.#temporaryFailures.get(id) ?? 0) + 1;
    this.#temporaryFailures.set(id, count);
    return computeJobBackoffMs(count, { ...this.#handlerConfig.options, retries: Infinity }) ?? 0;
  }

  #log({ id, topic, attempt }: RawJob, jobCount: number, outcome: string): void {
    const event = `${sanitizeTopic(topic)} ${toSingleLine(id)}`;
    const subject = jobCount > 1 ? `the batch of ${jobCount} jobs from` : `attempt ${attempt} of`;
    logLine("ollie work", `${this.#handlerConfig.group}: ${subject} ${event} ${outcome}`);
  }
}

/**
 * Returns an outcome with the delay that its command has named, if another attempt may follow.
 *
 * @param place where the command has written the text, for a message
 */
function applyDelay(outcome: JobOutcome, text: string, place: string, log: (outcome: string) => void): JobOutcome {
  if (text === "" || (outcome.type !== "retry" && outcome.type !== "release")) return outcome;
  const duration = parseDuration(text);
  if (duration !== undefined) return { ...outcome, delayMs: duration.milliseconds };
  log(`has written "${toSingleLine(text)}" ${place}, not a duration such as 30s; the backoff applies`);
  return outcome;
}
