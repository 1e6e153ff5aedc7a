/**
 * Jobs that reach a worker without their filter. JetStream hands each job of a consumer to any of its workers.
 *
 * Such a worker passes the job on at once, and JetStream serves the idle workers in turn. If the job comes back to the
 * same worker, no idle one has its filter. It then waits, longer after each such round, but only seconds while a busy
 * worker has the filter. A worker that joins with the filter ends the wait. None of this counts as an attempt.
 *
 * @module
 */
import { compileFilters } from "../../../core/filter/filter.ts";
import type { WorkerStatus } from "../../../core/work/work.ts";
import { computeBackoffMs } from "../../../platform/async/timers.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { parseEventId } from "../event_id.ts";
import { type Delivery, formatNak, type GroupContext, toAttemptedJob } from "./delivered_job.ts";
import { type JobRecord, toRecord } from "./job_records.ts";
import { queryWorkers } from "./worker_reports.ts";

/** The wait between two rounds, in milliseconds: the first, the longest for a busy worker, and the longest for none. */
const ROUND_DELAY_MS = { first: 200, served: 2000, longest: 300_000 } as const;

/** Time for which a list of the group's workers is used, in milliseconds. Asking for it takes 300 ms. */
const WORKER_LIST_LIFETIME_MS = 2000;

/** A job that is due within this time is not recalled, in milliseconds. A worker might have it by then. */
const RECALL_MARGIN_MS = 2000;

/** Decides how long the jobs wait that one worker passes on. */
export class JobPasser {
  /** Identifies the worker in the records of those jobs. */
  readonly #key = crypto.randomUUID().slice(0, 8);
  #workerList: { readonly expires: number; readonly workers: Promise<readonly WorkerStatus[]> } | undefined;

  /** Returns the record with which a job goes back to its group. */
  async createRecord(context: GroupContext, delivery: Delivery): Promise<JobRecord> {
    const job = toAttemptedJob(delivery);
    const { rounds, workers } = delivery.record?.passes ?? { rounds: 0, workers: [] };
    const endsRound = workers.includes(this.#key);
    const { first, served, longest } = ROUND_DELAY_MS;
    let delayMs = endsRound ? Math.ceil(computeBackoffMs(rounds, first, longest)) : 0;
    if (delayMs > served && await this.#isServed(context, job.topic)) delayMs = served;
    return {
      ...toRecord(job, delayMs),
      state: job.failures > 0 ? "retrying" : "waiting",
      passes: endsRound ? { rounds: rounds + 1, workers: [] } : { rounds, workers: [...workers, this.#key] },
    };
  }

  /** Whether a connected worker has a filter for a topic. */
  async #isServed({ consumer }: GroupContext, topic: string): Promise<boolean> {
    if (this.#workerList === undefined || realTime.now() > this.#workerList.expires) {
      // Without a list, the job only waits longer.
      const workers = queryWorkers(consumer).catch(() => []);
      this.#workerList = { expires: realTime.now() + WORKER_LIST_LIFETIME_MS, workers };
    }
    return (await this.#workerList.workers).some(({ filters }) => !filters || compileFilters(filters)(topic));
  }
}

/** Ends the wait of the passed jobs that a worker may take, until the signal is aborted. */
export async function recallPassedJobs(
  { consumer, records }: GroupContext,
  matches: (topic: string) => boolean,
  signal: AbortSignal,
): Promise<void> {
  const isWaiting = ({ passes, due }: JobRecord) => passes !== undefined && due > Date.now() + RECALL_MARGIN_MS;
  const passed = (await records.list(consumer.group)).filter((record) => isWaiting(record) && matches(record.topic));
  const info = passed.length === 0 ? undefined : await consumer.fetchInfo();
  for (const { sequence } of passed.map(({ id }) => parseEventId(id))) {
    if (info === undefined || signal.aborted) return;
    // Only the worker that changes the record recalls the job. A second message would take it from its next worker.
    const recall = (record: JobRecord) =>
      isWaiting(record) ? { ...record, due: Date.now(), passes: undefined } : undefined;
    const { before, after } = await records.update(consumer.group, sequence, recall);
    if (after !== before) await consumer.sendAckBySequence(info, sequence, formatNak(0));
  }
}
