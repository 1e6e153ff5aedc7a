/**
 * Runs one batch to its end. If the batch fails, its halves run in the same attempt, until the bad jobs are alone.
 *
 * @module
 */
import type { JobAnswer, RawJob } from "./job.ts";

/**
 * Number of jobs in a row that must fail alone to suggest an outage. Halving would then double the calls. So the other
 * jobs run alone, too, until one succeeds.
 */
const FAILURES_OF_AN_OUTAGE = 2;

/** The worker of a {@linkcode BatchRun}. */
export interface BatchRunner {
  /** Runs a task when a handler may begin. */
  inTurn<Result>(task: () => Promise<Result>): Promise<Result>;
  mayRun(job: RawJob): boolean;
  /** Calls the handler for one job or several. */
  handle(jobs: readonly RawJob[]): Promise<JobAnswer>;
  answer(job: RawJob, answer: JobAnswer): void;
}

/** One batch, with its parts. */
export class BatchRun {
  readonly #runner: BatchRunner;
  #failuresInARow = 0;

  constructor(runner: BatchRunner) {
    this.#runner = runner;
  }

  /** Runs the batch or a part of it. Resolves once each of its jobs has an answer. */
  async run(jobs: readonly RawJob[]): Promise<void> {
    await Promise.all(jobs.flatMap((job) => job.isHeld ? job.start() : []));
    const unanswered = await this.#runner.inTurn(() => this.#handle(this.#releaseStopped(jobs)));
    const failed = this.#releaseStopped(unanswered);
    for (const job of failed) job.hold();
    if (failed.length > 0) await this.#runHalves(failed);
  }

  async #runHalves(jobs: readonly RawJob[]): Promise<void> {
    const middle = Math.ceil(jobs.length / 2);
    for (const half of [jobs.slice(0, middle), jobs.slice(middle)]) {
      if (half.length > 1 && this.#failuresInARow >= FAILURES_OF_AN_OUTAGE) await this.#runHalves(half);
      else await this.run(half);
    }
  }

  /** Handles and answers some jobs. If several fail together, it returns them without an answer. */
  async #handle(jobs: readonly RawJob[]): Promise<readonly RawJob[]> {
    if (jobs.length === 0) return [];
    const answer = await this.#runner.handle(jobs);
    if (answer.type === "done") this.#failuresInARow = 0;
    else if (jobs.length === 1) this.#failuresInARow++;
    else if (answer.type !== "release") return jobs;
    for (const job of jobs) this.#runner.answer(job, answer);
    return [];
  }

  /** Releases the jobs that may not run, and returns the others. */
  #releaseStopped(jobs: readonly RawJob[]): readonly RawJob[] {
    const runnable: RawJob[] = [];
    for (const job of jobs) {
      if (this.#runner.mayRun(job)) runnable.push(job);
      else this.#runner.answer(job, { type: "release" });
    }
    return runnable;
  }
}
