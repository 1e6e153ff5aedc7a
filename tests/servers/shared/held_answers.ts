/** A bus that records the answer to a job only when the test lets it. */
import { type Jobs, MemoryBus, RawJob, type RawWorkOptions } from "../../../lib/backends/mod.ts";
import type { JobAnswer } from "../../../lib/core/work/job.ts";

/** A bus in memory whose answers wait, as they do for a commit. */
export class HeldAnswersBus extends MemoryBus {
  /** The next answers wait for this. If it rejects, they fail. */
  commit = Promise.resolve();

  protected override workOn(group: string, filters: readonly string[] | undefined, options: RawWorkOptions): Jobs {
    const jobs = super.workOn(group, filters, options);
    const [next, leave] = [jobs.next.bind(jobs), jobs.return.bind(jobs)];
    jobs.next = async () => {
      const result = await next();
      if (result.done) return result;
      const job = result.value;
      const answer = (answer: JobAnswer) => this.commit.then(() => job.perform(answer));
      const { attempt, signal } = job;
      return { value: new RawJob(job, { group, attempt, signal, answer, extend: () => job.extend() }) };
    };
    jobs.return = () => this.commit.then(leave, leave);
    return jobs;
  }

  /** Holds the answers, and the workers that leave, until the test settles the result. */
  hold(): PromiseWithResolvers<void> {
    const commit = Promise.withResolvers<void>();
    this.commit = commit.promise;
    commit.promise.catch(() => this.commit = Promise.resolve());
    return commit;
  }
}
