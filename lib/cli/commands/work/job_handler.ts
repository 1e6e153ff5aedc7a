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
 * @module
 */
import { MAX_PAYLOAD_BYTES } from "../../../bus/event/event.ts";
import { wordOfTopic } from "../../../bus/event/topic.ts";
import type { JobAnswer } from "../../../bus/job.ts";
import { delayAfterFailure } from "../../../bus/work.ts";
import { waitAtMost } from "../../../internal/async/timers.ts";
import { concatenated } from "../../../internal/bytes.ts";
import { awaitFiles } from "../../../internal/files/await_files.ts";
import { oncePerMinute } from "../../../internal/network/accept.ts";
import { inOneLine } from "../../../internal/text/printable.ts";
import { traceOf } from "../../options/environment.ts";
import { logLine } from "../../output/failure.ts";
import { writeAll } from "../../output/stdout.ts";
import type { Handled, ReceivedJob } from "./bus_thread.ts";
import type { Handler } from "./handler.ts";
import { endGroup, type GroupGuard, startGroup } from "./process_group.ts";

/** Exit status of a command that may succeed later, from `sysexits.h`. */
const EX_TEMPFAIL = 75;

/** Maximum number of jobs whose temporary failures are counted. */
const MAX_COUNTED = 10_000;

/** Handles jobs by one command. */
export class JobHandler {
  readonly #handler: Handler;
  readonly #guard: GroupGuard;
  /** Number of temporary failures in a row, by event. The group does not count them. */
  readonly #delays = new Map<string, number>();
  readonly #warn = oncePerMinute((message) => logLine("ollie work", message));

  /**
   * @param handler the command
   * @param guard kills the commands if this process vanishes
   */
  constructor(handler: Handler, guard: GroupGuard) {
    this.#handler = handler;
    this.#guard = guard;
  }

  /**
   * Runs the command for a job.
   *
   * @param job the job
   * @param lost ends the command, for example because the job is not this worker's any more
   * @returns the answer to the job
   * @throws {CommandError} If the command cannot be started.
   */
  async handle(job: ReceivedJob, lost: AbortSignal): Promise<Handled> {
    const { command, group, timeoutMs, replies, options } = this.#handler;
    const trace = traceOf(job.traceparent);
    const run: CommandRun = {
      command,
      input: job.payload,
      env: {
        // A script may have put any characters into the topic, and no variable can hold a NUL.
        OLLIE_TOPIC: wordOfTopic(job.topic),
        OLLIE_ID: job.id,
        OLLIE_ATTEMPT: `${job.attempt}`,
        OLLIE_GROUP: group,
        // What the command publishes then belongs to the same trace.
        ...trace === undefined ? {} : { TRACEPARENT: trace },
      },
      keepsOutput: replies,
      timeoutMs,
      signal: lost,
    };
    // The commands of other jobs may have taken all file descriptors. Each has three.
    const end = await awaitFiles(async () => lost.aborted ? undefined : await runCommand(run, this.#guard), () => {
      this.#warn(
        "files",
        `cannot run ${command[0]}: too many open files; trying again: raise the limit (ulimit -n), or lower -j`,
      );
      return true;
    });
    if (end === undefined || lost.aborted) return { answer: { type: "release" } };
    const answer = this.#answerTo(job, end);
    if (answer.type !== "release") this.#delays.delete(job.id);
    if (answer.type === "done") return { answer, ...replies ? { reply: { payload: end.output } } : {} };
    if (answer.type === "release") return { answer };
    const isDead = answer.type === "fail" || delayAfterFailure(job.attempt, options) === undefined;
    this.#log(job, answer.reason ?? "", isDead);
    // An attempt that follows may still answer the request.
    return { answer, ...replies && isDead ? { reply: { payload: "", error: answer.reason } } : {} };
  }

  #answerTo({ id }: ReceivedJob, { status, isOverdue, errors, output }: CommandEnd): JobAnswer {
    const { timeoutMs = 0, deadOn, replies } = this.#handler;
    const because = (why: string) => ({ reason: errors === "" ? why : `${why}\n${errors}` });
    if (isOverdue) return { type: "retry", ...because(`it took more than ${timeoutMs / 1000} s`) };
    if (status.signal !== null) return { type: "retry", ...because(`it was ended by ${status.signal}`) };
    if (status.code === EX_TEMPFAIL) return { type: "release", delayMs: this.#nextDelay(id) };
    if (deadOn.includes(status.code)) return { type: "fail", ...because(`exit status ${status.code}`) };
    if (status.code !== 0) return { type: "retry", ...because(`exit status ${status.code}`) };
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

  #log({ id, topic, attempt }: ReceivedJob, reason: string, isDead: boolean): void {
    const [why] = reason.split("\n");
    const rest = isDead ? "; the job is dead" : "";
    const event = `${wordOfTopic(topic)} ${inOneLine(id)}`;
    logLine("ollie work", `${this.#handler.group}: attempt ${attempt} of ${event} failed: ${why}${rest}`);
  }
}

