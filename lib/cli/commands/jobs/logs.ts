/**
 * `ollie jobs logs`: prints the output of jobs. Standard output has only that, and standard error names the attempts.
 *
 * @module
 */
import { formatAttemptResult, hasEnded, lacksAttempts } from "../../../core/work/format.ts";
import type { Attempt } from "../../../core/work/work.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { toPrintable, toSingleLine } from "../../../platform/encoding/printable.ts";
import { logLine } from "../../output/failure.ts";
import { print } from "../../output/stdout.ts";
import { type ChosenGroup, COMMAND_NAME } from "./chosen_group.ts";

/** Time between two polls of a job, in milliseconds. */
const POLL_INTERVAL_MS = 250;

/**
 * Prints the output of jobs, one job after the other.
 *
 * @param follow whether to print new output until each job has ended
 * @returns the exit status
 */
export async function printLogs(group: ChosenGroup, ids: readonly string[], follow: boolean): Promise<number> {
  let status = 0;
  try {
    for (const id of ids) if (!await printLog(group, id, follow)) status = 1;
  } catch (error) {
    if (!(error instanceof Deno.errors.BrokenPipe)) throw error;
  }
  return status;
}

/** Returns whether the group has the job and its output. */
async function printLog(group: ChosenGroup, id: string, follow: boolean): Promise<boolean> {
  const name = toSingleLine(id);
  const printer = new AttemptPrinter(name);
  for (let isFirst = true;; isFirst = false) {
    const job = await group.job(id);
    if (job === undefined) return false;
    if (lacksAttempts(job)) {
      logLine(
        COMMAND_NAME,
        `cannot print the output of ${name}: NATS keeps none, and a directory only that of recent jobs; ` +
          "read the output of its worker",
      );
      return false;
    }
    if (isFirst && job.attempts.length === 0) logLine(COMMAND_NAME, `${name} is ${job.state}, and has had no attempt`);
    for (const attempt of job.attempts) await printer.print(attempt);
    if (!follow || hasEnded(job.state)) break;
    await sleep(POLL_INTERVAL_MS);
  }
  await printer.endLine();
  return true;
}

/** Prints the parts of a job's attempts that it has not printed yet. */
class AttemptPrinter {
  readonly #jobId: string;
  /** Number of the last attempt that it has begun to print. */
  #attemptNumber = 0;
  /** Number of characters of that attempt which it has printed or reported as cut. */
  #outputOffset = 0;
  #hasAttemptEnded = true;
  #isMidLine = false;

  /** @param job the job's id, on one line */
  constructor(job: string) {
    this.#jobId = job;
  }

  async print(attempt: Attempt): Promise<void> {
    const { number, output, skipped, status } = attempt;
    if (number < this.#attemptNumber || (number === this.#attemptNumber && this.#hasAttemptEnded)) return;
    if (number > this.#attemptNumber) {
      if (number > this.#attemptNumber + 1) {
        await this.#logNotice(`the group has forgotten the attempts before ${number}`);
      }
      await this.#logNotice(`attempt ${number} of ${this.#jobId}`);
      this.#attemptNumber = number;
      this.#outputOffset = 0;
    }
    if (skipped > this.#outputOffset) {
      await this.#logNotice(`${skipped - this.#outputOffset} characters of output are cut here`);
    }
    await this.#write(output.slice(Math.max(0, this.#outputOffset - skipped)));
    this.#outputOffset = skipped + output.length;
    this.#hasAttemptEnded = status !== "running";
    if (this.#hasAttemptEnded) await this.#logNotice(`attempt ${number} ${formatAttemptResult(attempt)}`);
  }

  /** Ends a line that the output has begun. */
  async endLine(): Promise<void> {
    if (this.#isMidLine) await this.#write("\n");
  }

  async #logNotice(message: string): Promise<void> {
    await this.endLine();
    logLine(COMMAND_NAME, message);
  }

  async #write(text: string): Promise<void> {
    if (text === "") return;
    await print(Deno.stdout.isTerminal() ? toPrintable(text) : text);
    this.#isMidLine = !text.endsWith("\n");
  }
}
