/**
 * Records the output of a process that has several jobs open. No line shows which job has printed it, so they share it,
 * as the jobs of a batch do.
 *
 * @module
 */
import { NO_OUTPUT, type RawJob } from "../../../../core/work/job.ts";

/** The output of one process. Jobs come and go, so a series of batches stores it. */
export class SharedOutput {
  readonly #maxJobs: number;
  /** The batch that new jobs join, and the number of those that have. */
  #newest = { name: "", jobCount: 0 };
  /** The batches that each job has joined. It shows the output of the first. Its erasure removes that of all. */
  readonly #joined = new WeakMap<RawJob, Set<string>>();

  /** @param maxJobs maximum number of jobs that show the output of one batch */
  constructor(maxJobs: number) {
    this.#maxJobs = maxJobs;
  }

  /** Adds text to the output of each open job. */
  log(jobs: readonly RawJob[], text: string): void {
    // A job must not show the output of jobs that have ended long before it.
    if (!jobs.some(({ batch }) => batch === this.#newest.name)) this.#newest.jobCount = Infinity;
    const writers = new Map(jobs.map((job) => [job.batch ?? this.#joinNewest(job), job]));
    for (const [batch, writer] of writers) {
      for (const job of jobs) this.#join(job, batch);
      writer.perform({ type: "log", text, skipped: 0, batch });
    }
  }

  #joinNewest(job: RawJob): string {
    if (this.#newest.jobCount >= this.#maxJobs) this.#newest = { name: crypto.randomUUID(), jobCount: 0 };
    this.#newest.jobCount++;
    this.#join(job, this.#newest.name);
    return this.#newest.name;
  }

  #join(job: RawJob, batch: string): void {
    const joined = this.#joined.getOrInsertComputed(job, () => new Set());
    if (joined.has(batch)) return;
    joined.add(batch);
    job.perform({ type: "log", ...NO_OUTPUT, batch });
  }
}