/** Maximum characters of standard error that are kept. */
const KEPT_CHARACTERS = 3000;

/**
 * Time to read what is left of the output once the command has ended, in milliseconds. A program that the command has
 * left in the background may keep the pipe open for ever.
 */
const REST_MS = 1000;

/** A command and its environment. */
export interface CommandRun {
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** Its standard input. */
  readonly input: Uint8Array;
  /** Variables that it has besides those of this process. */
  readonly env: Readonly<Record<string, string>>;
  /** Whether to keep its standard output. Otherwise, it is that of this process. */
  readonly keepsOutput: boolean;
  /** Maximum time that it may take, in milliseconds. Then it is ended, with all programs that it has started. */
  readonly timeoutMs: number | undefined;
  /** Ends it in the same way. */
  readonly signal: AbortSignal;
}

/** The result of a command. */
export interface CommandEnd {
  readonly status: Deno.CommandStatus;
  /** Whether it took too long. */
  readonly isOverdue: boolean;
  /** The end of its standard error, which has been copied to that of this process. */
  readonly errors: string;
  /**
   * Its standard output, if it was kept. If the command printed more than {@linkcode MAX_PAYLOAD_BYTES}, the end is cut
   * off. What remains is still longer than that, so the caller can see that it was too much.
   */
  readonly output: Uint8Array;
}

/**
 * Runs a command to its end.
 *
 * @param run the command
 * @param guard kills the command if this process vanishes
 * @throws {CommandError} If the command cannot be started.
 */
async function runCommand(
  { command: [program, ...args], input, env, keepsOutput, timeoutMs, signal }: CommandRun,
  guard: GroupGuard,
): Promise<CommandEnd> {
  const stdout = keepsOutput ? "piped" : "inherit";
  const child = startGroup(program, { args, env, stdin: "piped", stdout, stderr: "piped" });
  let ending: Promise<void> | undefined;
  const end = () => ending ??= endGroup(child.pid);
  signal.addEventListener("abort", end);
  if (signal.aborted) end();
  let isOverdue = false;
  const timer = timeoutMs === undefined ? undefined : setTimeout(() => {
    isOverdue = true;
    end();
  }, timeoutMs);
  try {
    const utf8 = new TextDecoder();
    let errors = "";
    const output: Uint8Array[] = [];
    let outputBytes = 0;
    const reading = Promise.all([
      copy(child.stderr, async (bytes) => {
        errors = (errors + utf8.decode(bytes, { stream: true })).slice(-KEPT_CHARACTERS);
        // Without a reader of standard error, the job goes on.
        await writeAll(Deno.stderr, bytes).catch(() => {});
      }),
      keepsOutput && copy(child.stdout, (bytes) => {
        if (outputBytes <= MAX_PAYLOAD_BYTES) output.push(bytes);
        outputBytes += bytes.length;
      }),
    ]);
    await guard.add(child.pid);
    write(child.stdin, input);
    const status = await child.status;
    clearTimeout(timer);
    await ending;
    await waitAtMost(REST_MS, reading);
    return { status, isOverdue, errors: errors.trim(), output: concatenated(output) };
  } finally {
    signal.removeEventListener("abort", end);
    await guard.remove(child.pid);
  }
}

/** Writes the input. A command may end, or close its input, before it has read all. */
async function write(stream: WritableStream<Uint8Array>, input: Uint8Array): Promise<void> {
  const writer = stream.getWriter();
  try {
    if (input.length > 0) await writer.write(input);
    await writer.close();
  } catch {
    // The exit status says whether the command needed the rest.
  }
}

async function copy(
  stream: ReadableStream<Uint8Array>,
  take: (bytes: Uint8Array) => void | Promise<void>,
): Promise<void> {
  for await (const bytes of stream) await take(bytes);
}
